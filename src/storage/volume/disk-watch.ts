/**
 * Disk watch: whether the disk answers, and how long syncs take. It stands between the store and the disk.
 *
 *   ok --a sync takes longer than slowMs--> slow --calmMs without one--> ok
 *   any --a sync takes longer than stuckMs--> the node ends: others can do its work, it can't
 *   any --it is asked, and answers nothing at all for silentMs--> silent --for silentMaxMs--> the node ends
 *
 * Each answer is progress, so a start that has much to read may take as long as it needs.
 *
 * Slow is told to peers with each ping: they ask this node last. In idle times a probe of 4 KiB is written and synced,
 * so that a disk that went bad unused is found before a client finds it. A look that comes late means that the process
 * stood still: what is under way is timed anew then, and nobody is accused.
 *
 * Cost: one timer twice a second while syncs are under way, one small sync each `probeMs` in which nothing else was
 * synced.
 * Source: protocol#overload.
 */
import { elapsedMs, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { SlotMap } from '../../common/domain/slot-map.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Disk, DiskFile, DiskLock, DiskSpace } from '../../common/ports/disk.ts';
import { isTemporary, openIfThere } from '../bodies/body-disk.ts';

export interface DiskWatchDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  /** A sync ended, well or not, after so long. */
  readonly onSync: (durationMs: number, isOk: boolean) => void;
  /** Called once, when a sync takes so long that it has to be given up, or the probe's failed: the process must end. */
  readonly onFailure: (error: unknown) => void;
  /** It has become silent; null: it answers again. */
  readonly onSilence: (silence: DiskSilence | null) => void;
}

export interface DiskSilence {
  /** The file or directory whose operation has waited longest. */
  readonly path: string;
  readonly forMs: number;
}

export interface DiskWatchOptions {
  /** Milliseconds of a sync above which the disk is slow. */
  readonly slowMs: number;
  /** Milliseconds without a slow sync until it is ok again. */
  readonly calmMs: number;
  /** Milliseconds of a sync after which the process ends. */
  readonly stuckMs: number;
  /** Milliseconds between two looks at the syncs under way. */
  readonly lookMs: number;
  /** Milliseconds without any sync after which one is tried. */
  readonly probeMs: number;
  /** Milliseconds without any answer, though one is awaited, after which that is reported. */
  readonly silentMs: number;
  /**
   * The same, after which the process ends. Higher: a file server may be away longer; lower: the next start comes
   * sooner.
   */
  readonly silentMaxMs: number;
}

interface Sync {
  beganAt: MonotonicMs;
}

interface Asked {
  readonly path: string;
}

const PROBE_BYTES = 4096;
/** Looks that come later than this many intervals tell of a process that stood still. */
const LATE_LOOKS = 4;

export class DiskWatch {
  /** The disk, timed. */
  readonly disk: Disk;
  readonly #deps: DiskWatchDeps;
  readonly #options: DiskWatchOptions;
  readonly #underWay = new SlotMap<Sync>();
  /** Every operation that waits for its answer, the oldest first. */
  readonly #asked = new SlotMap<Asked>();
  /** When there was an answer last, or none was awaited yet. */
  #answeredAt: MonotonicMs;
  #isSilent = false;
  #lastSlowAt: MonotonicMs | null = null;
  #lastSyncAt: MonotonicMs;
  #nextLookAt: MonotonicMs;
  #probe: { readonly directory: string; file: DiskFile | null; running: Promise<void> | null } | null = null;
  #timer: Timer;
  #isOver = false;

  constructor(deps: DiskWatchDeps, options: DiskWatchOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#lastSyncAt = deps.clock.monotonicNow();
    this.#nextLookAt = this.#lastSyncAt;
    this.#answeredAt = this.#lastSyncAt;
    this.disk = new TimedDisk(deps.disk, {
      time: (sync) => this.#time(sync),
      ask: (path, operation) => this.#ask(path, operation),
    });
    this.#timer = this.#lookLater();
  }

