/**
 * Sequential model of one key of S3: its versions, newest first, and whether its bucket is there. A version is known by
 * the tag of the write that made it.
 */
import type { SequentialModel } from '../checkers/linearizability.ts';

export type Versioning = 'off' | 'enabled' | 'suspended';

export interface ModelVersion {
  readonly tag: string;
  readonly isMarker: boolean;
  /** It has the id "null". */
  readonly isNull: boolean;
  /** Given by `label`. */
  readonly label: string | null;
  /** Its client knows that it is there. */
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
  /** `tag`: of the marker that it leaves in a bucket with versions. */
  | {
      readonly kind: 'delete';
      readonly tag: string;
      readonly versioning: Versioning;
      readonly condition: S3Condition;
    }
  | { readonly kind: 'delete-version'; readonly tag: string }
  /** Other attributes for the version; `tag` null: for the latest. */
  | { readonly kind: 'label'; readonly tag: string | null; readonly label: string }
  /** `tag` null: the latest version. */
  | { readonly kind: 'get'; readonly tag: string | null }
  /** What is there when nobody else does anything. */
  | { readonly kind: 'look' }
  | { readonly kind: 'create-bucket' }
  | { readonly kind: 'delete-bucket' };

/** `tag` null: the mark of a deletion whose client got no answer. */
export type SeenVersion = Pick<ModelVersion, 'isMarker' | 'label'> & { readonly tag: string | null };

export type S3Result =
  | { readonly kind: 'done' }
  | { readonly kind: 'refused' }
  | { readonly kind: 'value'; readonly tag: string | null; readonly label: string | null }
  | { readonly kind: 'seen'; readonly hasBucket: boolean; readonly versions: readonly SeenVersion[] };

export interface KeyState {
  readonly hasBucket: boolean;
  readonly versions: readonly ModelVersion[];
}

/** In place of a tag: the version without an id. */
export const NULL_TAG = 'null';

function isMeant(version: ModelVersion, tag: string): boolean {
  return tag === NULL_TAG ? version.isNull : version.tag === tag;
}

/** `tag` null: the latest. Null: it isn't there, or is the mark of a deletion. */
function versionOf({ versions }: KeyState, tag: string | null): ModelVersion | null {
  const version = tag === null ? versions[0] : versions.find((other) => isMeant(other, tag));
  return version === undefined || version.isMarker ? null : version;
}

function isMet(condition: S3Condition, latest: ModelVersion | null): boolean {
  if (condition.kind === 'none') return true;
  return condition.kind === 'absent' ? latest === null : latest?.tag === condition.tag;
}

/** With one version more; without versioning it takes the place of the one without an id. */
function added(state: KeyState, versioning: Versioning, version: Omit<ModelVersion, 'isNull' | 'label'>): KeyState {
  const isNull = versioning !== 'enabled';
  const others = isNull ? state.versions.filter((other) => !other.isNull) : state.versions;
  return { ...state, versions: [{ ...version, isNull, label: null }, ...others] };
}

function write(
  state: KeyState,
  op: Extract<S3Op, { kind: 'put' | 'delete' }>,
  result: S3Result | null,
): KeyState | null {
  const latest = versionOf(state, null);
  if (!isMet(op.condition, latest)) return result === null || result.kind === 'refused' ? state : null;
  if (result !== null && result.kind !== 'done') return null;
  const { tag, versioning } = op;
  const isAcknowledged = result !== null;
  if (op.kind === 'put') return added(state, versioning, { tag, isMarker: false, isAcknowledged });
  if (versioning === 'off') return { ...state, versions: [] };
  return added(state, versioning, { tag, isMarker: true, isAcknowledged });
}

function isSeen(state: KeyState, { hasBucket, versions }: Extract<S3Result, { kind: 'seen' }>): boolean {
  // A write that was acknowledged is in a bucket.
  if (!hasBucket && state.versions.some(({ isAcknowledged }) => isAcknowledged)) return false;
  const isSame = (version: ModelVersion, i: number): boolean => {
    const seen = versions[i];
    return (
      seen?.isMarker === version.isMarker &&
      (seen.tag === version.tag || (seen.tag === null && version.isMarker)) &&
      seen.label === version.label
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
        return { ...state, versions: versions.filter((version) => !isMeant(version, op.tag)) };
      case 'label': {
        const wanted = versionOf(state, op.tag);
        if (wanted === null) return result?.kind === 'done' ? null : state;
        if (result?.kind === 'refused') return null;
        const labelled = versions.map((version) => (version === wanted ? { ...version, label: op.label } : version));
        return { ...state, versions: labelled };
      }
      case 'get': {
        const wanted = versionOf(state, op.tag);
        const isIt = result?.kind === 'value' && result.tag === (wanted?.tag ?? null);
        return result === null || (isIt && result.label === (wanted?.label ?? null)) ? state : null;
      }
      case 'look':
        return result?.kind === 'seen' && !isSeen(state, result) ? null : state;
      case 'create-bucket':
        // Refused for objects that are there already, or will be taken back: no promise.
        if (result?.kind === 'refused') return state;
        return state.hasBucket && result !== null ? null : { ...state, hasBucket: true };
      case 'delete-bucket':
        if (result?.kind === 'refused') return state;
        if (!state.hasBucket || versions.length > 0) return result === null ? state : null;
        return { ...state, hasBucket: false };
    }
  },
  text: ({ hasBucket, versions }) =>
    (hasBucket ? '' : 'no bucket ') +
    versions
      .map(
        ({ tag, isMarker, isNull, label, isAcknowledged }) =>
          `${tag}${isMarker ? 'm' : ''}${isNull ? 'n' : ''}${isAcknowledged ? 'a' : ''}${label ?? ''}`,
      )
      .join(),
};
