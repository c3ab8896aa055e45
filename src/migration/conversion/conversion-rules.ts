/** Decides whether to convert, resume, serve or refuse. Does no I/O. Source: docs/internals/conversion.md. */
import { abbreviateList } from '../../common/domain/formatting/list-text.ts';
import {
  createState,
  selectState,
  type Checkpoint,
  type ConversionState,
  type UncarriedSummary,
} from './conversion-state.ts';
import { compareBuckets, computeShortDigest, EMPTY_SUM, isSameFingerprint, type Fingerprint } from './fingerprint.ts';
import { getConvertedUntil } from './run-evidence.ts';

export interface DriveFinding {
  readonly directory: string;
  /** Why the drive cannot be examined. The other fields are then false or null. */
  readonly failure: string | null;
  readonly hasMinioFiles: boolean;
  readonly hasNode: boolean;
  readonly state: ConversionState | 'corrupt' | null;
}

export interface Refusal {
  readonly kind: 'refuse';
  readonly message: string;
}

export type StartDecision =
  /** No client has used the cluster, if there is one. */
  | { readonly kind: 'convert'; readonly state: ConversionState | null }
  /** Serve, unless MinIO has run and changed its files. */
  | { readonly kind: 'check'; readonly state: ConversionState }
  | Refusal;

const MAX_NAMED_CHANGES = 10;
export const MOVE_ASIDE = 'rename .dht to .dht-old on every drive';
export const ONLY_COPY = "Keep .dht: it has the only copy of the objects whose files were deleted from MinIO's volume";

/** @param accepted - The value of DHT_MINIO_ACCEPT. */
export function decideStart(drives: readonly DriveFinding[], accepted: string | null): StartDecision {
  const state = selectState(drives.map((drive) => drive.state));
  const hasNode = drives.some((drive) => drive.hasNode);
  const failed = drives.find(({ failure }) => failure !== null);
  const isRecordLost = state === null && drives.some((drive) => drive.state === 'corrupt');
  if (!hasNode && failed === undefined && state !== null && state.deletion !== null)
    return refuse(
      ".dht records that MinIO's files were deleted after their conversion, but holds no data. Restore it. If the " +
        'cluster has grown and other hosts have the data, start this host on empty drives instead',
    );
  if (!hasNode && failed === undefined && (state?.phase === 'converted' || isRecordLost))
    return refuse(
      '.dht records a conversion from MinIO, but holds no data. Restore it. Or, to start anew without what clients ' +
        `wrote to dht, ${MOVE_ASIDE}`,
    );
  if (state?.phase === 'converted') return { kind: 'check', state };
  // Such a state matches no files of MinIO, so the check asks the operator.
  if (state === null && hasNode) return { kind: 'check', state: createState({ phase: 'converted' }) };
  if (failed !== undefined)
    return refuse(`the conversion from MinIO needs all drives. ${failed.directory}: ${failed.failure ?? ''}`);
  if (state === null || drives.some(({ hasMinioFiles }) => hasMinioFiles))
    return { kind: 'convert', state: state === null || hasNode ? state : forgetCopy(state) };
  const digest = computeShortDigest(['incomplete', state.fingerprint]);
  if (accepted === digest && state.phase !== 'discarding')
    return { kind: 'check', state: { ...state, phase: 'converted', hasDiverged: true } };
  const serve = state.phase === 'discarding' ? '' : `, or set DHT_MINIO_ACCEPT=${digest} to serve what was copied`;
  return refuse(
    `the conversion from MinIO is unfinished, and .minio.sys is gone. Restore MinIO's files${serve}. ` +
      (state.deletion === null ? `To start anew, ${MOVE_ASIDE}` : ONLY_COPY),
  );
}

function forgetCopy(state: ConversionState): ConversionState {
  return { ...state, clusterId: null, checkpoints: [], phase: state.phase === 'blocked' ? 'copying' : state.phase };
}

/** Returns why the cluster with this ID must not stand in for the one that has the copy, or null. */
export function findClusterRefusal({ clusterId, phase, deletion }: ConversionState, id: string): string | null {
  if (clusterId === null || clusterId === id) return null;
  const again =
    phase === 'converted'
      ? `To convert MinIO's data again, without what clients wrote to dht, stop dht and ${MOVE_ASIDE}`
      : `To start anew, ${MOVE_ASIDE}`;
  return (
    `MinIO's data was converted into cluster ${clusterId}, but this is cluster ${id}. Keep MinIO's files. Mount the ` +
    `original drives, or move this cluster's node directories out of .dht and restore the original ones. ` +
    (deletion === null ? again : ONLY_COPY)
  );
}

/**
 * Decides what to do with the copy that an earlier start has left. Every start replaces its identities and settings,
 * so only a change of objects makes a difference.
 */
export function decideAttempt(state: ConversionState, fingerprint: Fingerprint): 'discard' | 'revise' | 'resume' {
  if (state.deletion !== null) return 'resume';
  if (state.phase === 'discarding' || state.phase === 'checked' || !state.hasObjects) return 'discard';
  const sums = getKeySums(fingerprint);
  return state.fingerprint.buckets.every(({ name, keys }) => sums.get(name) === keys) ? 'resume' : 'revise';
}

/** Returns the checkpoints of the buckets whose keys have not changed. */
export function selectCheckpoints(state: ConversionState, fingerprint: Fingerprint): readonly Checkpoint[] {
  const [before, after] = [getKeySums(state.fingerprint), getKeySums(fingerprint)];
  return state.checkpoints.filter(({ bucket }) => after.get(bucket) === before.get(bucket));
}

