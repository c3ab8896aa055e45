import { LRUCache } from 'lru-cache';
import type { BodyReader } from '../../common/domain/object-operation.ts';
import type { WebhookDefinition } from '../../common/domain/webhook.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import { NoResponseError, type HttpClient } from '../../common/ports/http-client.ts';

export interface WebhookClientDeps {
  /** @param ca - PEM certificates, or null for the default authorities. */
  readonly createHttpClient: (ca: string | null) => Pick<HttpClient, 'download'>;
  readonly scope: TaskScope;
}

/** The receiver did not accept a request. The message contains neither the URL's path nor the response body. */
export class WebhookError extends Error {
  /** Null if there was no response. */
  readonly status: number | null;

  constructor(message: string, status: number | null = null) {
    super(message);
    this.status = status;
  }
}

export const REQUEST_TIMEOUT_MS = 10_000;
const DRAIN_TIMEOUT_MS = 1_000;
const MAX_DRAINED_BYTES = 64 * 1024;
const MAX_CACHED_CLIENTS = 64;

export class WebhookClient {
  readonly #scope: TaskScope;
  /** By CA. Each has its own connections. */
  readonly #clients: LRUCache<string, Pick<HttpClient, 'download'>>;

  constructor({ createHttpClient, scope }: WebhookClientDeps) {
    this.#scope = scope;
    this.#clients = new LRUCache({ max: MAX_CACHED_CLIENTS, memoMethod: (ca) => createHttpClient(ca || null) });
  }

  /**
   * Resolves with the status if it is 2xx. Redirects are not followed, because the token would follow them.
   *
   * @throws WebhookError
   */
  async post({ endpoint, authToken, ca }: WebhookDefinition, payload: object): Promise<number> {
    const headers = {
      'content-type': 'application/json',
      'user-agent': 'dht',
      ...(authToken !== null && { authorization: authToken.includes(' ') ? authToken : `Bearer ${authToken}` }),
    };
    const body = Buffer.from(JSON.stringify(payload));
    const response = await this.#clients
      .memo(ca ?? '')
      .download({ method: 'POST', url: new URL(endpoint).href, headers, body, idleTimeoutMs: REQUEST_TIMEOUT_MS })
      .catch((error: unknown) => {
        throw error instanceof NoResponseError ? new WebhookError(error.message) : error;
      });
    await this.#scope.withTimeout(drain(response.body), DRAIN_TIMEOUT_MS).catch(() => null);
    response.body.cancel();
    if (response.status < 200 || response.status > 299)
      throw new WebhookError(`${new URL(endpoint).origin} responded with status ${response.status}`, response.status);
    return response.status;
  }
}

/** Only the status matters, but a connection can be reused only after its response has been read. */
async function drain(body: BodyReader): Promise<void> {
  for (let bytes = 0; bytes < MAX_DRAINED_BYTES;) bytes += (await body.next())?.length ?? Infinity;
}
