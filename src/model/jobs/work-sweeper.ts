/**
 * Finds work through the `work` bit of this node's registers. The bit is replicated with its record, so no work is lost
 * in a restart or a rebalance, and the cost of a sweep follows the amount of work. The owner of a register acts first,
 * and each further replica after a delay, in case the owner lacks the record. Source: protocol#outbox.
 */
import { equalBallots, formatBallot, getBallotWallMs, type Ballot } from '../../common/domain/registers/ballot.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { LocalEntry, LocalReplica } from '../../common/ports/local-replica.ts';
import { isItemFailure } from './item-error.ts';
import type { Backlog, JobMetrics, WorkJob } from './job-metrics.ts';
import type { JobsOptions } from './jobs-options.ts';
import { TaskQueue, type LanePolicy } from './task-queue.ts';
import { createThrottle, NAME_COST, UNTHROTTLED, type Throttle } from './throttle.ts';

export interface Task {
  readonly job: WorkJob;
  readonly bucket: string;
  /** Tasks back off together if they have the same bucket and subscription. */
  readonly subscription?: string;
  /** Two tasks with the same ID, bucket and subscription never run concurrently on one node. */
  readonly id: string;
  /** How long after the register was written the task is due. Until then, the writer may do the work itself. */
  readonly delayMs: number;
  /** When the work arose, in Unix milliseconds, if that may be before the register's latest write. */
  readonly sinceMs?: number;
  /**
   * Must act only on quorum reads. Resolves to the milliseconds until the task is due again, or null if it is done.
   *
   * @param isTakeover - This node is not the owner, which may be doing the same work.
   * @param releaseSlot - See `QueuedTask.run`.
   */
  readonly run: (isTakeover: boolean, releaseSlot?: () => void) => Promise<number | null>;
}

export interface Work {
  readonly tasks: readonly Task[];
  /** The number of undelivered events in the register. */
  readonly events: number;
}

export interface WorkSource {
  /** The maximum number of concurrent tasks of each job and subscription. */
  readonly concurrency: Partial<Record<WorkJob, number>>;
  /** Ascending ranges of register names. Both bounds are exclusive. */
  readonly ranges: readonly (readonly [after: string, before: string | null])[];
  /** How long a register is ignored after it was written, if there is no memory left to track its tasks. */
  readonly untrackedDelayMs: number;
  /** Describes the work in a local register. */
  readonly describe: (name: string) => Promise<Work>;
  /** Receives, after each sweep, the number of events in this node's own ranges by bucket. Must not reject. */
  readonly onEvents?: (events: ReadonlyMap<string, number>) => Promise<void>;
}

export interface WorkSweeperDeps {
  readonly localReplica: LocalReplica;
  readonly clock: Clock;
  readonly scope: TaskScope;
  readonly metrics: JobMetrics;
}

interface Schedule {
  readonly task: Task;
  /** Since when the task has been due, or when it will be, in Unix milliseconds. */
  dueMs: number;
  /** Monotonic milliseconds. */
  notBefore: number;
  attempts: number;
  /** The last attempt failed because of the item itself. */
  isStuck: boolean;
}

interface Item {
  readonly version: Ballot;
  /** Monotonic milliseconds. */
  readonly seenAt: number;
  /** Null until this node needs to know. */
  schedules: readonly Schedule[] | null;
  events: number;
  lastSweep: number;
}

