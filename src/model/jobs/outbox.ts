/**
 * Delivers the changes that transactions record in a key's head, and spill to its event segments, to the subscriptions
 * of its bucket. Each subscription is served on its own, and is removed from an event only after it has received it.
 * Source: protocol#outbox.
 */
import { LRUCache } from 'lru-cache';
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs } from '../../common/domain/instant.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import {
  KEEP,
  type RegisterChange,
  type Registers,
  type RegisterState,
} from '../../common/domain/registers/register-update.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import { splitName, type Bucket } from '../buckets/bucket.ts';
import type { Buckets } from '../buckets/buckets.ts';
import { decodeHead, decodeRow, encodeHead, encodeRow } from '../records/record-codec.ts';
import {
  EMPTY_HEAD,
  isBuiltIn,
  isInBucket,
  type EventSegment,
  type Head,
  type OutboxEvent,
} from '../records/records.ts';
import { formatRowName, getTablePrefix, parseRowName } from '../records/row-names.ts';
import { scanRecords } from '../records/scan.ts';
import { toSeq, type Seq } from '../records/seq.ts';
import { getLiveRecord, KeyRegisters, type HeadSnapshot } from '../transaction/key-registers.ts';
import { isItemFailure } from './item-error.ts';

export interface Delivery {
  readonly bucket: Bucket;
  readonly key: string;
  /** Oldest first. Empty for a `latest-state` subscription, whose consumer must read the key after this call starts. */
  readonly events: readonly OutboxEvent[];
}

/**
 * Resolves once the changes are durable at their destination. After a rejection or a timeout, they are delivered
 * again. An event is first delivered after all earlier events of its key, but can be repeated at any later time, even
 * concurrently through another node. Its `seq` identifies it. An ItemError delays only this key, and any other error
 * can also delay the retries of the bucket's other keys.
 */
export type OutboxConsumer = (delivery: Delivery, subscription: string) => Promise<void>;

/** Reads, sends and trims a key's changes. @param onSent - See `DeliveryOptions`. */
export type PacedDelivery = (onSent?: () => void) => Promise<void>;

/** Decides when the deliveries of one subscription run. They read the key only then, so no wait makes them stale. */
export interface DeliveryPacer {
  /** Replaces DELIVERY_TIMEOUT_MS. */
  readonly timeoutMs: number;
  /** Resolves to false, without calling `deliver`, if another delivery of the key is in progress on any node. */
  run(name: string, options: DeliveryOptions, deliver: PacedDelivery): Promise<boolean>;
}

export type FindPacer = (subscription: string) => DeliveryPacer | null;

export interface OutboxDeps {
  readonly registers: Registers;
  readonly buckets: Pick<Buckets, 'find' | 'findUncached' | 'confirmExists' | 'getIdState'>;
  readonly scope: TaskScope;
}

export interface DeliveryOptions {
  /** A segment that is known to have events for the subscription, or null. */
  readonly segmentId: Seq | null;
  /** This node is not the key's owner, and delivers only one batch. */
  readonly isTakeover: boolean;
  /** The time of the oldest waiting event, in Unix milliseconds, or 0 if it is unknown. */
  readonly sinceMs: number;
  /** Called once the consumer has received the key's last batch, before that is removed from the outbox. */
  readonly onSent?: (() => void) | undefined;
}

interface Segment extends EventSegment {
  readonly id: Seq;
}

/** Consecutive events of one key. */
interface Batch {
  readonly segments: readonly Segment[];
  /** Null if more segments may follow. */
  readonly snapshot: HeadSnapshot | null;
}

/** What this node remembers about one key and subscription. Losing it costs only reads and repeated deliveries. */
interface Progress {
  /** The subscription is done with this segment and all before it, which may be waiting for another subscription. */
  readonly segmentId: Seq | null;
  /** The last events delivered from the head. A concurrent commit may have moved them to a segment. */
  readonly delivered: readonly Seq[];
}

const SEGMENTS_PER_BATCH = 16;
export const DELIVERY_TIMEOUT_MS = 30_000;
const FLUSH_TIMEOUT_MS = 10_000;
const FLUSH_POLL_MS = 50;
const FLUSH_PAGE_SIZE = 100;
const MAX_PROGRESS_BYTES = 8 * 2 ** 20;

