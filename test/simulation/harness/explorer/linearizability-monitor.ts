/**
 * Tracks linearizability as part of the model checker's search state. Instead of a history, the monitor stores every
 * configuration consistent with the history so far: an object value, plus the results of the pending operations that
 * have already taken effect. When an operation returns, configurations that cannot produce its result are removed; an
 * empty set is a violation. An operation with an unknown outcome stays pending and may take effect at any time, or
 * never.
 *
 * Sets are interned and transitions are memoized. Source: [WGL] "Testing for Linearizability" (just-in-time
 * linearization). The sequential model is shared with the simulator's checker.
 */
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { OBJECT_MODEL, type ModelOp, type ModelResult, type ObjectModelState } from '../checkers/object-model.ts';
import { Memo } from './interner.ts';

interface Configuration {
  readonly object: ObjectModelState;
  /** Result of each pending operation by index, or null if it has not taken effect. */
  readonly effects: readonly (string | null)[];
}

interface MonitorState {
  /** Indexes of the pending operations. */
  readonly pending: readonly number[];
  readonly configurations: readonly Configuration[];
}

/** The state with no remaining configuration. */
export const VIOLATION_STATE = 0;

const RESULTS: readonly ModelResult[] = [
  { kind: 'stored', isCreated: true },
  { kind: 'stored', isCreated: false },
  { kind: 'precondition-failed' },
  { kind: 'deleted', wasPresent: true },
  { kind: 'deleted', wasPresent: false },
];

export class LinearizabilityMonitor {
  readonly #ops: readonly ModelOp[];
  readonly #states: MonitorState[] = [{ pending: [], configurations: [] }];
  readonly #stateIds = new Map<string, number>([['', VIOLATION_STATE]]);
  readonly #invokeTransitions = new Memo<number>();
  readonly #returnTransitions = new Map<string, number>();
  readonly #readableWriteIdsByState = new Map<number, ReadonlySet<string | null>>();
  readonly initial: number;

  /**
   * @param initial - Write ID of the initial value, or null if the object does not exist.
   */
  constructor(ops: readonly ModelOp[], initial: string | null) {
    this.#ops = ops;
    this.initial = this.#intern({
      pending: [],
      configurations: [{ object: { writeId: initial }, effects: ops.map(() => null) }],
    });
  }

  get size(): number {
    return this.#states.length;
  }

  invoke(state: number, op: number): number {
    return this.#invokeTransitions.get(state, op, () => {
      const { pending, configurations } = this.#getState(state);
      return this.#intern({ pending: [...pending, op].sort((a, b) => a - b), configurations });
    });
  }

  return(state: number, op: number, result: ModelResult): number {
    const text = formatResult(result);
    const key = `${state} ${op} ${text}`;
    const cached = this.#returnTransitions.get(key);
    if (cached !== undefined) return cached;
    const { pending } = this.#getState(state);
    const matchingConfigurations = this.#findReachable(state)
      .filter(({ effects }) => effects[op] === text)
      .map(({ object, effects }) => ({ object, effects: effects.with(op, null) }));
    const next =
      matchingConfigurations.length === 0
        ? VIOLATION_STATE
        : this.#intern({ pending: pending.filter((other) => other !== op), configurations: matchingConfigurations });
    this.#returnTransitions.set(key, next);
    return next;
  }

  /** Whether an instantaneous read in this state may return the value. */
  mayRead(state: number, writeId: string | null): boolean {
    let writeIds = this.#readableWriteIdsByState.get(state);
    if (writeIds === undefined) {
      writeIds = new Set(this.#findReachable(state).map(({ object }) => object.writeId));
      this.#readableWriteIdsByState.set(state, writeIds);
    }
    return writeIds.has(writeId);
  }

  /** Returns all configurations reachable by applying pending operations in any order. */
  #findReachable(state: number): readonly Configuration[] {
    const { pending, configurations } = this.#getState(state);
    const reachable = new Map(
      configurations.map((configuration) => [formatConfiguration(configuration), configuration]),
    );
    for (const { object, effects } of reachable.values()) {
      for (const op of pending) {
        if (effects[op] !== null) continue;
        const after = this.#applyOperation(object, op);
        const next = { object: after.object, effects: effects.with(op, formatResult(after.result)) };
        reachable.set(formatConfiguration(next), reachable.get(formatConfiguration(next)) ?? next);
      }
    }
    return [...reachable.values()];
  }

  #applyOperation(
    object: ObjectModelState,
    index: number,
  ): { readonly object: ObjectModelState; readonly result: ModelResult } {
    const op = assertDefined(this.#ops[index], 'the operation');
    if (op.kind === 'get') return { object, result: { kind: 'value', writeId: object.writeId } };
    for (const result of RESULTS) {
      const next = OBJECT_MODEL.step(object, op, result);
      if (next !== null) return { object: next, result };
    }
    throw new Error('every operation has a result in every state');
  }

  #getState(id: number): MonitorState {
    return assertDefined(this.#states[id], 'the monitor state');
  }

  #intern(state: MonitorState): number {
    const unique = new Map(
      state.configurations.map((configuration) => [formatConfiguration(configuration), configuration]),
    );
    const text = `${state.pending.join(',')}:${[...unique.keys()].sort().join(';')}`;
    const cached = this.#stateIds.get(text);
    if (cached !== undefined) return cached;
    const id = this.#states.length;
    this.#stateIds.set(text, id);
    this.#states.push({ pending: state.pending, configurations: [...unique.values()] });
    return id;
  }
}

function formatConfiguration({ object, effects }: Configuration): string {
  return `${OBJECT_MODEL.serialize(object)} ${effects.map((effect) => effect ?? '.').join(' ')}`;
}

export function formatResult(result: ModelResult): string {
  switch (result.kind) {
    case 'stored':
      return result.isCreated ? 'created' : 'replaced';
    case 'deleted':
      return result.wasPresent ? 'deleted' : 'nothing-to-delete';
    case 'precondition-failed':
      return 'precondition-failed';
    case 'value':
      return `value=${result.writeId ?? '-'}`;
  }
}