const PAGE_SIZE = 256;
const THROTTLE_PAUSE_MS = 50;
/** An idle sweep still retries a failed `onEvents`, and finds the work that a restore had hidden. */
const MAX_SKIPPED_SWEEPS = 14;
const MAX_RETRY_DELAY_MS = 60_000;
/** Bounds `runAll` if other writers keep adding work. */
const MAX_ROUNDS = 32;
/** Any more queues divide the limits of this many, which bounds a node's connections and memory. */
const MAX_FULL_QUEUES = 4;
/** A backlog of this fraction of the event limit, or of the tracked items, is congestion. */
const CONGESTED_FRACTION = 1 / 4;
/** Each bucket has its own lanes. Source: protocol#outbox, "Stuck deliveries". */
const LANE_POLICIES = {
  // A few failures in a row are normal while some token ranges lack a quorum.
  internal: { concurrency: 8, failuresBeforePause: 4, maxOverdue: 0 },
  // An ActionPacer decides how many of these run.
  paced: { concurrency: 128, failuresBeforePause: 4, maxOverdue: 0 },
  // No number of failures proves that a consumer would reject the next key, so every change gets one attempt.
  first: { concurrency: 8, failuresBeforePause: Infinity, maxOverdue: 96 },
  // Each round continues with the next keys, so that those that still fail after an outage cannot block the rest.
  retry: { concurrency: 8, failuresBeforePause: 16, maxOverdue: 16 },
  stuck: { concurrency: 8, failuresBeforePause: Infinity, maxOverdue: 0 },
} satisfies Record<string, LanePolicy>;

export class WorkSweeper {
  readonly #deps: WorkSweeperDeps;
  readonly #source: WorkSource;
  readonly #options: JobsOptions;
  /** By job and subscription, so that a slow consumer cannot use up the slots of the others. */
  readonly #queues = new Map<string, TaskQueue>();
  readonly #items = new Map<string, Item>();
  readonly #throttle: Throttle;
  /** How long this sweep has spent reading untracked items, and how long it may still wait for busy lanes. */
  #rereadMs = 0;
  #waitBudgetMs = 0;
  #sweepCount = 0;
  #backlogs = new Map<WorkJob, Backlog>();
  /** By subscription and bucket. */
  #deliveries = new Map<string, Map<string, Backlog>>();
  #sweptDeliveries = this.#deliveries;
  #events = new Map<string, number>();
  #stuckCount = 0;
  #sweptStuckCount = 0;
  /** By bucket: the backlog of the last sweep, plus the deliveries that have been announced since. */
  #expected = new Map<string, number>();
  #starvation = Promise.withResolvers<true>();

  constructor(deps: WorkSweeperDeps, source: WorkSource, options: JobsOptions) {
    this.#deps = deps;
    this.#source = source;
    this.#options = options;
    this.#throttle = createThrottle(deps.scope, PAGE_SIZE, THROTTLE_PAUSE_MS);
  }

  /** Returns the undelivered changes in this node's own ranges by subscription and bucket, as of the last sweep. */
  getBacklogs(): ReadonlyMap<string, ReadonlyMap<string, Backlog>> {
    return this.#sweptDeliveries;
  }

  /** The deliveries in this node's own ranges that fail because of their item, as of the last sweep. */
  get stuckCount(): number {
    return this.#sweptStuckCount;
  }

  /** Announces a delivery. A sweep may not end, and so count nothing, while deliveries arise ahead of it. */
  expectDelivery(bucket: string): void {
    this.#expected.set(bucket, (this.#expected.get(bucket) ?? 0) + 1);
  }