  get isSlow(): boolean {
    if (this.#isSilent) return true;
    return (
      this.#lastSlowAt !== null && elapsedMs(this.#lastSlowAt, this.#deps.clock.monotonicNow()) < this.#options.calmMs
    );
  }

  /** Null: it answers, or nothing is asked of it. */
  get silence(): DiskSilence | null {
    const [oldest] = this.#asked.values();
    if (oldest === undefined || !this.#isSilent) return null;
    return { path: oldest.path, forMs: elapsedMs(this.#answeredAt, this.#deps.clock.monotonicNow()) };
  }

  /** From now on the disk is tried in idle times, with a file in that directory. */
  probeIn(directory: string): void {
    this.#probe = { directory, file: null, running: null };
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    this.#timer.cancel();
    const probe = this.#probe;
    this.#probe = null;
    await probe?.running;
    await probe?.file?.close();
  }

  #ask<T>(path: string, operation: () => Promise<T>): Promise<T> {
    if (this.#asked.size === 0) this.#answeredAt = this.#deps.clock.monotonicNow();
    const number = this.#asked.add({ path });
    this.#lookWithin(this.#options.silentMs);
    const answer = operation();
    const answered = (): void => {
      this.#asked.delete(number);
      this.#answeredAt = this.#deps.clock.monotonicNow();
    };
    answer.then(answered, answered);
    return answer;
  }

  async #time(sync: () => Promise<void>): Promise<void> {
    const { clock } = this.#deps;
    const timed: Sync = { beganAt: clock.monotonicNow() };
    const number = this.#underWay.add(timed);
    this.#lookWithin(this.#options.lookMs);
    let isOk = false;
    try {
      await sync();
      isOk = true;
    } finally {
      this.#underWay.delete(number);
      const now = clock.monotonicNow();
      const durationMs = elapsedMs(timed.beganAt, now);
      this.#lastSyncAt = now;
      if (durationMs > this.#options.slowMs) this.#lastSlowAt = now;
      this.#deps.onSync(durationMs, isOk);
    }
  }

  /** While nothing is asked of the disk, the next look is for the probe. */
  #lookLater(): Timer {
    const { lookMs, probeMs } = this.#options;
    const isAtRest = this.#asked.size === 0 && this.#underWay.size === 0 && !this.#isSilent;
    const idleMs = elapsedMs(this.#lastSyncAt, this.#deps.clock.monotonicNow());
    return this.#lookAfter(isAtRest ? Math.max(lookMs, probeMs - idleMs) : lookMs);
  }

  /** Something is asked of the disk, which can't be late earlier than that. */
  #lookWithin(delayMs: number): void {
    if (this.#isOver || elapsedMs(this.#deps.clock.monotonicNow(), this.#nextLookAt) <= delayMs) return;
    this.#timer.cancel();
    this.#timer = this.#lookAfter(delayMs);
  }

  #lookAfter(delayMs: number): Timer {
    this.#nextLookAt = plusMs(this.#deps.clock.monotonicNow(), delayMs);
    return this.#deps.clock.after(delayMs, () => {
      this.#look();
      if (!this.#isOver) this.#timer = this.#lookLater();
    });
  }

  #look(): void {
    const { slowMs, stuckMs, lookMs, probeMs } = this.#options;
    const now = this.#deps.clock.monotonicNow();
    const stoodStill = elapsedMs(this.#nextLookAt, now) > LATE_LOOKS * lookMs;
    for (const sync of this.#underWay.values()) {
      if (stoodStill) sync.beganAt = now;
      const ageMs = elapsedMs(sync.beganAt, now);
      if (ageMs > slowMs) this.#lastSlowAt = now;
      if (ageMs <= stuckMs) continue;
      this.#fail(new Error(`the disk has not answered a sync for ${Math.round(ageMs / 1000)} s`));
      return;
    }
    if (stoodStill) this.#answeredAt = now;
    this.#lookAtSilence(now);
    if (!this.#isOver && this.#underWay.size === 0 && elapsedMs(this.#lastSyncAt, now) >= probeMs) this.#tryDisk();
  }

  #lookAtSilence(now: MonotonicMs): void {
    const { silentMs, silentMaxMs } = this.#options;
    const forMs = this.#asked.size === 0 ? 0 : elapsedMs(this.#answeredAt, now);
    if (forMs >= silentMs !== this.#isSilent) {
      this.#isSilent = !this.#isSilent;
      this.#deps.onSilence(this.silence);
    }
    if (forMs >= silentMaxMs)
      this.#fail(
        new Error(
          `the disk has answered nothing for ${Math.round(forMs / 1000)} s, first of all for ` +
            `${this.silence?.path ?? ''}`,
        ),
      );
  }

  #tryDisk(): void {
    const probe = this.#probe;
    if (probe === null || probe.running !== null) return;
    // The whole of it is timed: a disk may also get stuck before it comes to the sync.
    probe.running = this.#time(() => this.#writeProbe(probe))
      .catch((error: unknown) => {
        if (!isTemporary(error) && !this.#isOver) this.#fail(error);
      })
      .finally(() => {
        probe.running = null;
      });
  }

  async #writeProbe(probe: { readonly directory: string; file: DiskFile | null }): Promise<void> {
    const path = `${probe.directory}/probe`;
    const { disk } = this.#deps;
    probe.file ??= (await openIfThere(disk, path, 'update')) ?? (await disk.open(path, 'create'));
    await probe.file.write(0, [Buffer.alloc(PROBE_BYTES, 1)]);
    await probe.file.sync();
  }

