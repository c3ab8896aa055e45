/**
 * The tasks behind each kind of register that has its `work` bit set. Keys and uploads are swept separately, so that an
 * outbox backlog of any size does not delay garbage collection.
 */
import { getPrefixUpperBound } from '../../common/domain/registers/name-order.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { ActionPacer } from '../../common/pacing/action-pacer.ts';
import type { LocalReplica } from '../../common/ports/local-replica.ts';
import { getBucketName } from '../buckets/bucket.ts';
import type { Buckets } from '../buckets/buckets.ts';
import { decodeHead, decodeRow } from '../records/record-codec.ts';
import { getEventTimeMs, hasUndeliveredChanges, type EventSegment, type Head } from '../records/records.ts';
import { getTablePrefix, parseRowName, type Table } from '../records/row-names.ts';
import type { Seq } from '../records/seq.ts';
import { KeyRegisters } from '../transaction/key-registers.ts';
import type { Transactions } from '../transaction/transaction.ts';
import { GARBAGE_RETENTION_MS } from '../uploads/download-leases.ts';
import { DELETE_CONCURRENCY, type UploadCollector } from '../uploads/upload-collector.ts';
import { findRowUpload, UPLOAD_TABLES } from '../uploads/upload-records.ts';
import type { JobMetrics } from './job-metrics.ts';
import type { OutboxBacklog } from './outbox-backlog.ts';
import { listSubscriptions, type Outbox } from './outbox.ts';
import type { Task, Work, WorkSource } from './work-sweeper.ts';

export interface KeyWorkDeps {
  readonly registers: Registers;
  readonly localReplica: LocalReplica;
  readonly buckets: Buckets;
  readonly transactions: Transactions;
  readonly outbox: Outbox;
  readonly backlog: OutboxBacklog;
}

/** A writer that is still running applies its own changes, and fills its empty head, well within this time. */
const WRITER_DELAY_MS = 5_000;
/** Sorts after all rows and system records, and before all heads. */
const AFTER_RESERVED_NAMES = '\0\x02';
const NO_WORK: Work = { tasks: [], events: 0 };

/** Heads and event segments. */
export function createKeyWork(deps: KeyWorkDeps): WorkSource {
  return {
    concurrency: { recovery: 16, outbox: 64 },
    ranges: [getTableRange('events'), [AFTER_RESERVED_NAMES, null]],
    untrackedDelayMs: 0,
    describe: (name) => describeKeyWork(deps, name),
    onEvents: (events) => deps.backlog.publish(events),
  };
}

/** Uploads, parts and manifests. */
export function createUploadWork(collector: UploadCollector, pacer: ActionPacer, metrics: JobMetrics): WorkSource {
  const describe = (name: string): Promise<Work> => {
    const upload = findRowUpload(name);
    const operations = upload?.table === 'upload' ? DELETE_CONCURRENCY : 1;
    const run = async (): Promise<number | null> => {
      const { dueInMs, freedBytes } = await pacer.run(() => collector.collect(name), operations);
      metrics.recordFreed(freedBytes);
      return dueInMs;
    };
    const bucket = getBucketName(upload?.name ?? '');
    return Promise.resolve({ tasks: [{ job: 'gc', bucket, id: name, delayMs: WRITER_DELAY_MS, run }], events: 0 });
  };
  const ranges = UPLOAD_TABLES.map(getTableRange).sort(([a], [b]) => (a < b ? -1 : 1));
  // Without a record of when garbage is due, every sweep would ask a quorum again.
  return { concurrency: { gc: 256 }, ranges, untrackedDelayMs: GARBAGE_RETENTION_MS, describe };
}

async function describeKeyWork(deps: KeyWorkDeps, name: string): Promise<Work> {
  const record = await deps.localReplica.load(name);
  if (record?.hasWork !== true) return NO_WORK;
  const row = parseRowName(name);
  if (row !== null) {
    const { events } = decodeRow<EventSegment>(record);
    const tasks = createDeliveries(deps.outbox, row.partitionKey, { events, dirty: {} }, row.id);
    return { tasks, events: events.length };
  }
  const head = decodeHead(record);
  const tasks = createDeliveries(deps.outbox, name, head, null);
  if (needsRecovery(head)) tasks.push(createRecovery(deps, name));
  return { tasks, events: head.events.length };
}

function createDeliveries(
  outbox: Outbox,
  name: string,
  changes: Pick<Head, 'events' | 'dirty'>,
  segmentId: Seq | null,
): Task[] {
  return listSubscriptions(changes).map((subscription) => {
    const sinceMs = Math.min(
      ...changes.events.filter((it) => it.subscriptions.includes(subscription)).map(getEventTimeMs),
    );
    const run: Task['run'] = async (isTakeover, releaseSlot) => {
      // The slots protect the receiver. Holding one through an fsync would keep deliveries far below the write rate.
      await outbox.deliver(name, subscription, { segmentId, isTakeover, sinceMs, onSent: releaseSlot });
      return null;
    };
    return { job: 'outbox', bucket: getBucketName(name), subscription, id: name, delayMs: 0, sinceMs, run };
  });
}

function createRecovery(deps: KeyWorkDeps, name: string): Task {
  const run = (): Promise<null> => recoverHead(deps, name).then(() => null);
  return { job: 'recovery', bucket: getBucketName(name), id: name, delayMs: WRITER_DELAY_MS, run };
}

/** Whether the head has row changes to apply, or is an empty one that should become a tombstone. */
function needsRecovery(head: Head): boolean {
  return head.pending.length > 0 || (head.current === null && !hasUndeliveredChanges(head));
}

/** Finishes what the key's last writer left undone. */
async function recoverHead({ registers, buckets, transactions }: KeyWorkDeps, name: string): Promise<void> {
  const key = new KeyRegisters(registers, name, true);
  const { head, found } = await key.readHead();
  if (found === null || !needsRecovery(head)) return;
  await key.settle(head.pending, found.record.version);
  if (head.current === null) return;
  if ((await buckets.find(getBucketName(name)))?.id !== head.bucket.id) await transactions.purge(name);
}

function getTableRange(table: Table): readonly [string, string | null] {
  return [getTablePrefix(table), getPrefixUpperBound(getTablePrefix(table))];
}