  /** Whether background jobs should add fewer deliveries to the bucket's backlog in this node's own ranges. */
  isCongested(bucket: string): boolean {
    const { maxBacklogEvents, maxTrackedItems } = this.#options;
    return (this.#expected.get(bucket) ?? 0) > CONGESTED_FRACTION * Math.min(maxBacklogEvents, maxTrackedItems);
  }

  /** Sweeps until the scope stops. */
  start(): void {
    const { scope } = this.#deps;
    scope.every(this.#options.pollIntervalMs, 'work-sweep', async () => {
      this.#starvation = Promise.withResolvers();
      await this.#sweep();
      const pauseMs = await this.#waitWhileIdle();
      const wasIdle = pauseMs < this.#options.pollIntervalMs;
      if (wasIdle) return pauseMs;
      // Otherwise a bucket could not exceed one full lane of tasks per interval.
      await scope.withTimeout(this.#starvation.promise, pauseMs);
      return 0;
    });
    scope.onStop(() => this.#queues.forEach((queue) => queue.clear()));
  }

  /**
   * Runs the tasks of every local register once, one at a time and without any delay or backoff. Repeats while that
   * produces new work. Returns the number of tasks that failed.
   */
  async runAll(): Promise<number> {
    const visited = new Set<string>();
    const events = new Map<string, number>();
    let failures = 0;
    for (let round = 0, count = -1; round < MAX_ROUNDS && count < visited.size; round++) {
      count = visited.size;
      events.clear();
      for await (const [entry, rank] of this.#listEntries(UNTHROTTLED)) {
        const work = await this.#describe(entry.name);
        if (rank === 0) addEvents(events, work.tasks[0], work.events);
        const visit = `${entry.name} ${formatBallot(entry.version)}`;
        if (visited.has(visit)) continue;
        visited.add(visit);
        for (const task of work.tasks) if (!(await this.#runTask(this.#schedule(entry, task), false))) failures++;
      }
    }
    await this.#source.onEvents?.(events);
    return failures;
  }

  /** Skips the sweeps that would find nothing. Returns the pause until the next one, which keeps their rhythm. */
  async #waitWhileIdle(): Promise<number> {
    const { localReplica, scope, clock } = this.#deps;
    const { pollIntervalMs } = this.#options;
    if (this.#items.size + this.#queues.size > 0) return pollIntervalMs;
    const startedAt = clock.monotonicNow();
    const { promise: whenWork, resolve } = Promise.withResolvers<void>();
    // Subscribes first, because the scan can miss work that arises while it runs.
    const unsubscribe = localReplica.subscribeToWork(resolve);
    try {
      const { entries, next } = await localReplica.scanWork(null, 1);
      if (entries.length > 0 || next !== null) return pollIntervalMs;
      await scope.withTimeout(whenWork, (MAX_SKIPPED_SWEEPS + 0.5) * pollIntervalMs);
    } finally {
      unsubscribe();
    }
    return pollIntervalMs - ((clock.monotonicNow() - startedAt) % pollIntervalMs);
  }

  async #sweep(): Promise<void> {
    const sweep = ++this.#sweepCount;
    this.#waitBudgetMs = this.#rereadMs;
    this.#rereadMs = 0;
    this.#backlogs = new Map();
    this.#deliveries = new Map();
    this.#events = new Map();
    this.#stuckCount = 0;
    for await (const [entry, rank] of this.#listEntries(this.#throttle)) await this.#visit(entry, rank);
    for (const [name, { lastSweep }] of this.#items) if (lastSweep !== sweep) this.#items.delete(name);
    for (const [key, queue] of this.#queues) {
      queue.endSweep();
      if (queue.isIdle) this.#queues.delete(key);
    }
    for (const job of Object.keys(this.#source.concurrency) as WorkJob[])
      this.#deps.metrics.setBacklog(job, this.#backlogs.get(job) ?? { items: 0, ageMs: 0 });
    this.#sweptDeliveries = this.#deliveries;
    this.#expected = new Map(this.#events);
    for (const [bucket, { items }] of this.#deliveries.values().flatMap((buckets) => buckets))
      this.#expected.set(bucket, Math.max(items, this.#expected.get(bucket) ?? 0));
    this.#sweptStuckCount = this.#stuckCount;
    void this.#source.onEvents?.(this.#events);
  }

  async *#listEntries(throttle: Throttle): AsyncGenerator<readonly [LocalEntry, rank: number]> {
    const { localReplica, scope } = this.#deps;
    for (const [first, before] of this.#source.ranges) {
      const isInRange = (name: string): boolean => before === null || compareNames(name, before) < 0;
      for (let after: string | null = first; after !== null && isInRange(after);) {
        const { entries, next } = await localReplica.scanWork(after, PAGE_SIZE);
        for (const entry of entries) {
          const rank = isInRange(entry.name) && !scope.isStopped ? localReplica.getRank(entry.position) : null;
          if (rank !== null) yield [entry, rank];
        }
        await throttle(entries.length * NAME_COST);
        after = scope.isStopped ? null : next;
      }
    }
  }

  async #visit(entry: LocalEntry, rank: number): Promise<void> {
    const { clock } = this.#deps;
    const item = this.#track(entry, rank);
    const takeoverDelayMs = rank * this.#options.takeoverDelayMs;
    if (item === null || clock.monotonicNow() < item.seenAt + takeoverDelayMs) return;
    if (item.schedules === null) {
      const startedAt = clock.monotonicNow();
      const { tasks, events } = await this.#describe(entry.name);
      item.schedules = tasks.map((task) => this.#schedule(entry, task, item.seenAt));
      item.events = events;
      await this.#throttle(1);
      if (!this.#items.has(entry.name)) this.#rereadMs += clock.monotonicNow() - startedAt;
    }
    if (rank === 0) this.#countBacklog(item.schedules, item.events);
    for (const schedule of item.schedules) {
      if (clock.monotonicNow() < schedule.notBefore + takeoverDelayMs) continue;
      // One offer per delay, even if it is refused. Otherwise all replicas would work through the same backlog.
      if (rank > 0) schedule.notBefore = clock.monotonicNow();
      const { bucket, id } = schedule.task;
      const run = async (releaseSlot: () => void): Promise<boolean> =>
        (await this.#runTask(schedule, rank > 0, releaseSlot)) || schedule.isStuck;
      const kind = selectLane(schedule, this.#items.has(entry.name));
      const policy = LANE_POLICIES[kind];
      const [queue, lane] = [this.#getQueue(schedule.task), `${bucket}/${kind}`];
      if (this.#waitBudgetMs > 0) await this.#waitForRoom(queue, lane);
      queue.offer({ lane, policy, id, name: entry.name, run });
    }
  }

  /**
   * Every sweep reads the untracked items again, so draining them at one full lane per sweep would take quadratic time.
   * Waiting for as long as those reads take drains a fixed share instead, and at most doubles the delay of other lanes.
   */
  async #waitForRoom(queue: TaskQueue, lane: string): Promise<void> {
    for (; this.#waitBudgetMs > 0 && queue.isBusy(lane); this.#waitBudgetMs -= THROTTLE_PAUSE_MS)
      await this.#deps.scope.wait(THROTTLE_PAUSE_MS);
  }

  #getQueue({ job, subscription = '' }: Task): TaskQueue {
    const key = `${job}/${subscription}`;
    const getShare = (): number => (subscription === '' ? 1 : Math.min(1, MAX_FULL_QUEUES / this.#queues.size));
    const onStarved = (): void => this.#starvation.resolve(true);
    const queue =
      this.#queues.get(key) ?? new TaskQueue(this.#deps.clock, this.#source.concurrency[job] ?? 1, getShare, onStarved);
    this.#queues.set(key, queue);
    return queue;
  }

  /** Returns the state of a work item, or null if this sweep skips it. */
  #track({ name, version }: LocalEntry, rank: number): Item | null {
    const { clock } = this.#deps;
    const known = this.#items.get(name);
    const item =
      known !== undefined && equalBallots(known.version, version)
        ? known
        : { version, seenAt: clock.monotonicNow(), schedules: null, events: 0, lastSweep: 0 };
    item.lastSweep = this.#sweepCount;
    if (known !== undefined || this.#items.size < this.#options.maxTrackedItems) {
      this.#items.set(name, item);
      return item;
    }
    const { untrackedDelayMs } = this.#source;
    // A ballot that is far ahead says nothing about the register's age.
    const isDue = untrackedDelayMs === 0 || Math.abs(clock.wallNow() - getBallotWallMs(version)) >= untrackedDelayMs;
    return rank === 0 && isDue ? item : null;
  }

  /** A local record that cannot be read has no tasks. The other replicas act on theirs, and repair replaces it. */
  #describe(name: string): Promise<Work> {
    return this.#source.describe(name).catch((error: unknown) => {
      this.#deps.metrics.recordFailure('recovery', null, error);
      return { tasks: [], events: 0 };
    });
  }

  #schedule({ version }: LocalEntry, task: Task, seenAt: number = this.#deps.clock.monotonicNow()): Schedule {
    const nowMs = this.#deps.clock.wallNow();
    // The writer's clock may have been ahead.
    const dueMs = Math.min(getBallotWallMs(version), task.sinceMs ?? nowMs, nowMs) + task.delayMs;
    return { task, dueMs, notBefore: seenAt + Math.max(0, dueMs - nowMs), attempts: 0, isStuck: false };
  }

  #countBacklog(schedules: readonly Schedule[], events: number): void {
    addEvents(this.#events, schedules[0]?.task, events);
    const nowMs = this.#deps.clock.wallNow();
    for (const schedule of schedules) {
      const { task, isStuck } = schedule;
      if (isStuck && task.job === 'outbox') this.#stuckCount++;
      // A delivery is always due, even if the clock has been set back.
      if (task.job === 'outbox') schedule.dueMs = Math.min(schedule.dueMs, nowMs);
      const ageMs = nowMs - schedule.dueMs;
      if (ageMs < 0) continue;
      addToBacklog(this.#backlogs, task.job, ageMs);
      if (task.subscription === undefined) continue;
      const buckets = this.#deliveries.get(task.subscription) ?? new Map<string, Backlog>();
      this.#deliveries.set(task.subscription, buckets);
      addToBacklog(buckets, task.bucket, ageMs);
    }
  }

  async #runTask(schedule: Schedule, isTakeover: boolean, releaseSlot?: () => void): Promise<boolean> {
    const { clock, metrics } = this.#deps;
    const { job, bucket, id, run } = schedule.task;
    let dueInMs: number | null = null;
    let isOk = true;
    try {
      dueInMs = await run(isTakeover, releaseSlot);
      metrics.recordSuccess(job);
      schedule.isStuck = false;
    } catch (error) {
      isOk = false;
      metrics.recordFailure(job, bucket, error);
      schedule.isStuck = isItemFailure(error);
      if (schedule.isStuck && job === 'outbox') metrics.warnAboutStuckDelivery(id, error);
    }
    if (dueInMs !== null) schedule.dueMs = clock.wallNow() + dueInMs;
    // Even after a success, a stale local record keeps its work bit until it is repaired.
    const retryDelayMs = Math.min(MAX_RETRY_DELAY_MS, this.#options.pollIntervalMs * 2 ** schedule.attempts++);
    schedule.notBefore = clock.monotonicNow() + (dueInMs ?? retryDelayMs);
    return isOk;
  }
}

/** @param isTracked - False if earlier attempts would have been forgotten. */
function selectLane({ task, attempts, isStuck }: Schedule, isTracked: boolean): keyof typeof LANE_POLICIES {
  if (isStuck) return 'stuck';
  if (task.job === 'gc') return 'paced';
  if (task.subscription === undefined) return 'internal';
  return attempts === 0 && isTracked ? 'first' : 'retry';
}

function addToBacklog<Key>(backlogs: Map<Key, Backlog>, key: Key, ageMs: number): void {
  const backlog = backlogs.get(key) ?? { items: 0, ageMs: 0 };
  backlogs.set(key, { items: backlog.items + 1, ageMs: Math.max(backlog.ageMs, ageMs) });
}

function addEvents(events: Map<string, number>, task: Task | undefined, count: number): void {
  if (task !== undefined && count > 0) events.set(task.bucket, (events.get(task.bucket) ?? 0) + count);
}