export class Outbox {
  readonly #deps: OutboxDeps;
  readonly #consumers = new Map<
    string,
    { readonly consumer: OutboxConsumer; readonly findPacer?: FindPacer | undefined }
  >();
  readonly #progress = new LRUCache<string, Progress>({
    maxSize: MAX_PROGRESS_BYTES,
    sizeCalculation: ({ delivered }, key) => 128 + 2 * key.length + 64 * delivered.length,
  });

  constructor(deps: OutboxDeps) {
    this.#deps = deps;
  }

  /** The consumer also serves the subscriptions named "SUBSCRIPTION/...". */
  register(subscription: string, consumer: OutboxConsumer, findPacer?: FindPacer): void {
    this.#consumers.set(subscription, { consumer, findPacer });
  }

  /**
   * Delivers a key's waiting changes to one subscription. Returns false if its pacer leaves them to another delivery.
   *
   * @throws DhtError, or the consumer's error. Whatever has not been delivered then stays in the outbox.
   */
  async deliver(name: string, subscription: string, options: DeliveryOptions): Promise<boolean> {
    const deliver: PacedDelivery = (onSent) =>
      this.#deliverBatches(name, subscription, {
        ...options,
        onSent: () => {
          options.onSent?.();
          onSent?.();
        },
      });
    const { pacer } = this.#findConsumer(subscription);
    return await (pacer?.run(name, options, deliver) ?? deliver().then(() => true));
  }

  #findConsumer(subscription: string): { consumer: OutboxConsumer | undefined; pacer: DeliveryPacer | null } {
    const { consumer, findPacer } = this.#consumers.get(subscription.split('/', 1)[0] ?? '') ?? {};
    return { consumer, pacer: findPacer?.(subscription) ?? null };
  }

  async #deliverBatches(name: string, subscription: string, options: DeliveryOptions): Promise<void> {
    const { segmentId, isTakeover, onSent } = options;
    const maxBatches = isTakeover ? 1 : Infinity;
    const key = new KeyRegisters(this.#deps.registers, name, true);
    const progressKey = JSON.stringify([name, subscription]);
    let progress = this.#progress.get(progressKey) ?? { segmentId: null, delivered: [] };
    // A paused writer can add a segment at any time, but only with copies of events that are also elsewhere.
    let from = progress.segmentId === null ? null : { id: progress.segmentId, isInclusive: false };
    if (from !== null && segmentId !== null && segmentId <= from.id) from = { id: segmentId, isInclusive: true };
    for (let count = 0; count < maxBatches && !this.#deps.scope.isStopped; count++) {
      const batch = await this.#readBatch(key, from);
      const events = selectEvents(batch, subscription);
      const unsent = events.filter(({ seq }) => !progress.delivered.includes(seq));
      await this.#sendBatch(name, subscription, unsent, batch.snapshot?.head ?? null);
      const inHead = batch.snapshot?.head.events.filter((event) => event.subscriptions.includes(subscription)) ?? [];
      if (inHead.length > 0) progress = { ...progress, delivered: inHead.map(({ seq }) => seq) };
      this.#progress.set(progressKey, progress);
      if (batch.snapshot !== null) onSent?.();
      await trimBatch(key, subscription, batch, new Set(events.map(({ seq }) => seq)));
      const lastId = batch.segments.at(-1)?.id ?? '';
      if (lastId > (progress.segmentId ?? '')) progress = { ...progress, segmentId: lastId };
      this.#progress.set(progressKey, progress);
      if (batch.snapshot !== null) return;
      if (lastId !== '') from = { id: lastId, isInclusive: false };
    }
  }

  /**
   * Sets a key's flag for a `latest-state` subscription, as a commit would. Returns false, and changes nothing, if the
   * key has no head that was written in this bucket.
   *
   * @throws DhtError
   */
  async markChanged(bucket: Bucket, key: string, subscription: string): Promise<boolean> {
    const change = (state: RegisterState, ballot: Ballot): RegisterChange => {
      const record = getLiveRecord(state);
      const head = record && decodeHead(record);
      if (head?.bucket.id !== bucket.id) return KEEP;
      return encodeHead({ ...head, dirty: { ...head.dirty, [subscription]: toSeq(ballot) } }, 'current');
    };
    const name = `${bucket.name}/${key}`;
    const outcome = await this.#deps.registers.update({ name, change, opId: null, isIdempotent: true });
    if (outcome.kind === 'written' || outcome.kind === 'kept') return outcome.kind === 'written';
    throw new DhtError(outcome.code, outcome.detail);
  }

  /** Tries for a few seconds to deliver the changes of a bucket that has no objects. Never rejects. */
  async flush(bucket: Bucket): Promise<void> {
    const { scope } = this.#deps;
    const startedAt = scope.clock.monotonicNow();
    const failed = new Set<string>();
    const isOver = (): boolean =>
      scope.isStopped || elapsedMs(startedAt, scope.clock.monotonicNow()) >= FLUSH_TIMEOUT_MS;
    const deliverAll = async (): Promise<void> => {
      for await (const { name, subscriptions, segmentId } of this.#listWaiting(bucket)) {
        if (isOver()) return;
        const deliver = async (id: string): Promise<void> => {
          while (!isOver() && !(await this.deliver(name, id, { segmentId, isTakeover: false, sinceMs: 0 })))
            await scope.wait(FLUSH_POLL_MS);
        };
        const deliveries = subscriptions
          .filter((id) => !failed.has(id))
          .map((id) => deliver(id).catch((error: unknown) => isItemFailure(error) || failed.add(id)));
        await Promise.all(deliveries);
      }
    };
    await scope.withTimeout(deliverAll(), FLUSH_TIMEOUT_MS).catch(() => undefined);
  }

  /** Ends at the first object, because the bucket cannot be deleted then. */
  async *#listWaiting({
    name: bucket,
    id,
  }: Bucket): AsyncGenerator<{ name: string; subscriptions: string[]; segmentId: Seq | null }> {
    const { registers } = this.#deps;
    const request = { limit: FLUSH_PAGE_SIZE, includesHidden: true };
    for await (const { name, record } of scanRecords(registers, { ...request, prefix: `${bucket}/` }, 'skip')) {
      const head = decodeHead(record);
      if (head.current !== null && isInBucket(head, id)) return;
      yield { name, subscriptions: listSubscriptions(head), segmentId: null };
    }
    const prefix = `${getTablePrefix('events')}${bucket}/`;
    for await (const { name, record } of scanRecords(registers, { ...request, prefix }, 'skip')) {
      const row = parseRowName(name);
      const subscriptions = listSubscriptions({ ...decodeRow<EventSegment>(record), dirty: {} });
      if (row !== null) yield { name: row.partitionKey, subscriptions, segmentId: row.id };
    }
  }

  /**
   * A listing can miss a segment that is written concurrently and still see the next one. But a segment is written
   * before the head moves on from the version that names it, so the listing is complete up to any version seen before
   * it began.
   */
  async #readBatch(key: KeyRegisters, from: SegmentBound): Promise<Batch> {
    // A lost head does not hold back the segments.
    const snapshot = (await key.readHead().catch(ignoreLost)) ?? { head: EMPTY_HEAD, found: null };
    const listed = await this.#listSegments(key.name, from);
    if (snapshot.found === null) {
      const lastId = listed.at(-1)?.id;
      if (lastId === undefined) return { segments: [], snapshot };
      return { segments: (await this.#listSegments(key.name, from)).filter(({ id }) => id <= lastId), snapshot: null };
    }
    const headSeq = toSeq(snapshot.found.record.version);
    const segments = listed.filter(({ id }) => id <= headSeq);
    return { segments, snapshot: segments.length < SEGMENTS_PER_BATCH ? snapshot : null };
  }

  async #listSegments(name: string, from: SegmentBound): Promise<Segment[]> {
    const prefix = formatRowName(name, { table: 'events', id: '' });
    const bound = from && { name: prefix + from.id, isInclusive: from.isInclusive };
    const segments: Segment[] = [];
    for await (const row of scanRecords(
      this.#deps.registers,
      { prefix, from: bound, limit: SEGMENTS_PER_BATCH },
      'skip',
    )) {
      segments.push({ id: row.name.slice(prefix.length), events: decodeRow<EventSegment>(row.record).events });
      if (segments.length === SEGMENTS_PER_BATCH) break;
    }
    return segments;
  }

  async #sendBatch(name: string, subscription: string, events: OutboxEvent[], head: Head | null): Promise<void> {
    for (const [bucketId, group] of Map.groupBy(events, (event) => event.bucketId))
      await this.#send(name, bucketId, subscription, group);
    // A head of the built-in bucket has inherited its flags from a deleted one.
    if (head !== null && !isBuiltIn(head.bucket) && Object.hasOwn(head.dirty, subscription))
      await this.#send(name, head.bucket.id, subscription, []);
  }

  /** Resolves if the changes were delivered or must be discarded. */
  async #send(name: string, bucketId: Seq, subscription: string, events: readonly OutboxEvent[]): Promise<void> {
    const { bucket: bucketName = '', key = '' } = splitName(name) ?? {};
    const bucket = await this.#findSubscribedBucket(bucketName, bucketId, subscription);
    if (bucket === null) return;
    const { consumer, pacer } = this.#findConsumer(subscription);
    if (consumer === undefined) throw new Error(`Subscription ${subscription} has no consumer.`);
    const delivery = consumer({ bucket, key, events }, subscription).then(() => true);
    if ((await this.#deps.scope.withTimeout(delivery, pacer?.timeoutMs ?? DELIVERY_TIMEOUT_MS)) === null)
      throw new Error(`The consumer of subscription ${subscription} timed out.`);
  }

  /** Returns null only on evidence that the bucket was deleted or that the subscription was removed. */
  async #findSubscribedBucket(name: string, id: Seq, subscription: string): Promise<Bucket | null> {
    const { buckets } = this.#deps;
    // The commit may have lost a race with DeleteBucket, in which case no consumer may see it.
    if (await buckets.confirmExists({ name, id })) {
      const isSubscribed = (bucket: Bucket | null): boolean =>
        bucket?.id === id && bucket.subscriptions.some((candidate) => candidate.id === subscription);
      const cached = await buckets.find(name);
      const bucket = isSubscribed(cached) ? cached : await buckets.findUncached(name);
      if (bucket?.id === id) return isSubscribed(bucket) ? bucket : null;
    }
    const state = await buckets.getIdState(name, id);
    if (state === 'deleted') return null;
    throw state === 'live'
      ? new DhtError('DHT_ERR_OVERLOADED', 'The bucket was modified concurrently.')
      : new DhtError('DHT_ERR_DATA_DAMAGED', 'The events belong to a bucket of which the cluster has no record.');
  }
}

