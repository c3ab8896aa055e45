/**
 * Sequential model of one object for the linearizability checker, with conditional put, get and delete. Each put has a
 * unique client-chosen ID, its `tag`, which identifies the value that it wrote. The model therefore does not need the
 * server-assigned version, which is unknown if the response was lost.
 */
import type { SequentialModel } from './linearizability.ts';

/** Tag of the current value, or null if absent. */
export type ObjectState = string | null;

export type ModelCondition =
  | { readonly kind: 'none' }
  | { readonly kind: 'absent' }
  | { readonly kind: 'present' }
  /** The current value must have this tag. */
  | { readonly kind: 'tag'; readonly tag: string };

export type ModelOp =
  | { readonly kind: 'put'; readonly tag: string; readonly condition: ModelCondition }
  | { readonly kind: 'delete'; readonly condition: ModelCondition }
  | { readonly kind: 'get' };

export type ModelResult =
  | { readonly kind: 'stored'; readonly isCreated: boolean }
  | { readonly kind: 'deleted'; readonly wasPresent: boolean }
  | { readonly kind: 'precondition-failed' }
  | { readonly kind: 'value'; readonly tag: string | null };

function isConditionMet(condition: ModelCondition, state: ObjectState): boolean {
  switch (condition.kind) {
    case 'none':
      return true;
    case 'absent':
      return state === null;
    case 'present':
      return state !== null;
    case 'tag':
      return state === condition.tag;
  }
}

/** Wraps the nullable state, because `step` returns null to mean that a result is impossible. */
export interface ObjectModelState {
  readonly tag: ObjectState;
}

export const OBJECT_MODEL: SequentialModel<ObjectModelState, ModelOp, ModelResult> = {
  initial: { tag: null },
  step(state, op, result) {
    if (op.kind === 'get')
      return result === null || (result.kind === 'value' && result.tag === state.tag) ? state : null;
    if (!isConditionMet(op.condition, state.tag))
      return result === null || result.kind === 'precondition-failed' ? state : null;
    if (op.kind === 'put') {
      const isConsistent = result === null || (result.kind === 'stored' && result.isCreated === (state.tag === null));
      return isConsistent ? { tag: op.tag } : null;
    }
    const isConsistent = result === null || (result.kind === 'deleted' && result.wasPresent === (state.tag !== null));
    return isConsistent ? { tag: null } : null;
  },
  serialize: (state) => state.tag ?? '-',
};
