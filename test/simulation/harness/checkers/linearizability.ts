/**
 * Linearizability checker: searches for an ordering of a concurrent history that respects real time and is valid in a
 * sequential model. Uses Wing and Gong's search with Lowe's memoization of (linearized set, state) pairs. Keys are
 * checked independently, because operations on different keys commute.
 *
 * An operation with an unknown outcome may take effect at any time after its invocation, or never. It is tried only
 * when no completed operation fits. The caller omits operations that definitely had no effect and observed nothing.
 * After `stepsMax` steps the result is `undecided`.
 *
 * Cost: exponential in the number of concurrent operations, linear in the history length in practice. Source:
 * [Porcupine] "Linearizability checking"; [Lowe] "Testing for linearizability".
 */
export interface HistoryEntry<Op, Result> {
  readonly client: string;
  readonly key: string;
  readonly op: Op;
  readonly invokeAt: number;
  /** Null if there was no response or the outcome is unknown. */
  readonly returnAt: number | null;
  /** Null if and only if `returnAt` is null. */
  readonly result: Result | null;
}

export interface SequentialModel<State, Op, Result> {
  readonly initial: State;
  /** Returns the next state, or null if `result` is impossible in this state. A null `result` means unknown. */
  step(state: State, op: Op, result: Result | null): State | null;
  /** Returns a string that uniquely identifies the state. */
  serialize(state: State): string;
}

export type LinearizabilityResult<Op, Result> =
  | { readonly kind: 'linearizable' }
  /** `prefix` is the longest valid ordering found; `stuck` lists the operations that could not follow it. */
  | {
      readonly kind: 'violation';
      readonly key: string;
      readonly prefix: readonly HistoryEntry<Op, Result>[];
      readonly stuck: readonly HistoryEntry<Op, Result>[];
    }
  | { readonly kind: 'undecided'; readonly key: string };

export function checkLinearizability<State, Op, Result>(
  history: readonly HistoryEntry<Op, Result>[],
  model: SequentialModel<State, Op, Result>,
  stepsMax: number,
): LinearizabilityResult<Op, Result> {
  for (const [key, entries] of Map.groupBy(history, (entry) => entry.key)) {
    const result = checkKey(key, entries, model, stepsMax);
    if (result.kind !== 'linearizable') return result;
  }
  return { kind: 'linearizable' };
}

interface Frame<State> {
  readonly index: number;
  /** Position among the candidates: completed operations first, then pending ones. */
  readonly at: number;
  readonly state: State;
}

function checkKey<State, Op, Result>(
  key: string,
  unsorted: readonly HistoryEntry<Op, Result>[],
  model: SequentialModel<State, Op, Result>,
  stepsMax: number,
): LinearizabilityResult<Op, Result> {
  const entries = unsorted.toSorted((a, b) => a.invokeAt - b.invokeAt);
  const done = new Uint8Array(entries.length);
  let remainingCompleted = entries.filter((entry) => entry.returnAt !== null).length;
  const visited = new Set<string>();
  const stack: Frame<State>[] = [];
  let best: { prefix: HistoryEntry<Op, Result>[]; stuck: HistoryEntry<Op, Result>[] } | null = null;
  let state = model.initial;
  let first = 0;
  let from = 0;
  let steps = 0;

  /** Memoization key for the linearized set. All entries before `first` are linearized. */
  const toMemoKey = (next: State): string => {
    let text = `${first}:`;
    for (let i = first; i < entries.length; i++) if (done[i] === 1) text += `${i},`;
    return text + model.serialize(next);
  };

  while (remainingCompleted > 0) {
    if (++steps > stepsMax) return { kind: 'undecided', key };
    // An entry is a candidate if it was invoked before any remaining entry returned.
    let earliestReturn = Infinity;
    for (let i = first; i < entries.length; i++) {
      const entry = entries[i];
      if (entry === undefined || entry.invokeAt > earliestReturn) break;
      if (done[i] === 0 && entry.returnAt !== null && entry.returnAt < earliestReturn) earliestReturn = entry.returnAt;
    }
    let isLinearized = false;
    for (let at = from; at < 2 * entries.length; at++) {
      const isPendingPass = at >= entries.length;
      const i = isPendingPass ? at - entries.length : at;
      const entry = entries[i];
      if (entry === undefined || entry.invokeAt > earliestReturn) {
        if (isPendingPass) break;
        at = entries.length - 1;
        continue;
      }
      if (done[i] === 1 || (entry.returnAt === null) !== isPendingPass) continue;
      const next = model.step(state, entry.op, entry.result);
      if (next === null || (entry.returnAt === null && model.serialize(next) === model.serialize(state))) continue;
      done[i] = 1;
      const memo = toMemoKey(next);
      if (visited.has(memo)) {
        done[i] = 0;
        continue;
      }
      visited.add(memo);
      stack.push({ index: i, at, state });
      if (entry.returnAt !== null) remainingCompleted--;
      state = next;
      while (done[first] === 1) first++;
      from = 0;
      isLinearized = true;
      break;
    }
    if (isLinearized) continue;
    if (best === null || stack.length > best.prefix.length) {
      const isCandidate = (entry: HistoryEntry<Op, Result>, i: number): boolean =>
        done[i] === 0 && entry.invokeAt <= earliestReturn;
      best = { prefix: stack.flatMap((frame) => entries[frame.index] ?? []), stuck: entries.filter(isCandidate) };
    }
    const frame = stack.pop();
    if (frame === undefined) return { kind: 'violation', key, ...best };
    done[frame.index] = 0;
    if (entries[frame.index]?.returnAt !== null) remainingCompleted++;
    state = frame.state;
    first = Math.min(first, frame.index);
    from = frame.at + 1;
  }
  return { kind: 'linearizable' };
}
