/**
 * What the operating system would reclaim if a node's process ended: its timers, files, locks and sockets. Closing
 * them ends the node as a crash would, and leaves the other nodes of the process running.
 */
import type { Timer } from '../../../common/ports/clock.ts';
import type { DriveIo } from '../disk/drive-io.ts';
import { NodeClock } from '../node-clock.ts';

const NO_TIMER: Timer = { cancel: () => undefined };

class StoppableClock extends NodeClock {
  /** A pending timer would keep all of the node's memory alive. Null once stopped. */
  #timers: Set<Timer> | null = new Set();

  override after(delayMs: number, fn: () => void): Timer {
    const timers = this.#timers;
    if (timers === null) return NO_TIMER;
    if (delayMs === 0) return super.after(0, () => this.#timers && fn());
    const timer = super.after(delayMs, () => {
      timers.delete(timer);
      fn();
    });
    timers.add(timer);
    return { cancel: () => void (timers.delete(timer) && timer.cancel()) };
  }

  stop(): void {
    for (const timer of this.#timers ?? []) timer.cancel();
    this.#timers = null;
  }
}

export class NodeResources {
  readonly clock = new StoppableClock();
  readonly io: DriveIo;
  /** Null once closed. */
  #closers: (() => unknown)[] | null = [];

  constructor(io: DriveIo) {
    this.io = io;
  }

  /** Has `close` call this, without waiting for it. A node that is still starting may be closed already. */
  defer(close: () => unknown): void {
    if (this.#closers === null) close();
    else this.#closers.push(close);
  }

  /** Resolves when another node can open the drive. Call it once. */
  close(): Promise<void> {
    const closers = this.#closers ?? [];
    this.#closers = null;
    this.clock.stop();
    const released = this.io.close();
    for (const close of closers.reverse()) close();
    return released;
  }
}
