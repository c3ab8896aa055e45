/** Sends the outbox's events to webhooks and brokers, one at a time for each key. Source: protocol#outbox. */
import { LRUCache } from 'lru-cache';
import { getErrorMessage } from '../../common/domain/errors/caught-errors.ts';
import { elapsedMs } from '../../common/domain/instant.ts';
import {
  describeTargetId,
  getTargetType,
  NOTIFICATION_TARGET_TYPES,
} from '../../common/domain/targets/notification-target.ts';
import { PUBLISH_TIMEOUT_MS } from '../../common/ports/broker-publisher.ts';
import type { Log } from '../../common/ports/log.ts';
import { declareLabels, type Counter, type Meter } from '../../common/ports/meter.ts';
import { findNotificationRule, getTargetId } from '../../model/buckets/notification-rules.ts';
import { DeliveryEvidence, ItemError } from '../../model/jobs/item-error.ts';
import { DELIVERY_TIMEOUT_MS, type Delivery } from '../../model/jobs/outbox.ts';
import type { OutboxEvent } from '../../model/records/records.ts';
import type { Seq } from '../../model/records/seq.ts';
import type { DeliveryLeasesDeps } from './delivery-leases.ts';
import { buildEventRecord, type EventRecordDeps } from './event-record.ts';
import { DeliveryError, type NotificationClient, type SendOptions } from './notification-client.ts';
import type { NotificationTargets } from './notification-targets.ts';
import { WEBHOOK_TIME_SLICE_MS, WebhookPacer } from './webhook-pacer.ts';

export interface NotificationConsumerDeps extends EventRecordDeps, DeliveryLeasesDeps {
  readonly targets: Pick<NotificationTargets, 'find'>;
  readonly client: Pick<NotificationClient, 'send'>;
  readonly meter: Meter;
  readonly log: Log;
}

/** No request starts later than this, so that a delivery ends before the outbox starts another for the same key. */
const BROKER_TIME_SLICE_MS = DELIVERY_TIMEOUT_MS - 2 * PUBLISH_TIMEOUT_MS;
/** More than a cluster has webhooks. */
const MAX_PACERS = 2048;
const MAX_PROGRESS_BYTES = 4 * 2 ** 20;
const WARNING_INTERVAL_MS = 60_000;
const MAX_FAILING_TARGETS = 256;
/** Longer than the pause between retries. An older error belongs to an event that this node no longer sends. */
const ERROR_LIFETIME_MS = 120_000;

