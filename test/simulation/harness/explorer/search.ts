/**
 * Exhaustive breadth-first search. A state is a short string of packed integers, and symmetric states are visited once.
 * The first violation found has a shortest trace, which is rebuilt by replaying actions from the initial state.
 *
 * Cost: about 150 bytes per state, bounded by `statesMax`. Source: [Holzmann] "State space search"; protocol#tests.
 */
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';

export interface StateSpace {
  readonly initial: string;
  /** Calls `visit` for each successor state. `action` is evaluated only when building a trace. */
  forEachSuccessor(state: string, visit: (next: string, action: () => string) => void): void;
  /** Returns the same string for all symmetric states. */
  canonicalize(state: string): string;
  /** Returns the violation in this state, or null. */
  findViolation(state: string): string | null;
}

export interface SearchReport {
  readonly states: number;
  readonly transitions: number;
  /** Greatest distance from the initial state, in actions. */
  readonly depth: number;
  /** False if the search stopped at `statesMax` or at a violation. */
  readonly isComplete: boolean;
  /** Null if no state violates an invariant. */
  readonly violation: { readonly message: string; readonly trace: readonly string[] } | null;
}

/**
 * Returns the same state space with a later initial state, reached by applying the first action that matches each
 * pattern in turn.
 */
export function startAfter(space: StateSpace, actions: readonly RegExp[]): StateSpace {
  let initial = space.initial;
  for (const pattern of actions) {
    const matches: string[] = [];
    space.forEachSuccessor(initial, (next, action) => {
      if (pattern.test(action())) matches.push(next);
    });
    initial = assertDefined(matches[0], `an action matching ${pattern.source}`);
  }
  return {
    initial,
    forEachSuccessor: (state, visit) => {
      space.forEachSuccessor(state, visit);
    },
    canonicalize: (state) => space.canonicalize(state),
    findViolation: (state) => space.findViolation(state),
  };
}

/** Returns the violation at the end of a trace. Returns null if there is none, or if an action is not possible. */
export function replayTrace(space: StateSpace, trace: readonly string[]): string | null {
  // Several actions can have the same description.
  let states = new Set([space.initial]);
  for (const description of trace) {
    const successors = new Set<string>();
    for (const state of states) {
      space.forEachSuccessor(state, (next, action) => {
        if (action() === description) successors.add(next);
      });
    }
    states = successors;
  }
  return Array.from(states, (state) => space.findViolation(state)).find((violation) => violation !== null) ?? null;
}

export function search(space: StateSpace, statesMax: number): SearchReport {
  const states: string[] = [];
  const parents: number[] = [];
  const visited = new Set<string>();
  const add = (state: string, parent: number): boolean => {
    if (visited.has(state)) return false;
    visited.add(state);
    states.push(state);
    parents.push(parent);
    return true;
  };
  add(space.canonicalize(space.initial), -1);
  let transitions = 0;
  let depth = 0;
  let levelEnd = 1;
  for (let stateIndex = 0; stateIndex < states.length; stateIndex++) {
    if (stateIndex === levelEnd) {
      depth++;
      levelEnd = states.length;
    }
    const state = states[stateIndex] as string;
    const description = space.findViolation(state);
    if (description !== null) {
      return {
        states: states.length,
        transitions,
        depth,
        isComplete: false,
        violation: buildTrace(space, buildPath(states, parents, stateIndex)),
      };
    }
    if (states.length >= statesMax)
      return { states: states.length, transitions, depth, isComplete: false, violation: null };
    space.forEachSuccessor(state, (next) => {
      transitions++;
      add(space.canonicalize(next), stateIndex);
    });
  }
  return { states: states.length, transitions, depth, isComplete: true, violation: null };
}

function buildPath(states: readonly string[], parents: readonly number[], end: number): string[] {
  const path: string[] = [];
  for (let stateIndex = end; stateIndex >= 0; stateIndex = parents[stateIndex] as number)
    path.push(states[stateIndex] as string);
  return path.reverse();
}

/** Replays the path from the non-canonical initial state, so that replica names stay consistent in the trace. */
function buildTrace(space: StateSpace, path: readonly string[]): NonNullable<SearchReport['violation']> {
  const trace: string[] = [];
  let state = space.initial;
  for (const goal of path.slice(1)) {
    const steps: { readonly next: string; readonly action: string }[] = [];
    space.forEachSuccessor(state, (next, action) => {
      if (steps.length === 0 && space.canonicalize(next) === goal) steps.push({ next, action: action() });
    });
    const step = assertDefined(steps[0], 'the next step of a trace');
    trace.push(step.action);
    state = step.next;
  }
  return { message: assertDefined(space.findViolation(state), 'the violation'), trace };
}
