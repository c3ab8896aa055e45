/**
 * A sequential model of one S3 key: a list of versions, and the multipart uploads that have been closed. It is written
 * from the S3 API Reference and must share no code with src/model.
 */
export type Versioning = 'off' | 'enabled' | 'suspended';

/** What can change after a version is written. */
export interface Attributes {
  readonly tag: string | null;
  readonly hasLegalHold: boolean;
  readonly retention: { readonly mode: 'GOVERNANCE' | 'COMPLIANCE'; readonly untilMs: number } | null;
}

export interface NewObject extends Attributes {
  /** Unique to the request that wrote the version. Null for a delete marker. */
  readonly label: string | null;
  /** Identifies the bytes. */
  readonly content: string;
}

/** What a listing shows of a version. */
export interface VersionSummary extends Omit<NewObject, 'content'> {
  /** Unique within the key, even among null versions. Later versions have higher values. */
  readonly seq: string;
  readonly id: string;
}

export interface ReferenceVersion extends VersionSummary, NewObject {
  readonly modifiedMs: number;
}

export interface KeyState {
  /** Newest first. */
  readonly versions: readonly ReferenceVersion[];
  /** The version that completing each upload created, or null if it was aborted. All other uploads are open. */
  readonly closedUploads: ReadonlyMap<string, ReferenceVersion | null>;
}

/** The label that the current object must have. A null label requires that there is no current object. */
export type Condition = { readonly label: string | null } | null;

/** A null version ID addresses the current version. */
export type KeyRequest =
  | { readonly kind: 'put'; readonly object: NewObject; readonly condition: Condition }
  /** `source` is null for a copy from another key. */
  | { readonly kind: 'copy'; readonly object: NewObject; readonly source: CopySource | null }
  | { readonly kind: 'complete'; readonly uploadId: string; readonly object: NewObject }
  | { readonly kind: 'abort'; readonly uploadId: string }
  | { readonly kind: 'delete'; readonly condition: Condition }
  | { readonly kind: 'delete-version'; readonly versionId: string; readonly bypassesGovernance: boolean }
  | { readonly kind: 'protect'; readonly versionId: string | null; readonly set: Partial<Attributes> }
  | { readonly kind: 'get'; readonly versionId: string | null };

interface CopySource {
  readonly versionId: string | null;
  /** The source as the client read it. */
  readonly version: VersionSummary;
}

export interface Context {
  readonly versioning: Versioning;
  /** Unix milliseconds, like `modifiedMs`. */
  readonly nowMs: number;
  /** The identity of the version that the request creates, if it does. */
  readonly seq: string;
  readonly modifiedMs: number;
}

export interface Effect {
  /** An S3 error code, which starts with a capital letter, or a description of the response. */
  readonly result: string;
  /** Absent if nothing changes. */
  readonly next?: KeyState;
  readonly event?: { readonly type: string; readonly versionId: string };
}

export const EMPTY_KEY: KeyState = { versions: [], closedUploads: new Map() };
export const NO_ATTRIBUTES: Attributes = { tag: null, hasLegalHold: false, retention: null };
const MARKER: NewObject = { ...NO_ATTRIBUTES, label: null, content: '' };

export function execute(state: KeyState, request: KeyRequest, context: Context): Effect {
  if ('condition' in request && request.condition !== null)
    if (request.condition.label !== (state.versions[0]?.label ?? null)) return { result: 'PreconditionFailed' };
  switch (request.kind) {
    case 'put':
      return add(state, request.object, context, 'ObjectCreated:Put');
    case 'copy': {
      const { source } = request;
      if (source !== null && formatVersion(find(state, source.versionId)) !== formatVersion(source.version))
        return { result: 'SourceChanged' };
      return add(state, request.object, context, 'ObjectCreated:Copy');
    }
    case 'complete':
      return complete(state, request.uploadId, request.object, context);
    case 'abort':
      if (state.closedUploads.has(request.uploadId)) return { result: 'NoSuchUpload' };
      return { result: 'aborted', next: closeUpload(state, request.uploadId, null) };
    case 'delete': {
      if (context.versioning !== 'off') return add(state, MARKER, context, 'ObjectRemoved:DeleteMarkerCreated');
      const effect = destroy(state, state.versions[0], context.nowMs, false);
      return isError(effect.result) ? effect : { ...effect, result: 'deleted' };
    }
    case 'delete-version':
      return destroy(state, find(state, request.versionId), context.nowMs, request.bypassesGovernance);
    case 'protect':
      return protect(state, find(state, request.versionId), request.set);
    case 'get': {
      const version = find(state, request.versionId);
      return { result: formatVersion(version) + (version?.label ? ` ${version.content}` : '') };
    }
  }
}

