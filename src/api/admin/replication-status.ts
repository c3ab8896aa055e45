/** What the status says about off-site copies: their last verification, and the buckets whose replication is held. */
import pMap from 'p-map';
import type { RingJson } from '../../common/domain/http/cluster-types.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { RESYNC_PREFIX } from '../../documents/reserved-names.ts';
import type { Bucket } from '../../model/buckets/bucket.ts';
import { WAIT_CAUSES, type WaitCause, type WaitCounts } from '../../model/buckets/copy-state.ts';
import { DAY_MS } from '../../model/buckets/lifecycle-rules.ts';
import type { ObjectModel } from '../../model/object-model.ts';
import { hasEnabledRule, isReplicated } from '../../services/bucket-replication/replicator.ts';
import { readVerification } from '../../services/bucket-replication/resync.ts';
import { createStatusReader, formatBuckets, MAX_LISTED_NAMES } from './bucket-status.ts';

interface Waiting {
  readonly bucket: string;
  readonly waitCounts: WaitCounts;
}

type Copy = NonNullable<RingJson['offsiteCopies']>[number] &
  Waiting & {
    readonly hasFailed: boolean;
  };

interface Snapshot {
  readonly held: readonly string[];
  readonly copies: readonly Copy[];
  /** The buckets whose rules are all disabled. */
  readonly paused: readonly Waiting[];
}

const MAX_LISTED_COPIES = 100;
const MAX_AGE_MS = 2 * DAY_MS;
const READ_CONCURRENCY = 16;
const WAIT_REASONS: Record<WaitCause, string> = {
  queued: 'queued for replication',
  unverified: 'not yet reached by the first copy or a verification',
  unavailable: 'not copied because the target is unavailable',
  paused: 'under a disabled rule (enable the rule, or remove it to let objects expire without a copy)',
  excluded: 'left out by the rule (enable ExistingObjectReplication, or narrow the lifecycle rule)',
  'sse-c': 'encrypted with SSE-C',
  'kms-key': 'encrypted with a disabled KMS key',
  'object-key': 'with a key that the target cannot store',
  metadata: 'with metadata that does not fit the target',
  rejected: 'rejected by the target',
  conflict: 'with a newer object or delete marker at the target',
  corrupt: 'with a corrupt copy',
};

/** Returns a function that reads the status. It returns the previous one if the buckets cannot be read in time. */
export function createReplicationStatus(
  store: ObjectModel,
  clock: Clock,
): (options: { showsNames: boolean; showsKeys?: boolean }) => Promise<Pick<RingJson, 'offsiteCopies' | 'warnings'>> {
  const read = createStatusReader(clock, () => readSnapshot(store), { held: [], copies: [], paused: [] });
  return async ({ showsNames, showsKeys = false }) => {
    const { held, copies, paused } = await read();
    const offsiteCopies = copies.slice(0, MAX_LISTED_COPIES).map((copy) => ({
      verifiedAt: copy.verifiedAt,
      objects: copy.objects,
      pending: copy.pending,
      gaps: copy.gaps,
      waiting: Object.values(copy.waitCounts).reduce((sum, count) => sum + count, 0),
      bucket: showsNames ? copy.bucket : null,
      examples: showsKeys ? copy.examples : [],
    }));
    const warnings = [
      ...formatHoldWarnings(held, showsNames),
      ...formatCopyWarnings(copies, clock.wallNow(), showsNames),
      ...formatWaitWarnings([...copies, ...paused], showsNames),
    ];
    return { offsiteCopies, warnings };
  };
}