function getKeySums({ buckets }: Fingerprint): ReadonlyMap<string, string> {
  return new Map(buckets.map(({ name, keys }) => [name, keys]));
}

/** Returns why a conversion that has deleted files must not continue, or null. It can never start again instead. */
export function findResumeRefusal(state: ConversionState, found: Fingerprint, accepted: string | null): string | null {
  const digest = computeShortDigest(['resume', state.fingerprint, found]);
  if (isSameFingerprint(state.fingerprint, found) || accepted === digest) return null;
  return (
    `MinIO's data has changed since the conversion began to delete its files ` +
    `(${listChanges(state.fingerprint, found)}). Stop MinIO, and mount any missing drive. Then set ` +
    `DHT_MINIO_ACCEPT=${digest} to convert what it holds now. ` +
    `Nothing that dht already has is deleted or replaced, not even a user. ${ONLY_COPY}`
  );
}

/** @param accepted - The value of DHT_MINIO_ACCEPT, which can stay set from an earlier list. */
export function isListAccepted({ digest }: Pick<UncarriedSummary, 'digest'>, accepted: string | null): boolean {
  return digest === accepted;
}

export interface Contents {
  readonly fingerprint: Fingerprint;
  readonly minioBytes: number;
  /** Whether some digests are the recorded ones, because their files are damaged or on a lost drive. */
  readonly isPartial: boolean;
}

/** What MinIO's files hold after MinIO has run. */
export interface Observation {
  /** From before the scan. */
  readonly traces: readonly string[];
  /** A string says why the files cannot be read. */
  readonly contents: Contents | string;
}

export type ChangeDecision =
  | { readonly kind: 'serve'; readonly state: ConversionState; readonly warning: string | null }
  | Refusal;

/** Decides whether a converted cluster may serve although MinIO has run, and returns the state to record if so. */
export function decideChange(state: ConversionState, seen: Observation, accepted: string | null): ChangeDecision {
  const { traces, contents } = seen;
  const isReadable = typeof contents !== 'string';
  const { fingerprint, minioBytes } = isReadable ? contents : state;
  const checked = { ...state, fingerprint, minioBytes, traces, convertedUntilMs: getConvertedUntil(state) };
  const diverge = (warning: string): ChangeDecision => ({
    kind: 'serve',
    state: { ...checked, hasDiverged: true },
    warning,
  });
  if (isReadable && isSameFingerprint(state.fingerprint, fingerprint))
    return contents.isPartial
      ? diverge('no change was found, but some of its files are unreadable')
      : { kind: 'serve', state: checked, warning: null };
  const digest = computeShortDigest(['change', state.fingerprint, isReadable ? fingerprint : traces]);
  if (accepted === digest) return diverge("ignoring MinIO's data, as accepted");
  if (state.deletion !== null)
    return refuse(
      `${describeChange(state, contents)}, so dht may have stale data. Stop MinIO, and set ` +
        `DHT_MINIO_ACCEPT=${digest} to serve dht's data. What MinIO has written stays in its files. ${ONLY_COPY}`,
    );
  if (state.fingerprint.identities === '')
    return refuse(
      `${describeChange(state, contents)}. First rule out I/O errors and wrong permissions in .dht. ` +
        `To serve dht's data and ignore MinIO's, set DHT_MINIO_ACCEPT=${digest}. ` +
        `Only if dht has never deleted any of MinIO's files, you can instead ${MOVE_ASIDE} to convert them again, ` +
        'without what clients wrote to dht',
    );
  return refuse(
    `${describeChange(state, contents)}, so dht may have stale data. Stop MinIO, and choose one. ` +
      `(1) To serve dht's data and ignore MinIO's, set DHT_MINIO_ACCEPT=${digest}. ` +
      `(2) To convert MinIO's data again, without what clients wrote to dht, ${MOVE_ASIDE}. ` +
      '(3) To go back to MinIO, also without that, start it instead of dht',
  );
}

/** Returns why a copy must not follow a volume that has lost all its objects, as after `rm -r /data/*`, or null. */
export function findEmptiedRefusal(before: Fingerprint, after: Fingerprint): string | null {
  const hasObjects = ({ buckets }: Fingerprint): boolean => buckets.some(({ keys }) => keys !== EMPTY_SUM);
  if (!hasObjects(before) || hasObjects(after)) return null;
  return (
    "the conversion from MinIO is unfinished, and all of MinIO's objects are gone, so .dht may have their only copy. " +
    `Restore them, or rename .minio.sys to be offered what was copied. To start without them, ${MOVE_ASIDE}`
  );
}

function describeChange(state: ConversionState, contents: Observation['contents']): string {
  if (state.fingerprint.identities === '')
    return '.dht holds a cluster, but no readable record that it was converted from the MinIO data beside it';
  if (typeof contents === 'string')
    return `MinIO has run since the conversion, and its files are unreadable (${contents})`;
  return `MinIO's data has changed since the conversion (${listChanges(state.fingerprint, contents.fingerprint)})`;
}

export function listChanges(before: Fingerprint, after: Fingerprint): string {
  const changes = [
    ...(before.identities === after.identities ? [] : ['users, keys or policies']),
    ...compareBuckets(before, after).map(({ name, kind }) =>
      kind === 'created' || kind === 'deleted' ? `bucket ${name} ${kind}` : `${kind} of ${name}`,
    ),
  ];
  return abbreviateList(changes, MAX_NAMED_CHANGES);
}

function refuse(message: string): Refusal {
  return { kind: 'refuse', message };
}