export function isError(result: string): boolean {
  return /^[A-Z]/.test(result);
}

export function isLocked({ hasLegalHold, retention }: Attributes, nowMs: number, bypassesGovernance: boolean): boolean {
  const isRetained = retention !== null && nowMs < retention.untilMs;
  return hasLegalHold || (isRetained && (retention.mode === 'COMPLIANCE' || !bypassesGovernance));
}

/** Equal for two versions only if their identity and attributes are. */
export function formatVersion(version: VersionSummary | undefined): string {
  if (version === undefined) return 'absent';
  const { id, seq, label, tag, hasLegalHold, retention } = version;
  if (label === null) return `marker ${id}@${seq}`;
  return `object ${id}@${seq} by ${label} tag=${tag} hold=${hasLegalHold} ${retention?.mode}:${retention?.untilMs}`;
}

export function getProtectionEvent(set: Partial<Attributes>): `Object${'Tagging' | 'LegalHold' | 'Retention'}:Put` {
  return 'tag' in set ? 'ObjectTagging:Put' : 'retention' in set ? 'ObjectRetention:Put' : 'ObjectLegalHold:Put';
}

function find({ versions }: KeyState, versionId: string | null): ReferenceVersion | undefined {
  return versionId === null ? versions[0] : versions.find(({ id }) => id === versionId);
}

function add(state: KeyState, object: NewObject, context: Context, type: string): Effect {
  const { versioning, nowMs, seq, modifiedMs } = context;
  const id = versioning === 'enabled' ? seq : 'null';
  const replaced = find(state, id);
  if (replaced !== undefined && isLocked(replaced, nowMs, false)) return { result: 'ObjectLocked' };
  const versions = [{ ...object, id, seq, modifiedMs }, ...state.versions.filter((other) => other !== replaced)];
  return { result: `created ${id}`, next: { ...state, versions }, event: { type, versionId: id } };
}

function complete(state: KeyState, uploadId: string, object: NewObject, context: Context): Effect {
  const earlier = state.closedUploads.get(uploadId);
  if (earlier === null) return { result: 'NoSuchUpload' };
  if (earlier !== undefined)
    return { result: earlier.content === object.content ? `created ${earlier.id}` : 'InvalidPart' };
  const effect = add(state, object, context, 'ObjectCreated:CompleteMultipartUpload');
  const { next } = effect;
  return next === undefined ? effect : { ...effect, next: closeUpload(next, uploadId, next.versions[0] ?? null) };
}

function closeUpload(state: KeyState, uploadId: string, version: ReferenceVersion | null): KeyState {
  return { ...state, closedUploads: new Map(state.closedUploads).set(uploadId, version) };
}

function destroy(state: KeyState, victim: ReferenceVersion | undefined, nowMs: number, isBypassed: boolean): Effect {
  if (victim === undefined) return { result: 'absent' };
  if (isLocked(victim, nowMs, isBypassed)) return { result: 'ObjectLocked' };
  return {
    result: `destroyed ${victim.seq}`,
    next: { ...state, versions: state.versions.filter((version) => version !== victim) },
    event: { type: 'ObjectRemoved:Delete', versionId: victim.id },
  };
}

function protect(state: KeyState, target: ReferenceVersion | undefined, set: Partial<Attributes>): Effect {
  if (target === undefined || target.label === null) return { result: 'absent' };
  const versions = state.versions.map((version) => (version === target ? { ...version, ...set } : version));
  const event = { type: getProtectionEvent(set), versionId: target.id };
  return { result: `updated ${target.id}`, next: { ...state, versions }, event };
}
