/**
 * Runs the tasks of one job with bounded concurrency. Tasks are grouped in lanes, which take turns and back off
 * separately, so that a bucket that fails does not delay the others.
 *
 * The queue may refuse or drop any task, because every sweep of the work index offers all due tasks again, in name
 * order. A lane that had to refuse tasks resumes where it stopped, so those with later names do not starve.
 */
import { compareNames } from '../../common/domain/registers/name-order.ts';
import type { Clock } from '../../common/ports/clock.ts';

export interface LanePolicy {
  readonly concurrency: number;
  /** After this many consecutive failures, the lane backs off. */
  readonly failuresBeforePause: number;
  /** How many tasks may keep running without a slot, so that tasks that hang do not block the waiting ones. */
  readonly maxOverdue: number;
}

export interface QueuedTask {
  readonly lane: string;
  /** The same for all tasks of a lane. */
  readonly policy: LanePolicy;
  /** A task is refused while another with the same ID waits or runs in any lane. */
  readonly id: string;
  /** The register in which the sweep found the task. */
  readonly name: string;
  /**
   * Resolves to false if the task failed in a way that the lane's other tasks probably will. Must not reject.
   *
   * @param releaseSlot - Lets the next task start while this one finishes, within `maxOverdue`.
   */
  readonly run: (releaseSlot: () => void) => Promise<boolean>;
}

const MAX_LANE_LENGTH = 1_000;
const MAX_QUEUED_TASKS = 20_000;
const MAX_OVERDUE_TASKS = 128;
/** If no task of a lane starts or ends for this long, its running tasks are overdue. */
const STALL_MS = 900;
const MIN_PAUSE_MS = 1_000;
const MAX_PAUSE_MS = 30_000;

class Lane {
  waiting: QueuedTask[] = [];
  /** The tasks that hold a slot. */
  readonly running = new Set<QueuedTask>();
  overdue = 0;
  /** When a slot was last taken or returned, in monotonic milliseconds. */
  activeAt = -Infinity;
  /** Consecutive failures since the last pause. */
  failures = 0;
  pauseMs = 0;
  pausedUntil = -Infinity;
  /** The lane takes only tasks with later names, until a sweep ends without a refusal. */
  resumeAfter: string | null = null;
  lastStarted: string | null = null;
  hasRefused = false;
  isOffered = false;
  /** The lane has been full since it last ran empty. */
  hasOverflowed = false;

  /** A lane that has been failing runs one task at a time, so that timeouts do not use up the job's slots. */
  get hasFreeSlot(): boolean {
    return this.running.size < (this.pauseMs > 0 ? 1 : (this.waiting[0]?.policy.concurrency ?? 0));
  }
}

export class TaskQueue {
  readonly #clock: Clock;
  readonly #concurrency: number;
  readonly #getShare: () => number;
  readonly #onStarved: () => void;
  readonly #lanes = new Map<string, Lane>();
  /** The IDs of the waiting and running tasks. */
  readonly #ids = new Set<string>();
  /** The lanes that can start a task, in round-robin order. */
  readonly #ready = new Set<Lane>();
  #running = 0;
  #overdue = 0;
  #queued = 0;

  /**
   * @param getShare - The fraction of its concurrency and capacity that the queue may use now.
   * @param onStarved - Called when a healthy lane runs empty although it had to refuse tasks.
   */
  constructor(clock: Clock, concurrency: number, getShare: () => number, onStarved: () => void) {
    this.#clock = clock;
    this.#concurrency = concurrency;
    this.#getShare = getShare;
    this.#onStarved = onStarved;
  }

  /** Whether the queue has no tasks, and no lane is backing off. */
  get isIdle(): boolean {
    return this.#lanes.size === 0;
  }

