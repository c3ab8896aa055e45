/**
 * Background scrub: periodically reads all stored data, to detect corruption while other replicas are still intact.
 *
 * A pass visits every key in order and verifies its metadata record and body on disk (CRCs and digest), bypassing the
 * caches. It ends by verifying the checkpoints. Unreferenced log data is skipped, because recovery does not need it
 * after the next checkpoint. Progress is saved to a file periodically; losing that file only restarts the pass.
 *
 * Each key is allotted a share of `passDurationMs`, which includes the time to read it. Two limits take precedence: the
 * scrub rests for at least as long as it has read, so it takes at most half of the drive's time, and it makes up for
 * delays at no more than twice its normal rate. If they make a pass longer, the projected duration shows it.
 *
 * It reads nothing during standby. In a maintenance window only the first limit applies, and the scrub keeps the window
 * open until it is ahead of its schedule by the longest standby.
 *
 * After an unclean shutdown, it first verifies the keys that copy-check.ts suspects and the index, off schedule.
 *
 * Corruption is reported here and repaired in repair/corruption-repair.ts.
 *
 * Source: protocol#corruption.
 */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { MaintenanceWindow } from '../../common/ports/standby.ts';
import { openIfExists } from '../io/disk-errors.ts';

/** Awaited after reading `bytes` of a body, and without an argument before retrying a read. */
export type ScrubThrottle = (bytes?: number) => Promise<void>;

export interface ScrubTarget {
  readonly scanner: {
    /** Returns the next key after `after` (the first key if null), or null if there is none. */
    findNextKey(after: ObjectKey | null): Promise<ObjectKey | null>;
  };
  readonly registers: {
    /** Verifies a key's record and body, awaiting `throttle` between chunks. Disk errors propagate. */
    verify(key: ObjectKey, throttle: ScrubThrottle): Promise<VerifyResult>;
  };
  readonly maintenance: {
    /**
     * Verifies the index checkpoints and replaces corrupt ones. Returns false if any was corrupt. Errors thrown by
     * `throttle` propagate.
     */
    verify(throttle: () => Promise<void>): Promise<boolean>;
  };
  /** Undefined after a clean shutdown. Otherwise the directory may be a file copy of a running node. */
  readonly findSuspectKeys?: ((throttle: () => Promise<void>) => AsyncIterable<ObjectKey>) | undefined;
  /** Returns the number of keys (each is one Paxos register) and the total body size. */
  totals(): { readonly registers: number; readonly bodyBytes: number };
}

export interface ScrubDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly store: ScrubTarget;
  readonly standby?: MaintenanceWindow;
  readonly onVerified: (result: 'ok' | 'corrupt' | 'error') => void;
  readonly onCorrupt: (key: ObjectKey) => void;
}

export interface VerifyResult {
  readonly bytes: number;
  readonly isIntact: boolean;
}

export interface ScrubTuning {
  /** Duration of one pass. A lower value detects corruption sooner but causes more reads. */
  readonly passDurationMs: number;
  /** Delay between chunks of a body if the schedule has time for it, between checkpoint blocks, and before a retry. */
  readonly chunkDelayMs: number;
  /** Interval between saves of the progress file. */
  readonly saveIntervalMs: number;
}

export interface ScrubOptions extends ScrubTuning {
  /** The node's data directory. */
  readonly directory: string;
}

export interface ScrubView {
  /** Completed fraction of the current pass, from 0 to 1. */
  readonly progress: number;
  /** Wall-clock time at which the last full pass ended, or null if none has. */
  readonly lastPassAtMs: number | null;
  /** Corrupt keys found since startup. */
  readonly corrupt: number;
  /** Duration of a full pass at the drive's recent speed. Null until enough has been read since startup. */
  readonly projectedSeconds: number | null;
}

