/**
 * Sequential model of one object for the linearizability checker, with conditional put, get and delete. Each put has a
 * unique client-chosen write ID, which identifies the value that it wrote. The model therefore does not need the
 * server-assigned version, which is unknown if the response was lost.
 */
import type { SequentialModel } from './linearizability.ts';

/** Write ID of the current value, or null if absent. */
export type ObjectState = string | null;

export type ModelCondition =
  | { readonly kind: 'none' }
  | { readonly kind: 'absent' }
  | { readonly kind: 'present' }
  /** If-Match on a write ID. History files store this variant as JSON, so its names are fixed. */
  | { readonly kind: 'tag'; readonly tag: string };

export type ModelOp =
  | { readonly kind: 'put'; readonly writeId: string; readonly condition: ModelCondition }
  | { readonly kind: 'delete'; readonly condition: ModelCondition }
  | { readonly kind: 'get' };

export type ModelResult =
  | { readonly kind: 'stored'; readonly isCreated: boolean }
  | { readonly kind: 'deleted'; readonly wasPresent: boolean }
  | { readonly kind: 'precondition-failed' }
  | { readonly kind: 'value'; readonly writeId: string | null };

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
  readonly writeId: ObjectState;
}

export const OBJECT_MODEL: SequentialModel<ObjectModelState, ModelOp, ModelResult> = {
  initial: { writeId: null },
  step(state, op, result) {
    if (op.kind === 'get')
      return result === null || (result.kind === 'value' && result.writeId === state.writeId) ? state : null;
    if (!isConditionMet(op.condition, state.writeId))
      return result === null || result.kind === 'precondition-failed' ? state : null;
    if (op.kind === 'put') {
      const isConsistent =
        result === null || (result.kind === 'stored' && result.isCreated === (state.writeId === null));
      return isConsistent ? { writeId: op.writeId } : null;
    }
    const isConsistent =
      result === null || (result.kind === 'deleted' && result.wasPresent === (state.writeId !== null));
    return isConsistent ? { writeId: null } : null;
  },
  serialize: (state) => state.writeId ?? '-',
};