  #fail(error: unknown): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#timer.cancel();
    this.#deps.onFailure(error);
  }
}

interface Watching {
  /** Times a sync. */
  time(sync: () => Promise<void>): Promise<void>;
  /** Notes that the disk is asked for something. */
  ask<T>(path: string, operation: () => Promise<T>): Promise<T>;
}

class TimedDisk implements Disk {
  readonly #disk: Disk;
  readonly #watching: Watching;

  constructor(disk: Disk, watching: Watching) {
    this.#disk = disk;
    this.#watching = watching;
  }

  makeDirectory(path: string): Promise<void> {
    return this.#watching.ask(path, () => this.#disk.makeDirectory(path));
  }
  list(path: string): Promise<string[]> {
    return this.#watching.ask(path, () => this.#disk.list(path));
  }
  async open(path: string, mode: 'create' | 'read' | 'update'): Promise<DiskFile> {
    return new TimedFile(path, await this.#watching.ask(path, () => this.#disk.open(path, mode)), this.#watching);
  }
  rename(from: string, to: string): Promise<void> {
    return this.#watching.ask(to, () => this.#disk.rename(from, to));
  }
  remove(path: string): Promise<void> {
    return this.#watching.ask(path, () => this.#disk.remove(path));
  }
  syncDirectory(path: string): Promise<void> {
    return this.#watching.time(() => this.#watching.ask(path, () => this.#disk.syncDirectory(path)));
  }
  space(path: string): Promise<DiskSpace> {
    return this.#watching.ask(path, () => this.#disk.space(path));
  }
  lock(directory: string): Promise<DiskLock> {
    return this.#watching.ask(directory, () => this.#disk.lock(directory));
  }
}

class TimedFile implements DiskFile {
  readonly #path: string;
  readonly #file: DiskFile;
  readonly #watching: Watching;

  constructor(path: string, file: DiskFile, watching: Watching) {
    this.#path = path;
    this.#file = file;
    this.#watching = watching;
  }

  read(position: number, length: number): Promise<Buffer> {
    return this.#watching.ask(this.#path, () => this.#file.read(position, length));
  }
  write(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    return this.#watching.ask(this.#path, () => this.#file.write(position, chunks));
  }
  writeDurably(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    return this.#watching.time(() => this.#watching.ask(this.#path, () => this.#file.writeDurably(position, chunks)));
  }
  sync(): Promise<void> {
    return this.#watching.time(() => this.#watching.ask(this.#path, () => this.#file.sync()));
  }
  truncate(length: number): Promise<void> {
    return this.#watching.ask(this.#path, () => this.#file.truncate(length));
  }
  size(): Promise<number> {
    return this.#watching.ask(this.#path, () => this.#file.size());
  }
  close(): Promise<void> {
    return this.#watching.ask(this.#path, () => this.#file.close());
  }
}
