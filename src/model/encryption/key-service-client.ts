/** Keeps the keys that a key service has unwrapped, for a bounded time. */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { KeyServiceUnavailableError, type KeyService, type KeyServiceSetting } from '../../common/ports/key-service.ts';
import { declareLabels, type Counter, type Meter } from '../../common/ports/meter.ts';
import { deriveKey } from '../../iam/identity/key-wrapping.ts';

export interface KeyServiceClientDeps {
  readonly clock: Clock;
  readonly keyService?: KeyServiceSetting | null | undefined;
  readonly meter?: Meter;
}

interface Entry {
  /** `requestedAt` precedes the service's decision, however late its response arrives. */
  lease: { readonly key: Buffer; readonly requestedAt: MonotonicMs } | null;
  readonly attempts: SharedAttempts<Buffer>;
}

const ID_BYTES = 8;
const RETRY_MS = 1_000;
/** For so long after a failure, callers do not wait for the service. They would use up the node's request slots. */
const FAIL_FAST_MS = 30_000;

/** Runs one attempt at a time for all callers. */
export class SharedAttempts<T> {
  readonly #clock: Clock;
  #pending: Promise<T> | null = null;
  #failure: { readonly error: unknown; readonly at: MonotonicMs } | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get hasFailed(): boolean {
    return this.#failure !== null;
  }

  run(attempt: () => Promise<T>): Promise<T> {
    const onSuccess = (result: T): T => {
      [this.#pending, this.#failure] = [null, null];
      return result;
    };
    const onFailure = (error: unknown): never => {
      [this.#pending, this.#failure] = [null, { error, at: this.#clock.monotonicNow() }];
      throw error;
    };
    return (this.#pending ??= attempt().then(onSuccess, onFailure));
  }

  runInBackground(attempt: () => Promise<T>): void {
    if (this.#getFailureAgeMs() >= RETRY_MS) void this.run(attempt).catch(() => undefined);
  }

  /** After a recent failure, rejects at once and retries in the background. */
  async runOrFailFast(attempt: () => Promise<T>): Promise<T> {
    if (this.#getFailureAgeMs() >= FAIL_FAST_MS) return await this.run(attempt);
    this.runInBackground(attempt);
    throw this.#failure?.error;
  }

  #getFailureAgeMs(): number {
    return this.#failure === null ? Infinity : elapsedMs(this.#failure.at, this.#clock.monotonicNow());
  }
}

/** Every method that returns a promise throws DhtError DHT_ERR_KEY_UNAVAILABLE. */
export class KeyServiceClient {
  /** Null if this node has no key service. */
  readonly serviceId: string | null;
  readonly cacheMs: number;
  readonly #deps: KeyServiceClientDeps;
  readonly #entries = new Map<string, Entry>();
  readonly #lookups: Counter | undefined;

  constructor(deps: KeyServiceClientDeps) {
    this.#deps = deps;
    this.serviceId = deps.keyService?.service.id ?? null;
    this.cacheMs = deps.keyService?.cacheMs ?? 0;
    this.#lookups = deps.meter?.counter({
      name: 'dht_sse_key_lookups_total',
      help: 'Uses of an SSE key that Vault holds, by result. "unavailable" fails the request.',
      ...declareLabels({ result: ['cached', 'unwrapped', 'unavailable'] }),
    });
  }

  /** Returns ciphertext only after the service has shown that it unwraps it. */
  async wrap(key: Buffer): Promise<string> {
    const ciphertext = await this.#call((service) => service.wrap(key));
    await this.unwrap(computeKeyId(key), ciphertext);
    return ciphertext;
  }

  /** Bypasses the cache. */
  async unwrap(id: string, ciphertext: string): Promise<Buffer> {
    const key = await this.#call((service) => service.unwrap(ciphertext));
    // Whatever a wrong key encrypted would be lost, and everything else would seem damaged.
    if (computeKeyId(key) !== id) throw createKeyUnavailableError('Vault returned another key than it was given');
    return key;
  }

  /** Returns the key for a request. Past half of `cacheMs`, it is also unwrapped again in the background. */
  async get(id: string, ciphertext: string): Promise<Buffer> {
    const entry = this.#getEntry(id);
    const renew = (): Promise<Buffer> => this.#renew(id, ciphertext);
    const ageMs = this.#getAgeMs(entry);
    if (entry.lease !== null && ageMs < this.cacheMs) {
      if (ageMs >= this.cacheMs / 2) entry.attempts.runInBackground(renew);
      this.#lookups?.add(1, { result: 'cached' });
      return entry.lease.key;
    }
    let result = 'unavailable';
    try {
      const key = await entry.attempts.runOrFailFast(renew);
      result = 'unwrapped';
      return key;
    } finally {
      this.#lookups?.add(1, { result });
    }
  }

  /** Unwraps the key now, unless its lease is younger than `maxAgeMs` and the latest attempt succeeded. */
  async refresh(id: string, ciphertext: string, maxAgeMs = this.cacheMs / 2): Promise<void> {
    const entry = this.#getEntry(id);
    if (entry.attempts.hasFailed || this.#getAgeMs(entry) >= maxAgeMs)
      await entry.attempts.run(() => this.#renew(id, ciphertext));
  }

  /** Drops the keys that may no longer be used. */
  dropExpired(): void {
    for (const entry of this.#entries.values()) if (this.#getAgeMs(entry) >= this.cacheMs) entry.lease = null;
  }

  async #renew(id: string, ciphertext: string): Promise<Buffer> {
    const requestedAt = this.#deps.clock.monotonicNow();
    const key = await this.unwrap(id, ciphertext);
    this.#getEntry(id).lease = { key, requestedAt };
    return key;
  }

  async #call<T>(request: (service: KeyService) => Promise<T>): Promise<T> {
    const service = this.#deps.keyService?.service;
    if (service === undefined) throw createKeyUnavailableError('this node has no Vault settings (DHT_VAULT_ADDRESS)');
    return await request(service).catch((error: unknown) => {
      throw error instanceof KeyServiceUnavailableError ? createKeyUnavailableError(error.message) : error;
    });
  }

  #getEntry(id: string): Entry {
    const entry = this.#entries.get(id) ?? { lease: null, attempts: new SharedAttempts(this.#deps.clock) };
    this.#entries.set(id, entry);
    return entry;
  }

  #getAgeMs({ lease }: Entry): number {
    return lease === null ? Infinity : elapsedMs(lease.requestedAt, this.#deps.clock.monotonicNow());
  }
}

/** Returns a fingerprint in hex, which reveals nothing about the key. It is part of the stored format. */
export function computeKeyId(key: Buffer): string {
  return deriveKey(key, 'ID').toString('hex', 0, ID_BYTES);
}

export function createKeyUnavailableError(cause: string): DhtError {
  return new DhtError('DHT_ERR_KEY_UNAVAILABLE', `The encryption key is unavailable: ${cause.replace(/\.$/, '')}.`);
}

export function isKeyUnavailable(error: unknown): error is DhtError {
  return error instanceof DhtError && error.code === 'DHT_ERR_KEY_UNAVAILABLE';
}
