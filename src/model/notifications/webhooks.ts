/** The webhooks that administrators have registered through the API or declared in this node's settings. */
import { DhtError } from '../../common/domain/error-catalog.ts';
import { WEBHOOK_NAME, type WebhookDefinition } from '../../common/domain/webhook.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { DocumentCache } from '../documents/document-cache.ts';
import type { Document, Documents } from '../documents/documents.ts';
import { WEBHOOK_PREFIX } from '../documents/reserved-names.ts';
import type { Keyring } from '../identity/keyring.ts';

export interface WebhooksDeps {
  readonly documents: Documents;
  readonly keyring: Pick<Keyring, 'encrypt' | 'decrypt'>;
  readonly clock: Clock;
  /** From the node's settings. They are not stored, and take precedence over stored webhooks. */
  readonly declaredWebhooks: readonly WebhookDefinition[];
}

export interface WebhookSummary {
  readonly name: string;
  readonly endpoint: string;
  readonly hasAuthToken: boolean;
  readonly hasCa: boolean;
  readonly source: 'api' | 'settings';
}

/** `authToken` is encrypted by the keyring. All property names are part of the stored format. */
type StoredWebhook = WebhookDefinition;

/** Changes take effect on every node within five seconds. Every method throws DhtError without a quorum. */
export class Webhooks {
  readonly #deps: WebhooksDeps;
  readonly #cache: DocumentCache<StoredWebhook>;
  readonly #declared: ReadonlyMap<string, WebhookDefinition>;

  constructor(deps: WebhooksDeps) {
    this.#deps = deps;
    this.#cache = new DocumentCache(deps.documents, deps.clock, parseWebhook);
    this.#declared = new Map(deps.declaredWebhooks.map((webhook) => [webhook.name, webhook]));
  }

  async list(): Promise<WebhookSummary[]> {
    const stored = (await this.#readAll()).filter(({ name }) => !this.#declared.has(name));
    return [
      ...this.#deps.declaredWebhooks.map((webhook) => summarize(webhook, 'settings')),
      ...stored.map((webhook) => summarize(webhook, 'api')),
    ].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** Bypasses the cache. */
  async exists(name: string): Promise<boolean> {
    this.#cache.invalidate(WEBHOOK_PREFIX + name);
    return this.#declared.has(name) || (await this.#findStored(name)) !== null;
  }

  /** Returns the webhook with its token in plaintext, or null. */
  async find(name: string): Promise<WebhookDefinition | null> {
    const stored = this.#declared.has(name) ? null : await this.#findStored(name);
    return stored === null ? (this.#declared.get(name) ?? null) : await this.#decrypt(stored);
  }

  /**
   * Stores a webhook without contacting it, because receivers often start after the store.
   *
   * @throws DhtError DHT_ERR_CONFLICT if it is declared, or if it exists and `mayReplace` is false.
   */
  async add(webhook: WebhookDefinition, mayReplace: boolean): Promise<WebhookSummary> {
    this.#rejectIfDeclared(webhook.name);
    if (!(await this.importWebhook(webhook, mayReplace)))
      throw new DhtError('DHT_ERR_CONFLICT', `Webhook ${webhook.name} already exists.`);
    return summarize(webhook, 'api');
  }

  /** @throws DhtError DHT_ERR_NOT_FOUND, or DHT_ERR_CONFLICT if it is declared. */
  async remove(name: string): Promise<void> {
    this.#rejectIfDeclared(name);
    if (!(await this.exists(name))) throw createNoSuchWebhookError(name);
    await this.#deps.documents.remove(WEBHOOK_PREFIX + name, { kind: 'none' });
    this.#cache.invalidate(WEBHOOK_PREFIX + name);
  }

  /** Returns false if the webhook is already stored and `mayReplace` is false. */
  async importWebhook(webhook: WebhookDefinition, mayReplace: boolean): Promise<boolean> {
    const { documents, keyring } = this.#deps;
    const { name, authToken } = webhook;
    const stored = { ...webhook, authToken: authToken && (await keyring.encrypt(authToken, toContext(webhook))) };
    return await documents
      .write(WEBHOOK_PREFIX + name, stored, { kind: mayReplace ? 'none' : 'absent' })
      .finally(() => this.#cache.invalidate(WEBHOOK_PREFIX + name));
  }

  /** Returns the stored webhooks with their tokens in plaintext. */
  async exportAll(): Promise<WebhookDefinition[]> {
    return await Promise.all((await this.#readAll()).map((webhook) => this.#decrypt(webhook)));
  }

  /** Bypasses the cache and the declared webhooks. */
  async exportWebhook(name: string): Promise<WebhookDefinition | null> {
    const document = await this.#deps.documents.read(WEBHOOK_PREFIX + name);
    return document && (await this.#decrypt(parseWebhook(document)));
  }

  async #findStored(name: string): Promise<StoredWebhook | null> {
    return WEBHOOK_NAME.test(name) ? await this.#cache.get(WEBHOOK_PREFIX + name) : null;
  }

  async #readAll(): Promise<readonly StoredWebhook[]> {
    return (await this.#deps.documents.readPage(WEBHOOK_PREFIX, {}, parseWebhook)).items;
  }

  async #decrypt(webhook: StoredWebhook): Promise<WebhookDefinition> {
    const { authToken } = webhook;
    return { ...webhook, authToken: authToken && (await this.#deps.keyring.decrypt(authToken, toContext(webhook))) };
  }

  #rejectIfDeclared(name: string): void {
    if (this.#declared.has(name))
      throw new DhtError('DHT_ERR_CONFLICT', `Webhook ${name} is declared in the node's settings. Change it there.`);
  }
}

export function createNoSuchWebhookError(name: string): DhtError {
  return new DhtError('DHT_ERR_NOT_FOUND', `Webhook ${name} does not exist.`);
}

/** Includes the endpoint, so that editing the record cannot redirect the token. */
function toContext({ name, endpoint }: WebhookDefinition): string {
  return `\0webhook/${name}/${endpoint}`;
}

function parseWebhook({ value }: Document): StoredWebhook {
  return value as StoredWebhook;
}

function summarize(
  { name, endpoint, authToken, ca }: WebhookDefinition,
  source: WebhookSummary['source'],
): WebhookSummary {
  return { name, endpoint, hasAuthToken: authToken !== null, hasCa: ca !== null, source };
}