type SegmentBound = { readonly id: Seq; readonly isInclusive: boolean } | null;

/** Returns the IDs of the subscriptions that are waiting for any of these changes. */
export function listSubscriptions({ events, dirty }: Pick<Head, 'events' | 'dirty'>): string[] {
  return [...new Set([...events.flatMap(({ subscriptions }) => subscriptions), ...Object.keys(dirty)])];
}

/** Returns the subscription's events in order. After a spill that was not committed, an event is in several places. */
function selectEvents({ segments, snapshot }: Batch, subscription: string): OutboxEvent[] {
  const all = [...segments.flatMap(({ events }) => events), ...(snapshot?.head.events ?? [])];
  const waiting = all.filter(({ subscriptions }) => subscriptions.includes(subscription));
  return [...new Map(waiting.map((event) => [event.seq, event])).values()].sort((a, b) => (a.seq < b.seq ? -1 : 1));
}

/** Removes the subscription from exactly the changes that the batch contained. */
async function trimBatch(key: KeyRegisters, subscription: string, batch: Batch, seqs: ReadonlySet<Seq>): Promise<void> {
  const trimSegment = (state: RegisterState): RegisterChange => {
    const record = getLiveRecord(state);
    const events = record && trimEvents(decodeRow<EventSegment>(record).events, subscription, seqs);
    if (events === null) return KEEP;
    return events.length === 0 ? { kind: 'delete' } : encodeRow({ events }, { hasWork: true });
  };
  const segments = batch.segments.filter(({ events }) => trimEvents(events, subscription, seqs) !== null);
  await Promise.all(segments.map(({ id }) => key.updateRow({ table: 'events', id }, trimSegment)));
  const { head: delivered, found } = batch.snapshot ?? {};
  if (!delivered || !found || !listSubscriptions(delivered).includes(subscription)) return;
  await key.trimHead(found.record.version, (head) => {
    const events = trimEvents(head.events, subscription, seqs);
    // The consumer may have read the key before a later commit, which has set a higher value.
    const isClean =
      Object.hasOwn(head.dirty, subscription) && head.dirty[subscription] === delivered.dirty[subscription];
    if (events === null && !isClean) return null;
    const dirty = Object.fromEntries(Object.entries(head.dirty).filter(([id]) => !isClean || id !== subscription));
    return { ...head, events: events ?? head.events, dirty };
  });
}

/** Returns null if that changes nothing. */
function trimEvents(
  events: readonly OutboxEvent[],
  subscription: string,
  seqs: ReadonlySet<Seq>,
): OutboxEvent[] | null {
  const isDelivered = (event: OutboxEvent): boolean =>
    seqs.has(event.seq) && event.subscriptions.includes(subscription);
  if (!events.some(isDelivered)) return null;
  return events.flatMap((event) => {
    const subscriptions = event.subscriptions.filter((id) => id !== subscription || !isDelivered(event));
    return subscriptions.length === 0 ? [] : [{ ...event, subscriptions }];
  });
}