/** Nominal cost of visiting a key: about what a hard disk transfers in the time of one seek. */
const RECORD_BYTES = 1024 * 1024;
const MAX_CATCH_UP_FACTOR = 2;
/** A slower rate would not help clients, and a small store could not catch up between two standbys. */
const MAX_CATCH_UP_PAUSE_MS = 5_000;
/** The longest delay that is made up for, as a fraction of a pass. */
const MAX_LAG_FRACTION = 0.01;
/** A larger backlog keeps a window open, or opens one if occasional requests have preempted the regular ones. */
const OVERDUE_FRACTION = 0.002;
/** How far a maintenance window advances the schedule. It ends with a lead of at least five hours in 14 days. */
const LEAD_FRACTION = 0.015 + OVERDUE_FRACTION;
/** The projection needs measurements from this fraction of `passDurationMs`: 20 minutes of 14 days. */
const MIN_SAMPLE_FRACTION = 0.001;
/** Measurements fade over this fraction of `passDurationMs`. */
const SAMPLE_WINDOW_FRACTION = 0.05;
/** Polling interval while the store is empty. */
const EMPTY_POLL_MS = 60_000;
/** A longer sleep is divided, because the store may grow and the process may restart in the meantime. */
const MAX_SLEEP_MS = 10 * 60_000;
const MAX_PROGRESS_FILE_BYTES = 4096;
const INDEX_RETRY_MS = 10_000;

export class Scrub {
  readonly #deps: ScrubDeps;
  readonly #options: ScrubOptions;
  #cursor: ObjectKey | null = null;
  #lastPassAtMs: number | null = null;
  #corruptCount = 0;
  #savedAt: MonotonicMs;
  /** How far the scrub is behind its schedule. Negative if it is ahead. */
  #lagMs = 0;
  /** The time that the current key has spent in standby. */
  #standbyMs = 0;
  /** Decaying sums over recent keys: their allotted time, and the least time that the limits allowed. */
  #sample = { allottedMs: 0, neededMs: 0 };
  #timer: Timer | null = null;
  #wake: (() => void) | null = null;
  #isStopped = false;
  #runPromise: Promise<void> | null = null;

  constructor(deps: ScrubDeps, options: ScrubOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#savedAt = deps.clock.monotonicNow();
  }

  start(): void {
    this.#runPromise = this.#run();
  }

