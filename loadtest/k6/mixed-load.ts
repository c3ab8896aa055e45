/**
 * Reads and overwrites preloaded objects, which are never deleted, so a 404 means a lost object. Each write has a
 * sequence number, its `generation`. Each k6 virtual user tracks the newest version it has seen of each key to detect
 * stale reads. Reads are biased toward recently used keys, because a uniform choice would rarely repeat a key.
 */
import { sleep } from 'k6';
import exec from 'k6/execution';
import { SeededRandom, type KeySpace } from '../lib/keys.ts';
import { KeyChecker, type CheckResult } from '../lib/key-checker.ts';
import { createIdempotencyKey } from '../lib/idempotency-key.ts';
import { generatePayload } from '../lib/payload.ts';
import { api, profile, seed } from './config.ts';
import { recorder, outageMs } from './metrics.ts';
import { expectedDigest, GatewayStore } from './store.ts';

const RETRY_DELAY_SECONDS = 0.1;
/** Longer than any outage that a scenario allows. */
const RETRY_TIMEOUT_MS = 60_000;

/** Keys tracked per virtual user. Bounded because there may be thousands of users. */
const MAX_TRACKED_KEYS = 500;
/** Fraction of reads that target a recently used key. */
const RECENT_READ_FRACTION = 0.5;
const RECENT_KEY_COUNT = 8;
/** Fraction of acknowledged writes that are followed by verifying or deleting noncurrent versions. */
const FOLLOW_UP_FRACTION = 0.25;

export class MixedLoad {
  readonly store = new GatewayStore();
  readonly #keys: KeySpace;
  readonly #noncurrentPolicy: 'verify' | 'prune';
  readonly #checkers = new Map<number, KeyChecker>();
  readonly #recentKeys: number[] = [];
  #random: SeededRandom | null = null;

  /** @param noncurrentPolicy - Whether noncurrent S3 versions accumulate and are verified, or are deleted. */
  constructor(keys: KeySpace, noncurrentPolicy: 'verify' | 'prune' = 'verify') {
    this.#noncurrentPolicy = noncurrentPolicy;
    this.#keys = keys;
  }

  /** Created lazily because the virtual user ID is not available in the init context. */
  get random(): SeededRandom {
    return (this.#random ??= new SeededRandom(seed * 1_000_003 + exec.vu.idInTest));
  }

  /** Reads or overwrites the given key, or a random one. Returns whether the request succeeded. */
  async request(keyIndex: number | null = null): Promise<boolean> {
    const isRead = this.#isRead();
    const index = keyIndex ?? this.#chooseKey(isRead);
    return isRead ? await this.#read(index) : await this.#write(index, exec.scenario.iterationInTest + 1);
  }

  /** Like `request`, but retries until it succeeds or times out. */
  async requestWithRetries(): Promise<void> {
    const isRead = this.#isRead();
    const index = this.#chooseKey(isRead);
    const generation = exec.scenario.iterationInTest + 1;
    const startMs = Date.now();
    const headers = api === 'v1' ? { 'idempotency-key': createIdempotencyKey(startMs, this.random) } : {};
    while (!(isRead ? await this.#read(index) : await this.#write(index, generation, headers))) {
      this.store.isRetrying = true;
      if (Date.now() - startMs > RETRY_TIMEOUT_MS) break;
      sleep(RETRY_DELAY_SECONDS);
    }
    if (this.store.isRetrying) outageMs.add(Date.now() - startMs);
    this.store.isRetrying = false;
  }

  #isRead(): boolean {
    return this.random.next() < profile.getShare;
  }

  #chooseKey(isRead: boolean): number {
    const recentKey = this.#recentKeys[this.random.nextInt(Math.max(1, this.#recentKeys.length))];
    if (isRead && recentKey !== undefined && this.random.next() < RECENT_READ_FRACTION) return recentKey;
    const index = this.random.nextInt(profile.keys);
    this.#recentKeys.unshift(index);
    if (this.#recentKeys.length > RECENT_KEY_COUNT) this.#recentKeys.pop();
    return index;
  }

  async #read(index: number): Promise<boolean> {
    const checker = this.#getChecker(index);
    const result: CheckResult = checker.checkRead(await this.store.get(checker.key));
    recorder.recordCheck(result);
    return result.kind !== 'unavailable';
  }

  async #write(index: number, generation: number, headers: Readonly<Record<string, string>> = {}): Promise<boolean> {
    const checker = this.#getChecker(index);
    const body = generatePayload(checker.key, generation, profile.bodyBytes);
    const response = await this.store.put(checker.key, generation, body, headers);
    checker.recordWrite(generation, response);
    if (response.kind !== 'acknowledged') return false;
    if (this.random.next() < FOLLOW_UP_FRACTION) {
      if (this.#noncurrentPolicy === 'prune') this.store.pruneNoncurrent(checker.key);
      else this.store.verifyOldestVersion();
    }
    return true;
  }

  #getChecker(index: number): KeyChecker {
    const existing = this.#checkers.get(index);
    if (existing !== undefined) return existing;
    const [oldest] = this.#checkers.keys();
    if (oldest !== undefined && this.#checkers.size >= MAX_TRACKED_KEYS) this.#checkers.delete(oldest);
    const checker = new KeyChecker(this.#keys.getPreloadedKey(index), expectedDigest, {
      isExclusive: false,
      initial: 0,
    });
    this.#checkers.set(index, checker);
    return checker;
  }
}