export class NotificationConsumer {
  readonly #deps: NotificationConsumerDeps;
  readonly #requests: Counter;
  readonly #evidence = new DeliveryEvidence();
  /**
   * The accepted events of unfinished deliveries. The outbox repeats a failed batch from its start, so a long one would
   * otherwise never get past a slow or flaky receiver.
   */
  readonly #accepted = new LRUCache<string, ReadonlySet<Seq>>({
    maxSize: MAX_PROGRESS_BYTES,
    sizeCalculation: (seqs, key) => 128 + 2 * key.length + 64 * seqs.size,
  });
  /** Monotonic milliseconds, by target. */
  readonly #warnedAt = new LRUCache<string, number>({ max: MAX_FAILING_TARGETS });
  readonly #lastErrors = new LRUCache<string, { detail: string; at: number }>({ max: MAX_FAILING_TARGETS });
  readonly #pacers = new LRUCache<string, WebhookPacer>({
    max: MAX_PACERS,
    memoMethod: (id) => new WebhookPacer(this.#deps, id),
  });

  constructor(deps: NotificationConsumerDeps) {
    this.#deps = deps;
    this.#requests = deps.meter.counter({
      name: 'dht_jobs_notifications_total',
      help: 'Attempts to send a bucket event to a webhook or broker. A failed attempt is retried.',
      ...declareLabels({ result: ['delivered', 'failed'], type: NOTIFICATION_TARGET_TYPES }),
    });
  }

  /** Returns null for a broker, which queues messages itself. */
  findPacer(subscription: string): WebhookPacer | null {
    const id = getTargetId(subscription) ?? '';
    return getTargetType(id) === 'webhook' ? this.#pacers.memo(id) : null;
  }

  /** @see OutboxConsumer */
  async deliver(delivery: Delivery, subscription: string): Promise<void> {
    const { scope } = this.#deps;
    const { bucket, key, events } = delivery;
    const startedAt = scope.clock.monotonicNow();
    const pacer = this.findPacer(subscription);
    const timeSliceMs = pacer === null ? BROKER_TIME_SLICE_MS : WEBHOOK_TIME_SLICE_MS;
    const progressKey = JSON.stringify([subscription, bucket.name, key]);
    const earlier = this.#accepted.get(progressKey);
    const accepted = new Set(events.map(({ seq }) => seq).filter((seq) => earlier?.has(seq)));
    try {
      for (const event of events.filter(({ seq }) => !accepted.has(seq))) {
        if (scope.isStopped || elapsedMs(startedAt, scope.clock.monotonicNow()) >= timeSliceMs)
          throw new Error('The delivery ran out of time and will be continued.');
        await this.#send(getTargetId(subscription) ?? '', delivery, event, pacer);
        accepted.add(event.seq);
      }
    } catch (error) {
      if (accepted.size > 0) this.#accepted.set(progressKey, accepted);
      throw error;
    }
    this.#accepted.delete(progressKey);
  }

  /** Returns why this node's latest attempt to send to a target failed, or null if it succeeded or is not recent. */
  getLastError(target: string): string | null {
    const error = this.#lastErrors.get(target);
    return error && this.#deps.scope.clock.monotonicNow() - error.at < ERROR_LIFETIME_MS ? error.detail : null;
  }

  async #send(id: string, { bucket, key }: Delivery, event: OutboxEvent, pacer: WebhookPacer | null): Promise<void> {
    const { targets, client } = this.#deps;
    const item = `${bucket.name}/${key}`;
    try {
      const target = await targets.find(id);
      // The target may be declared on other nodes only, so its absence is no reason to discard the event.
      if (target === null) throw new DeliveryError('the target is not defined on this node');
      const configurationId = findNotificationRule(bucket, id, key, event.type)?.id ?? '';
      const record = await buildEventRecord(this.#deps, { bucket, key, configurationId, encodesKey: true }, event);
      const message = { EventName: `s3:${event.type}`, Key: item, Records: [record] };
      const send = (options?: SendOptions): Promise<unknown> => client.send(target, message, event.seq, options);
      await (pacer?.measure(item, send) ?? send());
      this.#requests.add(1, { result: 'delivered', type: getTargetType(id) });
      this.#evidence.recordSuccess(id, item);
      this.#lastErrors.delete(id);
    } catch (error) {
      this.#recordFailure(id, bucket.name, error);
      if (!(error instanceof DeliveryError)) throw error;
      // A broker names its rejections. Its other errors single out a key only while others pass, as when one of
      // Kafka's partitions is offline.
      const countsFrom = getTargetType(id) === 'webhook' ? 'first' : 'latest';
      const isRejected = this.#evidence.recordFailure(id, item, countsFrom) || error.isRejection;
      throw isRejected ? new ItemError(`Not accepted by ${describeTargetId(id)}: ${error.message}`) : error;
    }
  }

  #recordFailure(target: string, bucket: string, error: unknown): void {
    this.#requests.add(1, { result: 'failed', type: getTargetType(target) });
    const now = this.#deps.scope.clock.monotonicNow();
    const detail = getErrorMessage(error);
    this.#lastErrors.set(target, { detail, at: now });
    if (now - (this.#warnedAt.get(target) ?? -Infinity) < WARNING_INTERVAL_MS) return;
    this.#warnedAt.set(target, now);
    this.#deps.log.warn('Event delivery failed; it will be retried', { target, bucket, detail });
  }
}
