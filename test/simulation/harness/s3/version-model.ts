/**
 * Sequential model of one S3 key: its versions, newest first, and whether its bucket exists. A `tag` is the unique ID
 * of the write that created a version, and a `label` is an S3 object tag.
 */
import type { SequentialModel } from '../checkers/linearizability.ts';

export type Versioning = 'off' | 'enabled' | 'suspended';

export interface ModelVersion {
  readonly tag: string;
  readonly isMarker: boolean;
  /** Its version ID is "null". */
  readonly isNull: boolean;
  readonly label: string | null;
  /** The write was acknowledged to its client. */
  readonly isAcknowledged: boolean;
}

export type S3Condition =
  { readonly kind: 'none' } | { readonly kind: 'absent' } | { readonly kind: 'tag'; readonly tag: string };

export type S3Op =
  | {
      readonly kind: 'put';
      readonly tag: string;
      readonly versioning: Versioning;
      readonly condition: S3Condition;
    }
  /** `tag` identifies the delete marker created in a versioned bucket. */
  | {
      readonly kind: 'delete';
      readonly tag: string;
      readonly versioning: Versioning;
      readonly condition: S3Condition;
    }
  | { readonly kind: 'delete-version'; readonly tag: string }
  /** Updates a version's tagging. A null `tag` selects the current version. */
  | { readonly kind: 'label'; readonly tag: string | null; readonly label: string }
  /** A null `tag` selects the current version. */
  | { readonly kind: 'get'; readonly tag: string | null }
  /** Inspects the full state while no client is active. */
  | { readonly kind: 'inspect' }
  | { readonly kind: 'create-bucket' }
  | { readonly kind: 'delete-bucket' };

/** `tag` is null for a delete marker whose client received no response. */
export type ObservedVersion = Pick<ModelVersion, 'isMarker' | 'label'> & { readonly tag: string | null };

export type S3Result =
  | { readonly kind: 'done' }
  | { readonly kind: 'rejected' }
  | { readonly kind: 'value'; readonly tag: string | null; readonly label: string | null }
  | { readonly kind: 'observed'; readonly hasBucket: boolean; readonly versions: readonly ObservedVersion[] };

export interface KeyState {
  readonly hasBucket: boolean;
  readonly versions: readonly ModelVersion[];
}

/** Pseudo-tag that selects the null version. */
export const NULL_TAG = 'null';

function matchesTag(version: ModelVersion, tag: string): boolean {
  return tag === NULL_TAG ? version.isNull : version.tag === tag;
}

/** Finds a version by tag, or the current one if `tag` is null. Returns null if it is missing or a delete marker. */
function findVersion({ versions }: KeyState, tag: string | null): ModelVersion | null {
  const version = tag === null ? versions[0] : versions.find((other) => matchesTag(other, tag));
  return version === undefined || version.isMarker ? null : version;
}

function isMet(condition: S3Condition, current: ModelVersion | null): boolean {
  if (condition.kind === 'none') return true;
  return condition.kind === 'absent' ? current === null : current?.tag === condition.tag;
}

/** Adds a version. Unless versioning is enabled, it replaces the null version. */
function addVersion(
  state: KeyState,
  versioning: Versioning,
  version: Omit<ModelVersion, 'isNull' | 'label'>,
): KeyState {
  const isNull = versioning !== 'enabled';
  const others = isNull ? state.versions.filter((other) => !other.isNull) : state.versions;
  return { ...state, versions: [{ ...version, isNull, label: null }, ...others] };
}

function write(
  state: KeyState,
  op: Extract<S3Op, { kind: 'put' | 'delete' }>,
  result: S3Result | null,
): KeyState | null {
  const current = findVersion(state, null);
  if (!isMet(op.condition, current)) return result === null || result.kind === 'rejected' ? state : null;
  if (result !== null && result.kind !== 'done') return null;
  const { tag, versioning } = op;
  const isAcknowledged = result !== null;
  if (op.kind === 'put') return addVersion(state, versioning, { tag, isMarker: false, isAcknowledged });
  if (versioning === 'off') return { ...state, versions: [] };
  return addVersion(state, versioning, { tag, isMarker: true, isAcknowledged });
}

function matchesObservation(
  state: KeyState,
  { hasBucket, versions }: Extract<S3Result, { kind: 'observed' }>,
): boolean {
  // An acknowledged write implies that its bucket exists.
  if (!hasBucket && state.versions.some(({ isAcknowledged }) => isAcknowledged)) return false;
  const isSame = (version: ModelVersion, i: number): boolean => {
    const observed = versions[i];
    return (
      observed?.isMarker === version.isMarker &&
      (observed.tag === version.tag || (observed.tag === null && version.isMarker)) &&
      observed.label === version.label
    );
  };
  return hasBucket === state.hasBucket && versions.length === state.versions.length && state.versions.every(isSame);
}

export const S3_MODEL: SequentialModel<KeyState, S3Op, S3Result> = {
  initial: { hasBucket: true, versions: [] },
  step(state, op, result) {
    const { versions } = state;
    switch (op.kind) {
      case 'put':
      case 'delete':
        return write(state, op, result);
      case 'delete-version':
        return { ...state, versions: versions.filter((version) => !matchesTag(version, op.tag)) };
      case 'label': {
        const target = findVersion(state, op.tag);
        if (target === null) return result?.kind === 'done' ? null : state;
        if (result?.kind === 'rejected') return null;
        const labeled = versions.map((version) => (version === target ? { ...version, label: op.label } : version));
        return { ...state, versions: labeled };
      }
      case 'get': {
        const target = findVersion(state, op.tag);
        const isMatch = result?.kind === 'value' && result.tag === (target?.tag ?? null);
        return result === null || (isMatch && result.label === (target?.label ?? null)) ? state : null;
      }
      case 'inspect':
        return result?.kind === 'observed' && !matchesObservation(state, result) ? null : state;
      case 'create-bucket':
        // A rejection is always valid, because objects that are awaiting rollback can cause one.
        if (result?.kind === 'rejected') return state;
        return state.hasBucket && result !== null ? null : { ...state, hasBucket: true };
      case 'delete-bucket':
        if (result?.kind === 'rejected') return state;
        if (!state.hasBucket || versions.length > 0) return result === null ? state : null;
        return { ...state, hasBucket: false };
    }
  },
  serialize: ({ hasBucket, versions }) =>
    (hasBucket ? '' : 'no bucket ') +
    versions
      .map(
        ({ tag, isMarker, isNull, label, isAcknowledged }) =>
          `${tag}${isMarker ? 'm' : ''}${isNull ? 'n' : ''}${isAcknowledged ? 'a' : ''}${label ?? ''}`,
      )
      .join(),
};