  offer(task: QueuedTask): void {
    const lane = this.#lanes.get(task.lane) ?? new Lane();
    this.#lanes.set(task.lane, lane);
    lane.isOffered = true;
    if (this.#ids.has(task.id) || (lane.resumeAfter !== null && compareNames(task.name, lane.resumeAfter) <= 0)) return;
    lane.hasOverflowed ||= lane.waiting.length >= MAX_LANE_LENGTH;
    lane.hasRefused ||=
      lane.waiting.length >= MAX_LANE_LENGTH || this.#queued >= this.#scale(MAX_QUEUED_TASKS) || this.#isPaused(lane);
    if (lane.hasRefused) return;
    lane.resumeAfter = task.name;
    this.#ids.add(task.id);
    lane.waiting.push(task);
    this.#queued++;
    this.#startTasks(lane);
  }

  /** Whether the lane is about to refuse its first task of this sweep, although it is making progress. */
  isBusy(key: string): boolean {
    const lane = this.#lanes.get(key);
    if (lane === undefined || lane.hasRefused || this.#clock.monotonicNow() - lane.activeAt >= STALL_MS) return false;
    return lane.waiting.length >= MAX_LANE_LENGTH || this.#queued >= this.#scale(MAX_QUEUED_TASKS);
  }

  /** Call after each sweep. */
  endSweep(): void {
    for (const [key, lane] of this.#lanes) {
      this.#releaseOverdue(lane);
      const isEmpty = lane.running.size + lane.overdue + lane.waiting.length === 0;
      if (!lane.isOffered && isEmpty && !this.#isPaused(lane)) this.#lanes.delete(key);
      if (!lane.hasRefused) lane.resumeAfter = null;
      lane.hasRefused = false;
      lane.isOffered = false;
    }
  }

  /** Drops the tasks that have not started. */
  clear(): void {
    for (const lane of this.#lanes.values()) this.#dropWaiting(lane);
  }

  #releaseOverdue(lane: Lane): void {
    if (lane.running.size === 0 || this.#clock.monotonicNow() - lane.activeAt < STALL_MS) return;
    this.#releaseSlots(lane, lane.running);
  }

  #releaseSlots(lane: Lane, tasks: Iterable<QueuedTask>): void {
    for (const task of tasks) {
      if (lane.overdue >= task.policy.maxOverdue || this.#overdue >= this.#scale(MAX_OVERDUE_TASKS)) break;
      if (!lane.running.delete(task)) continue;
      lane.overdue++;
      this.#running--;
      this.#overdue++;
    }
    this.#startTasks(lane);
  }

  #startTasks(changed: Lane): void {
    this.#ready.add(changed);
    for (const lane of this.#ready) {
      if (this.#running >= this.#scale(this.#concurrency)) return;
      this.#ready.delete(lane);
      const task = lane.hasFreeSlot ? lane.waiting.shift() : undefined;
      if (task === undefined) continue;
      this.#ready.add(lane);
      void this.#run(lane, task);
    }
  }

  async #run(lane: Lane, task: QueuedTask): Promise<void> {
    this.#queued--;
    this.#running++;
    lane.running.add(task);
    lane.activeAt = this.#clock.monotonicNow();
    lane.lastStarted = task.name;
    const isOk = await task.run(() => this.#releaseSlots(lane, [task]));
    if (lane.running.delete(task)) {
      this.#running--;
      lane.activeAt = this.#clock.monotonicNow();
    } else {
      this.#overdue--;
      lane.overdue--;
    }
    this.#ids.delete(task.id);
    lane.failures = isOk ? 0 : lane.failures + 1;
    if (isOk) lane.pauseMs = 0;
    else if (lane.failures >= task.policy.failuresBeforePause && !this.#isPaused(lane)) this.#pause(lane);
    this.#startTasks(lane);
    if (!isOk || !lane.hasOverflowed || lane.waiting.length > 0) return;
    lane.hasOverflowed = false;
    this.#onStarved();
  }

  #pause(lane: Lane): void {
    lane.failures = 0;
    lane.pauseMs = Math.min(MAX_PAUSE_MS, Math.max(MIN_PAUSE_MS, 2 * lane.pauseMs));
    lane.pausedUntil = this.#clock.monotonicNow() + lane.pauseMs;
    lane.resumeAfter = lane.lastStarted;
    lane.hasRefused = true;
    this.#dropWaiting(lane);
  }

  #scale(limit: number): number {
    return Math.max(1, Math.floor(limit * this.#getShare()));
  }

  #isPaused(lane: Lane): boolean {
    return this.#clock.monotonicNow() < lane.pausedUntil;
  }

  #dropWaiting(lane: Lane): void {
    for (const { id } of lane.waiting) this.#ids.delete(id);
    this.#queued -= lane.waiting.length;
    lane.waiting = [];
  }
}
