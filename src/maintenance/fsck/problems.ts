/** Classifies what a check observed. Pure. docs/operations/fsck.md describes the causes. */
import { FSCK_STATUSES, type FsckFindingJson } from '../../common/domain/http/fsck-types.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { ModelError } from '../../common/domain/errors/model-error.ts';
import type { ReplicaReport, ShardCheck, ShardReport } from '../../common/ports/replica-checker.ts';

const STATUS_BY_CAUSE = {
  'data-lost': 'damaged',
  'bucket-unknown': 'damaged',
  'record-invalid': 'damaged',
  'upload-detached': 'damaged',
  'manifest-missing': 'damaged',
  'part-missing': 'damaged',
  'data-missing': 'damaged',
  'data-corrupt': 'damaged',
  'key-lost': 'damaged',
  'no-quorum': 'unavailable',
  'kms-key-disabled': 'unverifiable',
  'key-unavailable': 'unverifiable',
  'secret-missing': 'unverifiable',
  'sse-c': 'unverifiable',
  'shard-mismatch': 'under-replicated',
  'replica-missing': 'under-replicated',
  'replica-unreachable': 'under-replicated',
} as const satisfies Record<string, FsckFindingJson['status']>;

export type Cause = keyof typeof STATUS_BY_CAUSE;
export const CAUSES = Object.keys(STATUS_BY_CAUSE) as Cause[];

export interface FsckProblem {
  readonly cause: Cause;
  readonly detail: string;
}

export function getStatus({ cause }: FsckProblem): FsckFindingJson['status'] {
  return STATUS_BY_CAUSE[cause];
}

/** Returns the more severe problem, or the first if they are equally severe. */
export function pickWorse(first: FsckProblem | null, second: FsckProblem | null): FsckProblem | null {
  if (first === null || second === null) return first ?? second;
  return FSCK_STATUSES.indexOf(getStatus(second)) < FSCK_STATUSES.indexOf(getStatus(first)) ? second : first;
}

/**
 * Converts the error of a read to a problem. Rethrows an error that no stored data or outage explains.
 *
 * @param damage - The cause if the error reports damaged data.
 */
export function toProblem(error: unknown, damage: Cause = 'record-invalid'): FsckProblem {
  if (error instanceof SyntaxError) return { cause: 'record-invalid', detail: 'A record is not valid JSON.' };
  if (!(error instanceof DhtError || error instanceof ModelError)) throw error;
  const causes: Partial<Record<typeof error.code, Cause>> = {
    DHT_ERR_DATA_DAMAGED: damage,
    DHT_ERR_DATA_LOST: 'data-lost',
    DHT_ERR_SECRET_NEEDED: 'secret-missing',
    DHT_ERR_KEY_UNAVAILABLE: 'key-unavailable',
    KmsKeyNotFound: 'key-lost',
    KmsKeyDisabled: 'kms-key-disabled',
  };
  return { cause: causes[error.code] ?? 'no-quorum', detail: error.message };
}

/**
 * @param label - Names the register in the detail, such as "part 3".
 * @param digest - The digest that the replicas must report, or null if they must only agree.
 */
export function judgeReplicas(
  label: string,
  reports: readonly ReplicaReport[],
  digest: string | null,
): FsckProblem | null {
  const intact = reports.filter((report) => report.digest !== null && report.digest === (digest ?? report.digest));
  const unreachable = reports.filter(({ isReachable }) => !isReachable);
  const lacking = reports.filter((report) => report.isReachable && !(report.hasRecord && intact.includes(report)));
  const isLost =
    intact.length === 0 &&
    !reports.some(({ rebuiltDigest: found }) => found !== undefined && found === (digest ?? found));
  if (isLost && unreachable.length > 0)
    return { cause: 'no-quorum', detail: `No reachable replica has ${label}. No reply from ${list(unreachable)}.` };
  if (isLost)
    return reports.some((report) => report.digest !== null)
      ? { cause: 'data-corrupt', detail: `No replica of ${label} matches its digest.` }
      : { cause: 'data-missing', detail: `No replica has a readable copy of ${label}.` };
  if (intact.some((report) => report.digest !== intact[0]?.digest))
    return { cause: 'data-corrupt', detail: `The replicas of ${label} differ.` };
  if (lacking.length > 0)
    return { cause: 'replica-missing', detail: `No intact replica of ${label} on ${list(lacking)}.` };
  if (unreachable.length === 0) return null;
  return { cause: 'replica-unreachable', detail: `No reply from ${list(unreachable)} for ${label}.` };
}

/** Like `judgeReplicas`, for a body that needs `dataShards` shards. */
export function judgeShards(label: string, dataShards: number, check: ShardCheck): FsckProblem | null {
  const { reports, shardCount, isCorrupt } = check;
  const unreachable = reports.filter(({ isReachable }) => !isReachable);
  const select = (state: ShardReport['state']): ShardReport[] => reports.filter((report) => report.state === state);
  const [wrong, rejected] = [select('wrong'), select('rejected')];
  const lacking = reports.filter(
    ({ isReachable, hasRecord, state }) => isReachable && !(hasRecord && state === 'intact'),
  );
  const counts = `Intact shards: ${shardCount}, needed: ${dataShards}.`;
  const noReply = `No reply from ${list(unreachable)} for ${label}. ${counts}`;
  const noShard = `No intact shard of ${label} on ${list(lacking)}. ${counts}`;
  const describeWrong = (replicas: readonly ShardReport[]): string =>
    `The shard of ${label} on ${list(replicas)} passes its checksums, but is wrong`;
  if (shardCount + unreachable.length < dataShards) return { cause: 'data-missing', detail: noShard };
  if (shardCount < dataShards || (isCorrupt && unreachable.length > 0)) return { cause: 'no-quorum', detail: noReply };
  if (isCorrupt) return { cause: 'data-corrupt', detail: `The shards of ${label} do not match its digest.` };
  if (wrong.length > 0) return { cause: 'data-corrupt', detail: `${describeWrong(wrong)}, and cannot be rebuilt now.` };
  if (rejected.length > 0)
    return { cause: 'shard-mismatch', detail: `${describeWrong(rejected)}, and is being rebuilt.` };
  if (lacking.length > 0) return { cause: 'replica-missing', detail: noShard };
  return unreachable.length === 0 ? null : { cause: 'replica-unreachable', detail: noReply };
}

function list(replicas: readonly { readonly node: string }[]): string {
  return replicas.map(({ node }) => node).join(', ');
}
