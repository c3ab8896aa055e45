/**
 * Sequential model of one S3 key, for the linearizability checker. It tracks the key's versions, newest first, and
 * whether the bucket exists. Each version is identified by the unique ID of the write that created it.
 */
import type { SequentialModel } from '../checkers/linearizability.ts';

export type Versioning = 'off' | 'enabled' | 'suspended';

export interface ModelVersion {
  readonly tag: string;
  readonly isMarker: boolean;
  /** Whether the S3 version ID is "null". */
  readonly isNull: boolean;
  readonly label: string | null;
  /** Whether the client received a success response for the write. */
  readonly isAcknowledged: boolean;
}

export type S3Condition =
  { readonly kind: 'none' } | { readonly kind: 'absent' } | { readonly kind: 'if-match'; readonly tag: string };

export type S3Op =
  | {
      readonly kind: 'put';
      readonly tag: string;
      readonly versioning: Versioning;
      readonly condition: S3Condition;
    }
  /** `writeId` identifies the delete marker created in a versioned bucket. */
  | {
      readonly kind: 'delete';
      readonly tag: string;
      readonly versioning: Versioning;
      readonly condition: S3Condition;
    }
  | { readonly kind: 'delete-version'; readonly tag: string }
  /** Sets the object tag of a version. A null `writeId` selects the current version. */
  | { readonly kind: 'put-tagging'; readonly tag: string | null; readonly label: string }
  /** A null `writeId` selects the current version. */
  | { readonly kind: 'get'; readonly tag: string | null }
  /** Inspects the full state while no client is active. */
  | { readonly kind: 'inspect' }
  | { readonly kind: 'create-bucket' }
  | { readonly kind: 'delete-bucket' };

/** `writeId` is null for a delete marker whose client received no response. */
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

/** A reserved write ID that selects the null version. */
export const NULL_VERSION_WRITE_ID = 'null';

function matchesWriteId(version: ModelVersion, writeId: string): boolean {
  return writeId === NULL_VERSION_WRITE_ID ? version.isNull : version.tag === writeId;
}

/** Finds a version, or the current version if `writeId` is null. Returns null if it is missing or a delete marker. */
function findVersion({ versions }: KeyState, writeId: string | null): ModelVersion | null {
  const version = writeId === null ? versions[0] : versions.find((other) => matchesWriteId(other, writeId));
  return version === undefined || version.isMarker ? null : version;
}

function isConditionMet(condition: S3Condition, current: ModelVersion | null): boolean {
  if (condition.kind === 'none') return true;
  return condition.kind === 'absent' ? current === null : current?.tag === condition.tag;
}

/** Adds a version. Unless versioning is enabled, the new version replaces the null version. */
function addVersion(
  state: KeyState,
  versioning: Versioning,
  version: Omit<ModelVersion, 'isNull' | 'label'>,
): KeyState {
  const isNull = versioning !== 'enabled';
  const others = isNull ? state.versions.filter((other) => !other.isNull) : state.versions;
  return { ...state, versions: [{ ...version, isNull, label: null }, ...others] };
}

function applyWrite(
  state: KeyState,
  op: Extract<S3Op, { kind: 'put' | 'delete' }>,
  result: S3Result | null,
): KeyState | null {
  const current = findVersion(state, null);
  if (!isConditionMet(op.condition, current)) return result === null || result.kind === 'rejected' ? state : null;
  if (result !== null && result.kind !== 'done') return null;
  const { tag: writeId, versioning } = op;
  const isAcknowledged = result !== null;
  if (op.kind === 'put') return addVersion(state, versioning, { tag: writeId, isMarker: false, isAcknowledged });
  if (versioning === 'off') return { ...state, versions: [] };
  return addVersion(state, versioning, { tag: writeId, isMarker: true, isAcknowledged });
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
        return applyWrite(state, op, result);
      case 'delete-version':
        return { ...state, versions: versions.filter((version) => !matchesWriteId(version, op.tag)) };
      case 'put-tagging': {
        const target = findVersion(state, op.tag);
        if (target === null) return result?.kind === 'done' ? null : state;
        if (result?.kind === 'rejected') return null;
        const taggedVersions = versions.map((version) =>
          version === target ? { ...version, label: op.label } : version,
        );
        return { ...state, versions: taggedVersions };
      }
      case 'get': {
        const target = findVersion(state, op.tag);
        const isMatch = result?.kind === 'value' && result.tag === (target?.tag ?? null);
        return result === null || (isMatch && result.label === (target?.label ?? null)) ? state : null;
      }
      case 'inspect':
        return result?.kind === 'observed' && !matchesObservation(state, result) ? null : state;
      case 'create-bucket':
        // A rejection is always valid, because objects left by failed writes can temporarily block bucket creation.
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
        ({ tag: writeId, isMarker, isNull, label: objectTag, isAcknowledged }) =>
          `${writeId}${isMarker ? 'm' : ''}${isNull ? 'n' : ''}${isAcknowledged ? 'a' : ''}${objectTag ?? ''}`,
      )
      .join(),
};
