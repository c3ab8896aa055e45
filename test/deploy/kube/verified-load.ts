/**
 * A light load that creates, overwrites, deletes and reads objects, and remembers the state of every key. Unlike
 * `BackgroundLoad`, it leaves most objects untouched, so later writes cannot hide a loss.
 */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import pMap from 'p-map';
import { chance, pick, type SimRandom } from '../../simulation/harness/sim-random.ts';
import { requestWithRetry, RETRY_TIMEOUT_MS, sha256Hex, type LoadResponse } from '../../support/retrying-load.ts';

const CLIENTS = 2;
const THINK_TIME_MS = 300;
const BULK_CONCURRENCY = 4;
const SMALL_BYTES = 2_000;
/** Large enough to be erasure-coded. */
const LARGE_BYTES = 140_000;
/** An unreadable key takes all its retries, so the audit ends after this many. */
const MAX_AUDIT_FAILURES = 20;
const ABSENT = 'absent';

export class VerifiedLoad {
  /** Wrong responses, and requests that failed despite retries. */
  readonly failures: string[] = [];
  readonly #baseUrl: string;
  readonly #random: SimRandom;
  readonly #retryMs: number;
  /** The digests that a read may return, or ABSENT. There are two only after a write with an unknown outcome. */
  readonly #states = new Map<string, readonly string[]>();
  /** Keys that are not written again, because an attempt without a response could still be applied. */
  readonly #frozenKeys = new Set<string>();
  readonly #busyKeys = new Set<string>();
  readonly #counts = { PUT: 0, DELETE: 0, GET: 0, retries: 0 };
  #longestMs = 0;
  #clients: readonly Promise<void>[] = [];
  #isRunning = false;
  /** Requests that started before this time may fail. */
  #outageEndsAt = 0;

  /**
   * @param prefix - Starts with the bucket.
   * @param retryMs - How long a request is retried before it counts as failed.
   */
  constructor(serviceUrl: string, prefix: string, random: SimRandom, retryMs = RETRY_TIMEOUT_MS) {
    this.#retryMs = retryMs;
    this.#baseUrl = `${serviceUrl}/v1/objects/${prefix}`;
    this.#random = random;
  }

  async preload(count: number): Promise<void> {
    await pMap(Array.from({ length: count }), () => this.#write(this.#addKey(), randomBytes(LARGE_BYTES)), {
      concurrency: BULK_CONCURRENCY,
    });
  }

  start(): void {
    this.#isRunning = true;
    this.#clients = Array.from({ length: CLIENTS }, () => this.#runClient());
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#clients);
  }

  /** Accepts unavailability, but no wrong response, while the action runs. */
  async allowOutage(action: () => Promise<void>): Promise<void> {
    this.#outageEndsAt = Infinity;
    await action().finally(() => {
      this.#outageEndsAt = performance.now();
    });
  }

  /** Reads every key, including the deleted ones, and adds to `failures`. Call it after `stop`. */
  async audit(): Promise<void> {
    const limit = this.failures.length + MAX_AUDIT_FAILURES;
    await pMap(this.#states.keys(), (key) => (this.failures.length < limit ? this.#read(key) : undefined), {
      concurrency: BULK_CONCURRENCY,
    });
  }

  summarize(): string {
    const { PUT, DELETE, GET, retries } = this.#counts;
    return (
      `${this.#states.size} keys, ${PUT} writes, ${DELETE} deletes, ${GET} reads; outside planned outages ` +
      `${retries} retries, slowest request ${(this.#longestMs / 1000).toFixed(1)} s`
    );
  }

  async #runClient(): Promise<void> {
    const random = this.#random;
    while (this.#isRunning) {
      const idleKeys = [...this.#states.keys()].filter((key) => !this.#busyKeys.has(key));
      const isNew = idleKeys.length === 0 || chance(random, 0.15);
      const key = isNew ? this.#addKey() : pick(random, idleKeys);
      this.#busyKeys.add(key);
      if (!isNew) await this.#read(key);
      if (isNew || (!this.#frozenKeys.has(key) && chance(random, 0.2))) {
        const isDelete = !isNew && chance(random, 0.5);
        await this.#write(key, isDelete ? null : randomBytes(pick(random, [SMALL_BYTES, LARGE_BYTES])));
      }
      this.#busyKeys.delete(key);
      await sleep(THINK_TIME_MS);
    }
  }

  #addKey(): string {
    const key = `key-${this.#states.size}`;
    this.#states.set(key, [ABSENT]);
    return key;
  }

  /** @param body - Null deletes the object. */
  async #write(key: string, body: Buffer | null): Promise<void> {
    const method = body === null ? 'DELETE' : 'PUT';
    const response = await this.#send(method, key, body);
    const isAcknowledged = response !== null && response.status < 300;
    if (response !== null && !isAcknowledged)
      this.#recordFailure(`${method} ${key}: ${response.status} ${response.body.toString()}`);
    const earlierStates = isAcknowledged ? [] : (this.#states.get(key) ?? []);
    this.#states.set(key, [...earlierStates, body === null ? ABSENT : sha256Hex(body)]);
  }

  async #read(key: string): Promise<void> {
    const response = await this.#send('GET', key, null);
    if (response === null) return;
    const { status, body } = response;
    const state = status === 200 ? sha256Hex(body) : status === 404 ? ABSENT : `${status} ${body.toString()}`;
    const expected = this.#states.get(key) ?? [];
    if (!expected.includes(state)) this.#recordFailure(`GET ${key}: ${state}, expected ${expected.join(' or ')}`);
  }

  /** Returns null if every attempt failed. */
  async #send(method: 'PUT' | 'DELETE' | 'GET', key: string, body: Buffer | null): Promise<LoadResponse | null> {
    const startedAt = performance.now();
    const mustSucceed = (): boolean => startedAt >= this.#outageEndsAt;
    const onFailedAttempt = (): void => {
      if (method !== 'GET') this.#frozenKeys.add(key);
      if (mustSucceed()) this.#counts.retries += 1;
    };
    try {
      const response = await requestWithRetry(method, this.#baseUrl + key, body, this.#retryMs, onFailedAttempt);
      this.#counts[method] += 1;
      if (mustSucceed()) this.#longestMs = Math.max(this.#longestMs, performance.now() - startedAt);
      return response;
    } catch (error) {
      onFailedAttempt();
      if (mustSucceed()) this.#recordFailure(String(error));
      return null;
    }
  }

  #recordFailure(text: string): void {
    this.failures.push(`${new Date().toISOString()} ${text}`);
  }
}
