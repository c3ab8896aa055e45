/**
 * Sequential model of one S3 key, for the linearizability checker. It tracks the key's versions, newest first, and
 * whether the bucket exists. Each version is identified by the unique ID of the write that created it.
 */
import type { SequentialModel } from '../checkers/linearizability.ts';

export type Versioning = 'off' | 'enabled' | 'suspended';

export interface ModelVersion {
  readonly writeId: string;
  readonly isMarker: boolean;
  /** Whether the S3 version ID is "null". */
  readonly isNull: boolean;
  readonly objectTag: string | null;
  /** Whether the client received a success response for the write. */
  readonly isAcknowledged: boolean;
}

export type S3Condition =
  { readonly kind: 'none' } | { readonly kind: 'absent' } | { readonly kind: 'if-match'; readonly writeId: string };

export type S3Op =
  | {
      readonly kind: 'put';
      readonly writeId: string;
      readonly versioning: Versioning;
      readonly condition: S3Condition;
    }
  /** `writeId` identifies the delete marker created in a versioned bucket. */
  | {
      readonly kind: 'delete';
      readonly writeId: string;
      readonly versioning: Versioning;
      readonly condition: S3Condition;
    }
  | { readonly kind: 'delete-version'; readonly writeId: string }
  /** Sets the object tag of a version. A null `writeId` selects the current version. */
  | { readonly kind: 'put-tagging'; readonly writeId: string | null; readonly objectTag: string }
  /** A null `writeId` selects the current version. */
  | { readonly kind: 'get'; readonly writeId: string | null }
  /** Inspects the full state while no client is active. */
  | { readonly kind: 'inspect' }
  | { readonly kind: 'create-bucket' }
  | { readonly kind: 'delete-bucket' };

/** `writeId` is null for a delete marker whose client received no response. */
export type ObservedVersion = Pick<ModelVersion, 'isMarker' | 'objectTag'> & { readonly writeId: string | null };

export type S3Result =
  | { readonly kind: 'done' }
  | { readonly kind: 'rejected' }
  | { readonly kind: 'value'; readonly writeId: string | null; readonly objectTag: string | null }
  | { readonly kind: 'observed'; readonly hasBucket: boolean; readonly versions: readonly ObservedVersion[] };

export interface KeyState {
  readonly hasBucket: boolean;
  readonly versions: readonly ModelVersion[];
}

/** A reserved write ID that selects the null version. */
export const NULL_VERSION_WRITE_ID = 'null';

function matchesWriteId(version: ModelVersion, writeId: string): boolean {
  return writeId === NULL_VERSION_WRITE_ID ? version.isNull : version.writeId === writeId;
}

/** Finds a version, or the current version if `writeId` is null. Returns null if it is missing or a delete marker. */
function findVersion({ versions }: KeyState, writeId: string | null): ModelVersion | null {
  const version = writeId === null ? versions[0] : versions.find((other) => matchesWriteId(other, writeId));
  return version === undefined || version.isMarker ? null : version;
}

function isConditionMet(condition: S3Condition, current: ModelVersion | null): boolean {
  if (condition.kind === 'none') return true;
  return condition.kind === 'absent' ? current === null : current?.writeId === condition.writeId;
}

/** Adds a version. Unless versioning is enabled, the new version replaces the null version. */
function addVersion(
  state: KeyState,
  versioning: Versioning,
  version: Omit<ModelVersion, 'isNull' | 'objectTag'>,
): KeyState {
  const isNull = versioning !== 'enabled';
  const others = isNull ? state.versions.filter((other) => !other.isNull) : state.versions;
  return { ...state, versions: [{ ...version, isNull, objectTag: null }, ...others] };
}

function applyWrite(
  state: KeyState,
  op: Extract<S3Op, { kind: 'put' | 'delete' }>,
  result: S3Result | null,
): KeyState | null {
  const current = findVersion(state, null);
  if (!isConditionMet(op.condition, current)) return result === null || result.kind === 'rejected' ? state : null;
  if (result !== null && result.kind !== 'done') return null;
  const { writeId, versioning } = op;
  const isAcknowledged = result !== null;
  if (op.kind === 'put') return addVersion(state, versioning, { writeId, isMarker: false, isAcknowledged });
  if (versioning === 'off') return { ...state, versions: [] };
  return addVersion(state, versioning, { writeId, isMarker: true, isAcknowledged });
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
      (observed.writeId === version.writeId || (observed.writeId === null && version.isMarker)) &&
      observed.objectTag === version.objectTag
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
        return { ...state, versions: versions.filter((version) => !matchesWriteId(version, op.writeId)) };
      case 'put-tagging': {
        const target = findVersion(state, op.writeId);
        if (target === null) return result?.kind === 'done' ? null : state;
        if (result?.kind === 'rejected') return null;
        const taggedVersions = versions.map((version) =>
          version === target ? { ...version, objectTag: op.objectTag } : version,
        );
        return { ...state, versions: taggedVersions };
      }
      case 'get': {
        const target = findVersion(state, op.writeId);
        const isMatch = result?.kind === 'value' && result.writeId === (target?.writeId ?? null);
        return result === null || (isMatch && result.objectTag === (target?.objectTag ?? null)) ? state : null;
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
        ({ writeId, isMarker, isNull, objectTag, isAcknowledged }) =>
          `${writeId}${isMarker ? 'm' : ''}${isNull ? 'n' : ''}${isAcknowledged ? 'a' : ''}${objectTag ?? ''}`,
      )
      .join(),
};
