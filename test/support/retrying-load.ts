/**
 * Background load for fault tests. Writes and reads small objects through the gateway's Kubernetes Service, retries
 * like a real client, and tracks the acknowledged writes.
 */
import { createHash, randomBytes } from 'node:crypto';
import { Agent, request } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';

/** How long an operation is retried before it counts as failed. */
export const RETRY_TIMEOUT_MS = 10_000;
const ATTEMPT_TIMEOUT_MS = 5_000;

export interface LoadReport {
  readonly operations: number;
  readonly retries: number;
  /** Operations that timed out after RETRY_TIMEOUT_MS or returned a wrong result. */
  readonly failures: readonly string[];
  /** The maximum operation latency, including retries. */
  readonly longestMs: number;
}

export interface LoadResponse {
  readonly status: number;
  readonly body: Buffer;
}

let token: string | null = null;

/** Sets the ACCESS_KEY:SECRET_KEY of all later requests. It is ignored if authentication is disabled. */
export function setBearerToken(value: string): void {
  token = value;
}

export const sha256Hex = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex');

/** Sends one request on a new connection, so that the Service load-balances each attempt separately. */
export function sendRequest(
  method: string,
  url: string,
  body: Buffer | null = null,
  timeoutMs = ATTEMPT_TIMEOUT_MS,
): Promise<LoadResponse> {
  return new Promise((resolve, reject) => {
    const headers = {
      ...(token !== null && { authorization: `Bearer ${token}` }),
      ...(body !== null && { 'content-length': body.length }),
    };
    const call = request(url, { method, agent: new Agent({ keepAlive: false }), headers }, (response) => {
      const chunks: Buffer[] = [];
      response.on('data', (chunk: Buffer) => chunks.push(chunk));
      response.on('error', reject);
      response.on('end', () => {
        clearTimeout(timer);
        resolve({ status: response.statusCode ?? 0, body: Buffer.concat(chunks) });
      });
    });
    // The request's own timeout starts only after connecting, and a connection attempt to a deleted pod hangs.
    const timer = setTimeout(() => call.destroy(new Error('timeout')), timeoutMs);
    call.on('error', (error) => {
      clearTimeout(timer);
      reject(error);
    });
    call.end(body ?? undefined);
  });
}

/** Retries connection errors and 5xx responses for up to `retryMs`. */
export async function requestWithRetry(
  method: string,
  url: string,
  body: Buffer | null,
  retryMs = RETRY_TIMEOUT_MS,
  onRetry: () => void = () => {},
): Promise<LoadResponse> {
  const startedAt = performance.now();
  for (;;) {
    const response = await sendRequest(method, url, body).catch((error: unknown) => String(error));
    if (typeof response !== 'string' && response.status < 500) return response;
    if (performance.now() - startedAt > retryMs) {
      const failure = typeof response === 'string' ? response : `${response.status} ${response.body.toString()}`;
      throw new Error(`${method} ${url}: ${failure} for ${retryMs} ms`);
    }
    onRetry();
    await sleep(100);
  }
}

export class BackgroundLoad {
  readonly #url: string;
  /** Digest of the last acknowledged write by key, unless a later write has an unknown outcome. */
  readonly acknowledged = new Map<string, string>();
  #isRunning = true;
  readonly #workers: readonly Promise<void>[];
  #operations = 0;
  #retries = 0;
  #longestMs = 0;
  readonly #failures: string[] = [];

  constructor(url: string, prefix: string, concurrency = 3) {
    this.#url = url;
    this.#workers = Array.from({ length: concurrency }, (_, worker) => this.#run(`${prefix}-${worker}`));
  }

  async stop(): Promise<LoadReport> {
    this.#isRunning = false;
    await Promise.all(this.#workers);
    return {
      operations: this.#operations,
      retries: this.#retries,
      failures: this.#failures,
      longestMs: this.#longestMs,
    };
  }

  async #run(prefix: string): Promise<void> {
    for (let i = 0; this.#isRunning; i++) {
      const name = `${prefix}-${i % 50}`;
      const body = randomBytes(1000 + (i % 3000));
      await this.#measure(async () => {
        const put = await requestWithRetry('PUT', `${this.#url}/v1/objects/${name}`, body, RETRY_TIMEOUT_MS, () => {
          this.#retries += 1;
        }).catch((error: unknown) => {
          this.acknowledged.delete(name);
          throw error;
        });
        if (put.status > 201) throw new Error(`PUT ${name}: ${put.status} ${put.body.toString()}`);
        this.acknowledged.set(name, sha256Hex(body));
      });
      await this.#measure(async () => {
        if (!this.acknowledged.has(name)) return;
        const get = await requestWithRetry('GET', `${this.#url}/v1/objects/${name}`, null, RETRY_TIMEOUT_MS, () => {
          this.#retries += 1;
        });
        if (get.status !== 200 || sha256Hex(get.body) !== this.acknowledged.get(name))
          throw new Error(`GET ${name}: status ${get.status}, content differs from the last PUT`);
      });
      await sleep(20);
    }
  }

  async #measure(operation: () => Promise<void>): Promise<void> {
    const startedAt = performance.now();
    this.#operations += 1;
    await operation().catch((error: unknown) => {
      this.#failures.push(error instanceof Error ? error.message : String(error));
    });
    this.#longestMs = Math.max(this.#longestMs, performance.now() - startedAt);
  }
}