  /** The standby must have been stopped before. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#wake?.();
    await this.#runPromise;
  }

  view(): ScrubView {
    const progress = this.#cursor === null ? 0 : parseInt(this.#cursor.slice(0, 12), 16) / 2 ** 48;
    const { passDurationMs } = this.#options;
    const { allottedMs, neededMs } = this.#sample;
    const isMeasured = Math.max(allottedMs, neededMs) >= passDurationMs * MIN_SAMPLE_FRACTION;
    const projectedSeconds = isMeasured
      ? Math.ceil((passDurationMs * Math.max(1, neededMs / allottedMs)) / 1000)
      : null;
    return { progress, lastPassAtMs: this.#lastPassAtMs, corrupt: this.#corruptCount, projectedSeconds };
  }

  async #run(): Promise<void> {
    await this.#loadProgress().catch(() => undefined);
    await this.#verifySuspects().catch(() => this.#isStopped || this.#deps.onVerified('error'));
    while (!this.#isStopped) {
      const key = await this.#findNextKey();
      if (this.#isStopped) return;
      if (key === null) {
        const { registers } = this.#deps.store.totals();
        if (this.#cursor !== null) {
          await this.#verifyCheckpoints();
          if (this.#isStopped) return;
          this.#lastPassAtMs = this.#deps.clock.wallNow();
        }
        this.#cursor = null;
        await this.#saveProgress().catch(() => undefined);
        await this.#sleep(registers === 0 ? EMPTY_POLL_MS : this.#options.chunkDelayMs);
        continue;
      }
      await this.#visit(key);
      this.#stayAwakeIfBehind();
    }
  }

  async #verifySuspects(): Promise<void> {
    const { clock, store } = this.#deps;
    if (store.findSuspectKeys === undefined) return;
    let wokeAt = clock.monotonicNow();
    const throttle = async (): Promise<void> => {
      if (elapsedMs(wokeAt, clock.monotonicNow()) >= this.#options.chunkDelayMs) {
        await this.#sleep(this.#options.chunkDelayMs);
        wokeAt = clock.monotonicNow();
      }
      if (this.#isStopped) throw new Error('the scrub was stopped');
    };
    for await (const key of store.findSuspectKeys(throttle)) await this.#verify(key, throttle).then(throttle);
    await this.#verifyCheckpoints();
  }

  /** Retries after a disk error. The store skips lost index entries. */
  async #findNextKey(): Promise<ObjectKey | null> {
    while (!this.#isStopped) {
      try {
        return await this.#deps.store.scanner.findNextKey(this.#cursor);
      } catch {
        this.#deps.onVerified('error');
        await this.#sleep(INDEX_RETRY_MS);
      }
    }
    return null;
  }

  #getMsPerByte(): number {
    const { registers, bodyBytes } = this.#deps.store.totals();
    return this.#options.passDurationMs / (bodyBytes + RECORD_BYTES * Math.max(1, registers));
  }

  /** Verifies a key, and sleeps for the rest of its allotted time. */
  async #visit(key: ObjectKey): Promise<void> {
    const { clock } = this.#deps;
    const { passDurationMs, chunkDelayMs, saveIntervalMs } = this.#options;
    const since = (at: MonotonicMs): number => elapsedMs(at, clock.monotonicNow());
    const startedAt = clock.monotonicNow();
    let wokeAt = startedAt;
    this.#standbyMs = 0;
    const msPerByte = this.#getMsPerByte();
    const rest = async (delayMs: number): Promise<void> => {
      // The upper limit keeps an oversized record or a long stall from overflowing the timer.
      await this.#sleep(Math.min(passDurationMs, Math.max(1, since(wokeAt), delayMs)));
      wokeAt = clock.monotonicNow();
    };
    const bytes = await this.#verify(key, (chunkBytes) => {
      this.#stayAwakeIfBehind();
      return rest(
        chunkBytes === undefined
          ? chunkDelayMs
          : Math.min(chunkDelayMs, this.#getShortestMs(chunkBytes * msPerByte) - since(wokeAt)),
      );
    });
    this.#cursor = key;
    if (since(this.#savedAt) >= saveIntervalMs) await this.#saveProgress().catch(() => undefined);

    let allottedMs = Math.min(passDurationMs, (bytes + RECORD_BYTES) * msPerByte);
    const getLeftMs = (): number =>
      Math.max(this.#getShortestMs(allottedMs), allottedMs - this.#getBacklogMs()) - since(startedAt);
    const neededMs = since(startedAt) - this.#standbyMs + Math.max(1, since(wokeAt));
    this.#recordSample(allottedMs, Math.max(allottedMs / MAX_CATCH_UP_FACTOR, neededMs));
    if (getLeftMs() > MAX_SLEEP_MS) await this.#saveProgress().catch(() => undefined);
    while (getLeftMs() > MAX_SLEEP_MS && !this.#isStopped) {
      await rest(MAX_SLEEP_MS);
      const currentMs = (bytes + RECORD_BYTES) * this.#getMsPerByte();
      // The samples of a nearly empty store would dominate the projection for days.
      if (currentMs < allottedMs / 2) this.#sample = { allottedMs: 0, neededMs: 0 };
      allottedMs = Math.min(allottedMs, currentMs);
    }
    await rest(getLeftMs());
    this.#lagMs = Math.min(passDurationMs * MAX_LAG_FRACTION, this.#lagMs + since(startedAt) - allottedMs);
  }

  #stayAwakeIfBehind(): void {
    if (this.#getBacklogMs() > this.#options.passDurationMs * OVERDUE_FRACTION)
      this.#deps.standby?.requestMaintenance();
  }

  #getShortestMs(allottedMs: number): number {
    return this.#deps.standby?.isInMaintenance() === true
      ? 0
      : Math.min(MAX_CATCH_UP_PAUSE_MS, allottedMs / MAX_CATCH_UP_FACTOR);
  }

  /** Returns the allotted time of the keys that should have been verified by now. */
  #getBacklogMs(): number {
    const isInMaintenance = this.#deps.standby?.isInMaintenance() === true;
    return this.#lagMs + (isInMaintenance ? this.#options.passDurationMs * LEAD_FRACTION : 0);
  }

  #recordSample(allottedMs: number, neededMs: number): void {
    const weight = Math.exp(-Math.max(allottedMs, neededMs) / (this.#options.passDurationMs * SAMPLE_WINDOW_FRACTION));
    this.#sample = {
      allottedMs: this.#sample.allottedMs * weight + allottedMs,
      neededMs: this.#sample.neededMs * weight + neededMs,
    };
  }

  async #verify(key: ObjectKey, throttle: ScrubThrottle): Promise<number> {
    try {
      const { bytes, isIntact } = await this.#deps.store.registers.verify(key, throttle);
      if (this.#isStopped) return bytes;
      this.#deps.onVerified(isIntact ? 'ok' : 'corrupt');
      if (!isIntact) {
        this.#corruptCount++;
        this.#deps.onCorrupt(key);
      }
      return bytes;
    } catch {
      if (!this.#isStopped) this.#deps.onVerified('error');
      return 0;
    }
  }

  async #verifyCheckpoints(): Promise<void> {
    const throttle = async (): Promise<void> => {
      // The checkpoints have no share of the schedule, so no backlog would keep the window open.
      if (this.#deps.standby?.isInMaintenance() === true) this.#deps.standby.requestMaintenance();
      await this.#sleep(this.#options.chunkDelayMs);
      if (this.#isStopped) throw new Error('the scrub was stopped');
    };
    try {
      this.#deps.onVerified((await this.#deps.store.maintenance.verify(throttle)) ? 'ok' : 'corrupt');
    } catch {
      if (!this.#isStopped) this.#deps.onVerified('error');
    }
  }

  /** Sleeps for `delayMs`, and then until any standby has ended. */
  async #sleep(delayMs: number): Promise<void> {
    const { clock, standby } = this.#deps;
    if (this.#isStopped) return;
    await new Promise<void>((resolve) => {
      this.#wake = resolve;
      this.#timer = clock.after(delayMs, resolve);
    });
    if (standby?.isActive() !== true) return;
    const pausedAt = clock.monotonicNow();
    await standby.waitUntilAwake();
    this.#standbyMs += elapsedMs(pausedAt, clock.monotonicNow());
  }

  get #path(): string {
    return `${this.#options.directory}/scrub.json`;
  }

  async #loadProgress(): Promise<void> {
    const file = await openIfExists(this.#deps.disk, this.#path, 'read');
    if (file === null) return;
    const text = (await file.read(0, MAX_PROGRESS_FILE_BYTES).finally(() => file.close())).toString('utf8').trim();
    const { after, lastPassAtMs } = JSON.parse(text) as { after?: unknown; lastPassAtMs?: unknown };
    if (typeof after === 'string' && /^[0-9a-f]{40}$/.test(after)) this.#cursor = after as ObjectKey;
    if (typeof lastPassAtMs === 'number') this.#lastPassAtMs = lastPassAtMs;
  }

  /** Pads to a fixed length, so that an overwrite leaves no trailing bytes. */
  async #saveProgress(): Promise<void> {
    this.#savedAt = this.#deps.clock.monotonicNow();
    const text = JSON.stringify({ after: this.#cursor, lastPassAtMs: this.#lastPassAtMs }).padEnd(128);
    const file =
      (await openIfExists(this.#deps.disk, this.#path, 'update')) ?? (await this.#deps.disk.open(this.#path, 'create'));
    await file.write(0, [Buffer.from(`${text}\n`)]).finally(() => file.close());
  }
}
