/**
 * Checks lost bodies again, one at a time, so that the state clears when good bytes return: in a file that an operator
 * has restored, or on any reachable member, such as a previous replica. Source: protocol#lost-bodies.
 */
import { MAX_LOST_ITEMS, type LostItem, type LostItems } from '../../common/domain/status/lost-items.ts';
import { RetryQueue } from '../../common/pacing/retry-queue.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Log } from '../../common/ports/log.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { findReplicasOf } from '../../cluster/ring/placement.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Store } from '../../storage/io/store.ts';
import type { ScrubTarget } from '../../storage/maintenance/scrub.ts';
import type { LostBodies } from '../bodies/repair/lost-bodies.ts';

export interface LostBodyRecheckDeps {
  readonly log: Log;
  readonly scope: TaskScope;
  readonly store: Pick<Store, 'registers'> & Pick<ScrubTarget, 'registers'>;
  readonly views: ViewSource;
  readonly lostBodies: LostBodies;
  readonly lostItems: LostItems;
  /** Called if a body could not be downloaded, and its loss is no longer proven. */
  readonly onRecoverable: (key: ObjectKey) => void;
}

const RECHECK_DELAY_MS = 15_000;
/** Limits the checks to ten per second, so that the interval for each body grows with their number. */
const DELAY_MS_PER_BODY = 100;

export class LostBodyRecheck {
  readonly #deps: LostBodyRecheckDeps;

  constructor(deps: LostBodyRecheckDeps) {
    this.#deps = deps;
  }

  /** Checks each body that is reported lost from now on, until the scope stops. */
  start(): void {
    const { scope, lostItems } = this.#deps;
    const queue = new RetryQueue<ObjectKey>(
      { scope, attempt: (key) => this.#attempt(key) },
      // A key stays queued until its next check, also if the loss has ended.
      { pendingMax: 2 * MAX_LOST_ITEMS, workersMax: 1, delayMinMs: RECHECK_DELAY_MS, delayMaxMs: RECHECK_DELAY_MS },
    );
    lostItems.addChangeListener((key) => {
      if (lostItems.get(key)?.part === 'body') queue.add(key);
    });
  }

  /** Resolves to true once the body is no longer lost. */
  async #attempt(key: ObjectKey): Promise<boolean> {
    const { scope, lostItems } = this.#deps;
    const item = lostItems.get(key);
    if (item?.part !== 'body') return true;
    await scope.wait(DELAY_MS_PER_BODY);
    if (!scope.isStopped) await this.#deps.store.registers.hold(key, () => this.#check(item));
    return lostItems.get(key)?.part !== 'body';
  }

  async #check({ key, name }: LostItem): Promise<void> {
    const { store, views, lostBodies, lostItems, onRecoverable, log } = this.#deps;
    const view = views.current();
    if (view === null) return;
    const { layout, self } = view;
    if (!findReplicasOf(layout, key).all.includes(self)) return lostItems.clear(key, 'body');
    // A file that was restored in place needs no rebuild.
    await store.registers.verify(key, () => Promise.resolve());
    const summary = store.registers.getSummary(key);
    const record = summary && (await store.registers.load(key, summary))?.record;
    if (record?.kind !== 'object') return lostItems.clear(key, 'body');
    const result = await lostBodies.download({ key, name, body: record.body, holders: [], isBackground: true });
    if (result === 'stored' && lostItems.get(key) === null) log.info('A lost body is available again', { key });
    if (result === 'failed') onRecoverable(key);
  }
}
