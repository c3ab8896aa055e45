/** Bucket notifications: targets, the rules that select them, and listeners. Source: docs/guides/notifications.md. */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { ModelError } from '../../common/domain/errors/model-error.ts';
import { describeTargetId, getTargetType } from '../../common/domain/targets/notification-target.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import { toNotificationSettings, type Bucket } from '../../model/buckets/bucket.ts';
import type { Buckets } from '../../model/buckets/buckets.ts';
import { WEBHOOK_CONSUMER, type NotificationRule } from '../../model/buckets/notification-rules.ts';
import type { Documents } from '../../documents/documents.ts';
import type { Ciphers } from '../../model/encryption/object-cipher.ts';
import type { Jobs } from '../../model/jobs/jobs.ts';
import type { DeliveryLeasesDeps } from './delivery-leases.ts';
import { Listeners, type ListenersDeps } from './listeners.ts';
import { NotificationClient, DeliveryError, type NotificationClientDeps } from './notification-client.ts';
import { NotificationConsumer } from './notification-consumer.ts';
import { NotificationTargets, type NotificationTargetsDeps } from './notification-targets.ts';

export interface NotificationsDeps
  extends
    Omit<NotificationTargetsDeps, 'documents'>,
    Omit<ListenersDeps, 'buckets' | 'ciphers' | 'scope'>,
    Pick<DeliveryLeasesDeps, 'getClusterNodeId'>,
    Omit<NotificationClientDeps, 'scope'> {
  readonly store: {
    readonly scope: TaskScope;
    readonly documents: Documents;
    readonly buckets: Buckets;
    readonly ciphers: Ciphers;
    readonly jobs: Jobs;
  };
  readonly log: Log;
}

/** An administrator's client does not wait as long as a delivery does. */
const MAX_TEST_SECONDS = 40;

/** Every method throws DhtError if the system records have no quorum. */
export class Notifications {
  readonly targets: NotificationTargets;
  readonly listeners: Listeners;
  readonly #buckets: Buckets;
  readonly #client: NotificationClient;
  readonly #consumer: NotificationConsumer;
  readonly #clock: Clock;

  constructor(deps: NotificationsDeps) {
    const { documents, buckets, ciphers, jobs, scope } = deps.store;
    const base = { ...deps, documents, buckets, ciphers, scope };
    this.targets = new NotificationTargets(base);
    this.listeners = new Listeners(base);
    this.#buckets = buckets;
    this.#client = new NotificationClient(base);
    const consumer = new NotificationConsumer({ ...base, targets: this.targets, client: this.#client });
    this.#consumer = consumer;
    this.#clock = scope.clock;
    jobs.registerConsumer(
      WEBHOOK_CONSUMER,
      (delivery, subscription) => consumer.deliver(delivery, subscription),
      (subscription) => consumer.findPacer(subscription),
    );
  }

  /**
   * Replaces a bucket's rules, and returns once they apply to new writes on every node.
   *
   * @throws ModelError InvalidArgument if a rule adds a target that does not exist, or NoSuchBucket.
   */
  async configure(bucket: Bucket, rules: readonly NotificationRule[]): Promise<void> {
    // Editing other rules must not require dropping the queued events of a target that is temporarily missing.
    const known = new Set(bucket.notifications?.map(({ webhook }) => webhook));
    for (const { webhook, arn } of rules) {
      if (!known.has(webhook) && !(await this.targets.exists(webhook)))
        throw new ModelError(
          'InvalidArgument',
          `Unable to validate the following destination configurations: ${describeTargetId(webhook)} is not ` +
            (getTargetType(webhook) === 'webhook' ? 'registered. See "dht webhook add".' : 'in DHT_BROKERS.'),
          { ArgumentName: 'Queue', ArgumentValue: arn },
        );
      known.add(webhook);
    }
    await this.#buckets.updateOnAllNodes(bucket, (current) => toNotificationSettings(current, rules));
  }

  /** @see NotificationConsumer.getLastError */
  getLastError(id: string): string | null {
    return this.#consumer.getLastError(id);
  }

  /**
   * Sends an event without records from this node, and returns a webhook's status or null.
   *
   * @throws DhtError DHT_ERR_NOT_FOUND, or DHT_ERR_CONFLICT if the target does not accept it.
   */
  async testTarget(id: string): Promise<number | null> {
    const target = await this.targets.require(id);
    const event = { EventName: 's3:TestEvent', Key: '', Records: [] };
    return await this.#client
      .send(target, event, String(this.#clock.wallNow()), { maxSeconds: MAX_TEST_SECONDS })
      .catch((error: unknown) => {
        if (!(error instanceof DeliveryError)) throw error;
        const kind = 'type' in target ? 'Broker' : 'Webhook';
        throw new DhtError('DHT_ERR_CONFLICT', `${kind} ${id} failed the test: ${error.message}.`);
      });
  }
}
