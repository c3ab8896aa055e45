/**
 * Linearizability checker: searches for an ordering of a concurrent history that respects real time and is valid in a
 * sequential model. Uses Wing and Gong's search with Lowe's memoization of (linearized set, state) pairs. Keys are
 * checked independently, because operations on different keys commute.
 *
 * An operation with an unknown outcome is pending: it may take effect at any time after its invocation, or never. The
 * search tries pending operations only after the completed ones. The caller omits operations that definitely had no
 * effect and observed nothing. After `stepsMax` steps the result is `undecided`.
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
  /** Position in the search order, which has two passes over the entries: completed operations, then pending ones. */
  readonly cursor: number;
  readonly state: State;
}

function checkKey<State, Op, Result>(
  key: string,
  unsortedEntries: readonly HistoryEntry<Op, Result>[],
  model: SequentialModel<State, Op, Result>,
  stepsMax: number,
): LinearizabilityResult<Op, Result> {
  const entries = unsortedEntries.toSorted((a, b) => a.invokeAt - b.invokeAt);
  const linearizedFlags = new Uint8Array(entries.length);
  let remainingCompleted = entries.filter((entry) => entry.returnAt !== null).length;
  const visited = new Set<string>();
  const stack: Frame<State>[] = [];
  let longestAttempt: { prefix: HistoryEntry<Op, Result>[]; stuck: HistoryEntry<Op, Result>[] } | null = null;
  let state = model.initial;
  let firstUnlinearized = 0;
  let resumeCursor = 0;
  let steps = 0;

  /** Builds the memoization key for the linearized set and the state. */
  const toMemoKey = (nextState: State): string => {
    let text = `${firstUnlinearized}:`;
    for (let i = firstUnlinearized; i < entries.length; i++) if (linearizedFlags[i] === 1) text += `${i},`;
    return text + model.serialize(nextState);
  };

  while (remainingCompleted > 0) {
    if (++steps > stepsMax) return { kind: 'undecided', key };
    // An entry is a candidate if it was invoked before any remaining entry returned.
    let earliestReturn = Infinity;
    for (let i = firstUnlinearized; i < entries.length; i++) {
      const entry = entries[i];
      if (entry === undefined || entry.invokeAt > earliestReturn) break;
      if (linearizedFlags[i] === 0 && entry.returnAt !== null && entry.returnAt < earliestReturn)
        earliestReturn = entry.returnAt;
    }
    let isLinearized = false;
    for (let cursor = resumeCursor; cursor < 2 * entries.length; cursor++) {
      const isPendingPass = cursor >= entries.length;
      const i = isPendingPass ? cursor - entries.length : cursor;
      const entry = entries[i];
      if (entry === undefined || entry.invokeAt > earliestReturn) {
        if (isPendingPass) break;
        cursor = entries.length - 1;
        continue;
      }
      if (linearizedFlags[i] === 1 || (entry.returnAt === null) !== isPendingPass) continue;
      const nextState = model.step(state, entry.op, entry.result);
      if (nextState === null || (entry.returnAt === null && model.serialize(nextState) === model.serialize(state)))
        continue;
      linearizedFlags[i] = 1;
      const memoKey = toMemoKey(nextState);
      if (visited.has(memoKey)) {
        linearizedFlags[i] = 0;
        continue;
      }
      visited.add(memoKey);
      stack.push({ index: i, cursor, state });
      if (entry.returnAt !== null) remainingCompleted--;
      state = nextState;
      while (linearizedFlags[firstUnlinearized] === 1) firstUnlinearized++;
      resumeCursor = 0;
      isLinearized = true;
      break;
    }
    if (isLinearized) continue;
    if (longestAttempt === null || stack.length > longestAttempt.prefix.length) {
      const isCandidate = (entry: HistoryEntry<Op, Result>, i: number): boolean =>
        linearizedFlags[i] === 0 && entry.invokeAt <= earliestReturn;
      longestAttempt = {
        prefix: stack.flatMap((frame) => entries[frame.index] ?? []),
        stuck: entries.filter(isCandidate),
      };
    }
    const frame = stack.pop();
    if (frame === undefined) return { kind: 'violation', key, ...longestAttempt };
    linearizedFlags[frame.index] = 0;
    if (entries[frame.index]?.returnAt !== null) remainingCompleted++;
    state = frame.state;
    firstUnlinearized = Math.min(firstUnlinearized, frame.index);
    resumeCursor = frame.cursor + 1;
  }
  return { kind: 'linearizable' };
}
