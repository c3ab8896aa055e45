/** Sends the outbox's events to webhooks, one request per event. Source: protocol#outbox. */
import { LRUCache } from 'lru-cache';
import { elapsedMs } from '../../common/domain/instant.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Log } from '../../common/ports/log.ts';
import { declareLabels, type Counter, type Meter } from '../../common/ports/meter.ts';
import { findNotificationRule, getWebhookName } from '../../model/buckets/notification-rules.ts';
import { DeliveryEvidence, ItemError } from '../../model/jobs/item-error.ts';
import { DELIVERY_TIMEOUT_MS, type Delivery } from '../../model/jobs/outbox.ts';
import type { OutboxEvent } from '../../model/records/records.ts';
import type { Seq } from '../../model/records/seq.ts';
import { buildEventRecord, type EventRecordDeps } from './event-record.ts';
import { REQUEST_TIMEOUT_MS, WebhookError, type WebhookClient } from './webhook-client.ts';
import type { Webhooks } from './webhooks.ts';

export interface WebhookConsumerDeps extends EventRecordDeps {
  readonly webhooks: Pick<Webhooks, 'find'>;
  readonly client: Pick<WebhookClient, 'post'>;
  readonly scope: TaskScope;
  readonly meter: Meter;
  readonly log: Log;
}

/** No request starts later than this, so that a delivery ends before the outbox starts another for the same key. */
const TIME_SLICE_MS = DELIVERY_TIMEOUT_MS - 2 * REQUEST_TIMEOUT_MS;
const MAX_PROGRESS_BYTES = 4 * 2 ** 20;
const WARNING_INTERVAL_MS = 60_000;
const MAX_WARNED_WEBHOOKS = 256;
/** These usually describe the receiver, so they count against one event only if it accepts others. */
const OUTAGE_STATUSES = [401, 408, 429, 502, 503, 504];

export class WebhookConsumer {
  readonly #deps: WebhookConsumerDeps;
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
  /** Monotonic milliseconds, by webhook. */
  readonly #warnedAt = new LRUCache<string, number>({ max: MAX_WARNED_WEBHOOKS });

  constructor(deps: WebhookConsumerDeps) {
    this.#deps = deps;
    this.#requests = deps.meter.counter({
      name: 'dht_jobs_notifications_total',
      help: 'Attempts to send a bucket event to a webhook. A failed attempt is retried.',
      ...declareLabels({ result: ['delivered', 'failed'] }),
    });
  }

  /** @see OutboxConsumer */
  async deliver(delivery: Delivery, subscription: string): Promise<void> {
    const { scope } = this.#deps;
    const { bucket, key, events } = delivery;
    const startedAt = scope.clock.monotonicNow();
    const progressKey = JSON.stringify([subscription, bucket.name, key]);
    const earlier = this.#accepted.get(progressKey);
    const accepted = new Set(events.map(({ seq }) => seq).filter((seq) => earlier?.has(seq)));
    try {
      for (const event of events.filter(({ seq }) => !accepted.has(seq))) {
        if (scope.isStopped || elapsedMs(startedAt, scope.clock.monotonicNow()) >= TIME_SLICE_MS)
          throw new Error('The delivery ran out of time and will be continued.');
        await this.#send(getWebhookName(subscription) ?? '', delivery, event);
        accepted.add(event.seq);
      }
    } catch (error) {
      if (accepted.size > 0) this.#accepted.set(progressKey, accepted);
      throw error;
    }
    this.#accepted.delete(progressKey);
  }

  async #send(name: string, { bucket, key }: Delivery, event: OutboxEvent): Promise<void> {
    const { webhooks, client } = this.#deps;
    const item = `${bucket.name}/${key}`;
    try {
      const webhook = await webhooks.find(name);
      // The webhook may be declared on other nodes only, so its absence is no reason to discard the event.
      if (webhook === null) throw new WebhookError('the webhook is not registered');
      const configurationId = findNotificationRule(bucket, name, key, event.type)?.id ?? '';
      const record = await buildEventRecord(this.#deps, { bucket, key, configurationId, encodesKey: true }, event);
      await client.post(webhook, { EventName: `s3:${event.type}`, Key: item, Records: [record] });
      this.#requests.add(1, { result: 'delivered' });
      this.#evidence.recordSuccess(name, item);
    } catch (error) {
      this.#recordFailure(name, bucket.name, error);
      if (!(error instanceof WebhookError)) throw error;
      const isRejected =
        this.#evidence.recordFailure(name, item) || (error.status !== null && !OUTAGE_STATUSES.includes(error.status));
      throw isRejected ? new ItemError(`Webhook ${name}: ${error.message}`) : error;
    }
  }

  #recordFailure(webhook: string, bucket: string, error: unknown): void {
    this.#requests.add(1, { result: 'failed' });
    const now = this.#deps.scope.clock.monotonicNow();
    if (now - (this.#warnedAt.get(webhook) ?? -Infinity) < WARNING_INTERVAL_MS) return;
    this.#warnedAt.set(webhook, now);
    const detail = error instanceof Error ? error.message : String(error);
    this.#deps.log.warn('Webhook delivery failed; it will be retried', { webhook, bucket, detail });
  }
}
