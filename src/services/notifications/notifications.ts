/** Bucket notifications: webhooks, the rules that select them, and listeners. Source: docs/guides/notifications.md. */
import { DhtError } from '../../common/domain/error-catalog.ts';
import { ModelError } from '../../common/domain/model-error.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Log } from '../../common/ports/log.ts';
import { toNotificationSettings, type Bucket } from '../../model/buckets/bucket.ts';
import type { Buckets } from '../../model/buckets/buckets.ts';
import { WEBHOOK_CONSUMER, type NotificationRule } from '../../model/buckets/notification-rules.ts';
import type { Documents } from '../../documents/documents.ts';
import type { Ciphers } from '../../model/encryption/object-cipher.ts';
import type { Jobs } from '../../model/jobs/jobs.ts';
import { Listeners, type ListenersDeps } from './listeners.ts';
import { WebhookClient, WebhookError, type WebhookClientDeps } from './webhook-client.ts';
import { WebhookConsumer } from './webhook-consumer.ts';
import { Webhooks, type WebhooksDeps } from './webhooks.ts';

export interface NotificationsDeps
  extends
    Omit<WebhooksDeps, 'documents'>,
    Omit<ListenersDeps, 'buckets' | 'ciphers' | 'scope'>,
    Omit<WebhookClientDeps, 'scope'> {
  readonly store: {
    readonly scope: TaskScope;
    readonly documents: Documents;
    readonly buckets: Buckets;
    readonly ciphers: Ciphers;
    readonly jobs: Jobs;
  };
  readonly log: Log;
}

/** Every method throws DhtError if the system records have no quorum. */
export class Notifications {
  readonly webhooks: Webhooks;
  readonly listeners: Listeners;
  readonly #buckets: Buckets;
  readonly #client: WebhookClient;

  constructor(deps: NotificationsDeps) {
    const { documents, buckets, ciphers, jobs, scope } = deps.store;
    const base = { ...deps, documents, buckets, ciphers, scope };
    this.webhooks = new Webhooks(base);
    this.listeners = new Listeners(base);
    this.#buckets = buckets;
    this.#client = new WebhookClient(base);
    const consumer = new WebhookConsumer({ ...base, webhooks: this.webhooks, client: this.#client });
    jobs.registerConsumer(WEBHOOK_CONSUMER, (delivery, subscription) => consumer.deliver(delivery, subscription));
  }

  /**
   * Replaces a bucket's rules, and returns once they apply to new writes on every node.
   *
   * @throws ModelError InvalidArgument if a rule adds a webhook that does not exist, or NoSuchBucket.
   */
  async configure(bucket: Bucket, rules: readonly NotificationRule[]): Promise<void> {
    // Editing other rules must not require dropping the queued events of a webhook that is temporarily missing.
    const known = new Set(bucket.notifications?.map(({ webhook }) => webhook));
    for (const { webhook, arn } of rules) {
      if (!known.has(webhook) && !(await this.webhooks.exists(webhook)))
        throw new ModelError(
          'InvalidArgument',
          `Unable to validate the following destination configurations: webhook ${webhook} is not registered. ` +
            'See "dht webhook add".',
          { ArgumentName: 'Queue', ArgumentValue: arn },
        );
      known.add(webhook);
    }
    await this.#buckets.updateOnAllNodes(bucket, (current) => toNotificationSettings(current, rules));
  }

  /**
   * Sends an event without records from this node, and returns the response's status.
   *
   * @throws DhtError DHT_ERR_NOT_FOUND, or DHT_ERR_CONFLICT if the receiver does not accept it.
   */
  async testWebhook(name: string): Promise<number> {
    const webhook = await this.webhooks.require(name);
    const event = { EventName: 's3:TestEvent', Key: '', Records: [] };
    return await this.#client.post(webhook, event).catch((error: unknown) => {
      if (!(error instanceof WebhookError)) throw error;
      throw new DhtError('DHT_ERR_CONFLICT', `Webhook ${name} failed the test: ${error.message}.`);
    });
  }
}
