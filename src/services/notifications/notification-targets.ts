/** The webhooks that administrators have registered, and the webhooks and brokers in this node's settings. */
import type { BrokerDefinition } from '../../common/domain/targets/broker.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { describeTargetId, toTargetId } from '../../common/domain/targets/notification-target.ts';
import type { WebhookDefinition } from '../../common/domain/targets/webhook.ts';
import type { IsClientWaiting } from '../../common/domain/registers/object-operation.ts';
import { Collection, type CollectionDeps, type DeleteOptions } from '../../documents/collection.ts';
import { COLLECTIONS } from '../../documents/collections.ts';
import type { DocumentList } from '../../documents/documents.ts';

export type NotificationTarget = WebhookDefinition | BrokerDefinition;

export interface NotificationTargetsDeps extends CollectionDeps {
  /** From the node's settings. They are not stored, and take precedence over stored webhooks. */
  readonly declaredTargets: readonly NotificationTarget[];
}

export interface NotificationTargetSummary {
  /** The target's ID. */
  readonly name: string;
  readonly endpoint: string;
  readonly hasAuthToken: boolean;
  readonly hasCa: boolean;
  readonly source: 'api' | 'settings';
}

/**
 * Looks targets up by ID. Changes take effect on every node within five seconds. Every method throws DhtError without a
 * quorum.
 */
export class NotificationTargets {
  readonly #stored: Collection<WebhookDefinition>;
  readonly #declared: ReadonlyMap<string, NotificationTarget>;

  constructor(deps: NotificationTargetsDeps) {
    this.#stored = new Collection(COLLECTIONS.webhooks, deps);
    this.#declared = new Map(deps.declaredTargets.map((target) => [toTargetId(target), target]));
  }

  get declaredIds(): string[] {
    return [...this.#declared.keys()];
  }

  async list(): Promise<DocumentList<NotificationTargetSummary>> {
    const { items: all, lost } = await this.#stored.list({ skipsLost: true });
    const stored = all.filter(({ name }) => !this.#declared.has(name));
    const items = [
      ...this.#declared.values().map((target) => summarize(target, 'settings')),
      ...stored.map((webhook) => summarize(webhook, 'api')),
    ].sort((a, b) => (a.name < b.name ? -1 : 1));
    return { items, ...(lost && { lost }) };
  }

  /** Returns the names of the buckets whose rules refer to each target. */
  listBuckets(isClientWaiting?: IsClientWaiting): Promise<ReadonlyMap<string, readonly string[]>> {
    return this.#stored.listReferences(isClientWaiting);
  }

  /** Bypasses the cache. */
  async exists(name: string): Promise<boolean> {
    return this.#declared.has(name) || (await this.#stored.reload(name)) !== null;
  }

  /** Returns the target with its secrets in plaintext, or null. */
  async find(name: string): Promise<NotificationTarget | null> {
    const stored = this.#declared.has(name) ? null : await this.#stored.getCached(name);
    return stored === null ? (this.#declared.get(name) ?? null) : await this.#stored.decrypt(stored);
  }

  /** Like `find`, but bypasses the cache. @throws DhtError DHT_ERR_NOT_FOUND */
  async require(name: string): Promise<NotificationTarget> {
    const broker = this.declaredIds.find((id) => id.startsWith(`${name}:`));
    if (broker !== undefined && !(await this.exists(name)))
      throw new DhtError('DHT_ERR_NOT_FOUND', `There is no webhook ${name}. Did you mean the broker ${broker}?`);
    return this.#declared.get(name) ?? (await this.#stored.decrypt(await this.#stored.require(name)));
  }

  /**
   * Stores a webhook without contacting it, because receivers often start after the store.
   *
   * @throws DhtError DHT_ERR_CONFLICT if it is declared, or if it exists and `mayReplace` is false.
   */
  async add(webhook: WebhookDefinition, mayReplace: boolean): Promise<NotificationTargetSummary> {
    this.#rejectIfDeclared(webhook.name);
    // A replacement would otherwise keep the stored timeout.
    const record = { timeoutSeconds: undefined, ...webhook };
    return summarize(await this.#stored.put(record, mayReplace ? 'any' : 'create'), 'api');
  }

  /** @throws DhtError DHT_ERR_NOT_FOUND, or DHT_ERR_CONFLICT if the webhook is declared or a bucket uses it. */
  async delete(name: string, options?: DeleteOptions): Promise<void> {
    this.#rejectIfDeclared(name);
    await this.#stored.require(name);
    await this.#stored.delete(name, options);
  }

  #rejectIfDeclared(name: string): void {
    if (this.#declared.has(name))
      throw new DhtError(
        'DHT_ERR_CONFLICT',
        `The ${describeTargetId(name)} is declared in the node's settings. Change it there.`,
      );
  }
}

function summarize(target: NotificationTarget, source: NotificationTargetSummary['source']): NotificationTargetSummary {
  const name = toTargetId(target);
  if ('type' in target)
    return { name, endpoint: formatEndpoint(target), hasAuthToken: false, hasCa: Boolean(target.tls?.ca), source };
  return {
    name,
    endpoint: target.endpoint,
    hasAuthToken: target.authToken !== null,
    hasCa: target.ca !== null,
    source,
  };
}

/** Omits credentials. */
function formatEndpoint(broker: BrokerDefinition): string {
  if (broker.type === 'kafka') return `kafka://${broker.brokers.join(',')}/${broker.topic}`;
  if (broker.type === 'nats') return `nats://${broker.servers.join(',')}/${broker.subject}`;
  const { protocol, host } = new URL(broker.url);
  return `${protocol}//${host}?exchange=${broker.exchange}&routingKey=${broker.routingKey}`;
}
