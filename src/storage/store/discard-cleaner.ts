/** Removes the rows of the registers that a layout has discarded, in the background. */
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { LocalBodies } from '../bodies/local-bodies.ts';
import type { WriteAheadLog } from '../log/write-ahead-log.ts';
import { listRecordKeys, type LogRecord } from '../log/log-record.ts';
import type { SpaceGuard } from '../space/space-guard.ts';
import type { StoreState } from '../index/store-state.ts';
import type { ChangeWriter } from './change-writer.ts';

export interface DiscardCleanerDeps {
  readonly clock: Clock;
  readonly operatorLog: Log;
  readonly log: WriteAheadLog;
  readonly state: StoreState;
  readonly space: SpaceGuard;
  readonly changes: ChangeWriter;
  readonly bodies: LocalBodies;
}

const DISCARD_RETRY_MS = 10_000;

export class DiscardCleaner {
  readonly #deps: DiscardCleanerDeps;

  #isRunning = false;
  #retryTimer: Timer | null = null;
  #isClosing = false;

  constructor(deps: DiscardCleanerDeps) {
    this.#deps = deps;
  }

  /** Does nothing if it is running, or if nothing is discarded. */
  start(): void {
    const { clock, operatorLog } = this.#deps;
    if (this.#isRunning || this.#isClosing || this.#deps.state.index.discards.spans.length === 0) return;
    this.#isRunning = true;
    const repeat = (): void => {
      this.#isRunning = false;
      this.start();
    };
    const commit = async (record: LogRecord): Promise<void> => {
      await this.#deps.state.index.hold(listRecordKeys(record), () => this.#deps.changes.commit(record, null, 'none'));
      // Otherwise the next batches would retain more inline shards than memory should hold.
      await this.#deps.bodies.inline.moveExcess();
    };
    const retryLater = (): void => {
      if (!this.#isClosing) this.#retryTimer = clock.after(DISCARD_RETRY_MS, repeat);
    };
    // The sweeper cannot delete the shard of a hidden row, and catch-up may need its space.
    const mayDefer = this.#deps.space.view().level === 'ample';
    this.#deps.state.dropDiscarded(commit, mayDefer).then(
      (isComplete) => (isComplete ? repeat() : retryLater()),
      (error: unknown) => {
        if (this.#isClosing || this.#deps.log.failure !== null) return;
        operatorLog.warn('Failed to remove discarded registers from the index; retrying', { detail: String(error) });
        retryLater();
      },
    );
  }

  stop(): void {
    this.#isClosing = true;
    this.#retryTimer?.cancel();
  }
}
