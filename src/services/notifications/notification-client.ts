/** Sends one event to a webhook or a broker. */
import { hash } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import type { BrokerDefinition } from '../../common/domain/targets/broker.ts';
import { toTargetId } from '../../common/domain/targets/notification-target.ts';
import type { BodyReader } from '../../common/domain/registers/object-operation.ts';
import { DEFAULT_WEBHOOK_TIMEOUT_SECONDS, type WebhookDefinition } from '../../common/domain/targets/webhook.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import { BrokerError, type BrokerPublisher, type CreateBrokerPublisher } from '../../common/ports/broker-publisher.ts';
import { NoResponseError, type HttpClient, type HttpDownload } from '../../common/ports/http-client.ts';
import type { NotificationTarget } from './notification-targets.ts';

export interface NotificationClientDeps {
  /** @param ca - PEM certificates, or null for the default authorities. */
  readonly createHttpClient: (ca: string | null, keepAliveMs: number) => Pick<HttpClient, 'download'>;
  readonly createBrokerPublisher: CreateBrokerPublisher;
  readonly scope: TaskScope;
}

/** MinIO's message, which is the same for every type of target. */
export interface EventMessage {
  readonly EventName: string;
  /** "BUCKET/KEY". */
  readonly Key: string;
  readonly Records: readonly object[];
}

/** Brokers ignore these. */
export interface SendOptions {
  /** Shortens the webhook's timeout. */
  readonly maxSeconds?: number;
  /** Leaves the connection open for another request. */
  readonly keepsAlive?: boolean;
}

/** The target did not confirm an event. The message contains no secret, URL path or response body. */
export class DeliveryError extends Error {
  /** Whether the target refused this event, and may accept others. */
  readonly isRejection: boolean;

  constructor(message: string, isRejection = false) {
    super(message);
    this.isRejection = isRejection;
  }
}

const REPEATING_REDIRECTS = [307, 308];
const MAX_REDIRECTS = 5;
/** These usually describe the receiver, so they count against one event only if it accepts others. */
const OUTAGE_STATUSES = [401, 408, 429, 502, 503, 504];
const DRAIN_TIMEOUT_MS = 1_000;
const MAX_DRAINED_BYTES = 64 * 1024;
const MAX_CACHED_CLIENTS = 64;
/** Short, because an idle connection blocks a receiver that serves one connection at a time. */
const KEEP_ALIVE_MS = 100;

export class NotificationClient {
  readonly #scope: TaskScope;
  /** By CA. Each has its own connections. */
  readonly #clients: LRUCache<string, Pick<HttpClient, 'download'>>;
  readonly #createPublisher: CreateBrokerPublisher;
  /** By target ID. Brokers come only from the settings, so they are few and never change. */
  readonly #publishers = new Map<string, BrokerPublisher>();

  constructor({ createHttpClient, createBrokerPublisher, scope }: NotificationClientDeps) {
    this.#scope = scope;
    this.#clients = new LRUCache({
      max: MAX_CACHED_CLIENTS,
      memoMethod: (ca) => createHttpClient(ca || null, KEEP_ALIVE_MS),
    });
    this.#createPublisher = createBrokerPublisher;
  }

  /**
   * Resolves once the target has confirmed the event, with a webhook's status or null.
   *
   * @param eventId - Is the same for each attempt, and differs between the events of a key.
   * @throws DeliveryError
   */
  send(
    target: NotificationTarget,
    message: EventMessage,
    eventId: string,
    options: SendOptions = {},
  ): Promise<number | null> {
    return 'type' in target ? this.#publish(target, message, eventId) : this.#post(target, message, options);
  }

  async #publish(broker: BrokerDefinition, message: EventMessage, eventId: string): Promise<null> {
    const targetId = toTargetId(broker);
    const { EventName, Key: key } = message;
    // JetStream drops a repeated ID per stream, and one stream can store the subjects of several targets.
    const id = hash('sha256', JSON.stringify([targetId, key, eventId]), 'base64url');
    const headers = { 'minio-bucket': key.split('/', 1)[0] ?? '', 'minio-event': EventName };
    await (this.#publishers.get(targetId) ?? this.#openPublisher(broker))
      .publish({ key, id, headers, body: Buffer.from(JSON.stringify(message)) })
      .catch((error: unknown) => {
        throw error instanceof BrokerError ? new DeliveryError(error.message, error.isRejection) : error;
      });
    return null;
  }

  #openPublisher(broker: BrokerDefinition): BrokerPublisher {
    const publisher = this.#createPublisher(broker);
    this.#publishers.set(toTargetId(broker), publisher);
    this.#scope.onStop(() => void publisher.close());
    return publisher;
  }

  /** Follows only the redirects that repeat the POST, and only within the origin, because the token follows them. */
  async #post(webhook: WebhookDefinition, message: EventMessage, options: SendOptions): Promise<number> {
    const { maxSeconds = Infinity, keepsAlive = false } = options;
    const { clock } = this.#scope;
    const timeoutSeconds = Math.min(maxSeconds, webhook.timeoutSeconds ?? DEFAULT_WEBHOOK_TIMEOUT_SECONDS);
    const deadline = clock.monotonicNow() + 1000 * timeoutSeconds;
    const body = Buffer.from(JSON.stringify(message));
    let url = new URL(webhook.endpoint);
    for (let redirects = 0; ; redirects++) {
      const timeoutMs = Math.max(1, Math.ceil(deadline - clock.monotonicNow()));
      const { status, headers } = await this.#request(webhook, url, body, timeoutMs, keepsAlive);
      if (status >= 200 && status <= 299) return status;
      const failure = `${url.origin} responded with status ${status}`;
      const location = REPEATING_REDIRECTS.includes(status) ? headers.get('location') : undefined;
      if (location === undefined) throw new DeliveryError(failure, !OUTAGE_STATUSES.includes(status));
      const next = URL.parse(location, url.href);
      if (next?.origin !== url.origin) throw new DeliveryError(`${failure}, a redirect to another origin`, true);
      if (redirects === MAX_REDIRECTS) throw new DeliveryError(`${failure} after ${redirects} redirects`, true);
      url = next;
    }
  }

  async #request(
    { authToken, ca }: WebhookDefinition,
    url: URL,
    body: Buffer,
    idleTimeoutMs: number,
    keepsAlive: boolean,
  ): Promise<Omit<HttpDownload, 'body'>> {
    const headers = {
      'content-type': 'application/json',
      ...(!keepsAlive && { connection: 'close' }),
      ...(authToken !== null && { authorization: authToken.includes(' ') ? authToken : `Bearer ${authToken}` }),
    };
    const response = await this.#clients
      .memo(ca ?? '')
      .download({ method: 'POST', url: url.origin + url.pathname + url.search, headers, body, idleTimeoutMs })
      .catch((error: unknown) => {
        throw error instanceof NoResponseError ? new DeliveryError(error.message) : error;
      });
    await this.#scope.withTimeout(drain(response.body), DRAIN_TIMEOUT_MS).catch(() => null);
    response.body.cancel();
    return response;
  }
}

/** Only the status matters, but a connection can be reused only after its response has been read. */
async function drain(body: BodyReader): Promise<void> {
  for (let bytes = 0; bytes < MAX_DRAINED_BYTES;) bytes += (await body.next())?.length ?? Infinity;
}