async function readSnapshot({ documents, buckets, jobs }: ObjectModel): Promise<Snapshot> {
  const [held, active, paused]: [string[], string[], string[]] = [[], [], []];
  // Every replicated or held bucket has a resync record, so the others need not be read.
  await buckets.scan(
    await documents.listNames(RESYNC_PREFIX),
    (bucket) => {
      if (buckets.isReplicationHeld(bucket)) held.push(bucket.name);
      else if (isReplicated(bucket)) (hasEnabledRule(bucket.replication) ? active : paused).push(bucket.name);
    },
    { onLost: () => null },
  );
  const readWaiting = async (bucket: string): Promise<Waiting> => ({
    bucket,
    waitCounts: (await readWaitCounts(jobs, await buckets.find(bucket))) ?? {},
  });
  const describe = async (bucket: string): Promise<Copy> => {
    const {
      last = null,
      gaps,
      hasFailed = false,
    } = (await readVerification(documents, bucket).catch(ignoreLost)) ?? {};
    return {
      ...(await readWaiting(bucket)),
      hasFailed,
      verifiedAt: last && new Date(last.finishedMs).toISOString(),
      objects: last?.objects ?? 0,
      pending: last?.pending ?? 0,
      gaps: gaps?.count ?? 0,
      examples: gaps?.named.slice(0, MAX_LISTED_NAMES) ?? [],
    };
  };
  const copies = await pMap(active.sort(), describe, { concurrency: READ_CONCURRENCY });
  return {
    held,
    copies: copies.sort((a, b) => b.gaps - a.gaps),
    paused: await pMap(paused.sort(), readWaiting, { concurrency: READ_CONCURRENCY }),
  };
}

async function readWaitCounts(jobs: ObjectModel['jobs'], bucket: Bucket | null): Promise<WaitCounts | undefined> {
  return bucket === null || bucket.lifecycle.length === 0 ? undefined : (await jobs.getUsage(bucket))?.waiting;
}

function formatWaitWarnings(buckets: readonly Waiting[], showsNames: boolean): string[] {
  return WAIT_CAUSES.flatMap((cause) => {
    const affected = buckets.filter(({ waitCounts }) => waitCounts[cause] !== undefined);
    const count = affected.reduce((sum, { waitCounts }) => sum + (waitCounts[cause] ?? 0), 0);
    if (count === 0) return [];
    const names = affected.map(({ bucket }) => bucket);
    const objects = `${count} ${count === 1 ? 'object' : 'objects'} ${WAIT_REASONS[cause]}`;
    return (
      `Expiration in ${formatBuckets(names, 'waits for replication', showsNames)}: ${objects}. ` +
      'See docs/operations/replication.md#objects-that-wait.'
    );
  });
}

function formatCopyWarnings(copies: readonly Copy[], nowMs: number, showsNames: boolean): string[] {
  const warn = (affected: readonly Copy[], problem: string): string[] => {
    const buckets = formatBuckets(
      affected.map(({ bucket }) => bucket),
      problem,
      showsNames,
    );
    return affected.length === 0 ? [] : [`The off-site copy of ${buckets}. Run "dht replication verify BUCKET".`];
  };
  const count = copies.reduce((sum, { gaps }) => sum + gaps, 0);
  const stale = copies.filter(({ verifiedAt }) => verifiedAt !== null && nowMs - Date.parse(verifiedAt) > MAX_AGE_MS);
  return [
    ...warn(
      copies.filter(({ gaps }) => gaps > 0),
      `is incomplete, with ${count} missing, outdated or unlisted ${count === 1 ? 'object' : 'objects'}`,
    ),
    ...warn(
      copies.filter(({ hasFailed }) => hasFailed),
      'failed its last verification, because the target cannot be read',
    ),
    ...warn(stale, 'has not been verified for two days'),
  ];
}

function formatHoldWarnings(names: readonly string[], showsNames: boolean): string[] {
  if (names.length === 0) return [];
  return [
    `Replication of ${formatBuckets(names, 'is held', showsNames)}: changes are ` +
      'not backed up, and lifecycle rules do not apply. In a rehearsal or a trial conversion, leave it held. ' +
      'If data was lost, copy it back first; check "dht replication restore BUCKET" with --dry-run, because it can ' +
      'bring back deleted objects. To resume, run "dht replication verify BUCKET" and ' +
      '"dht replication resume BUCKET". See docs/operations/replication.md#resume-replication.',
  ];
}
