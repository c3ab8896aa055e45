/**
 * Checks lost bodies again, one at a time, so that the state clears when good bytes return: in a file that an operator
 * has restored, or on any reachable member, such as a previous replica. Source: protocol#lost-bodies.
 */
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { LostItem, LostItems } from '../../common/domain/lost-items.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Log } from '../../common/ports/log.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { findReplicasOf } from '../../cluster/ring/placement.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { RegisterStore } from '../../storage/register-store.ts';
import type { LostBodies } from '../bodies/lost-bodies.ts';
import type { KeyRepair } from './key-repair.ts';

export interface LostBodyRecheckDeps {
  readonly log: Log;
  readonly sleeper: Sleeper;
  readonly store: RegisterStore & { verify(key: ObjectKey, pause: () => Promise<void>): Promise<unknown> };
  readonly views: ViewSource;
  readonly lostBodies: LostBodies;
  readonly lostItems: LostItems;
  readonly keys: Pick<KeyRepair, 'addRecoverable'>;
}

const PASS_INTERVAL_MS = 15_000;
/** Limits the checks to ten per second, so that the interval for each body grows with their number. */
const DELAY_MS_PER_BODY = 100;

export class LostBodyRecheck {
  readonly #deps: LostBodyRecheckDeps;

  constructor(deps: LostBodyRecheckDeps) {
    this.#deps = deps;
  }

  /** Runs until the sleeper is stopped. */
  async run(): Promise<void> {
    const { sleeper, lostItems } = this.#deps;
    while (!sleeper.isStopped) {
      await sleeper.wait(PASS_INTERVAL_MS);
      for (const item of lostItems.list().filter(({ part }) => part === 'body')) {
        await sleeper.wait(DELAY_MS_PER_BODY);
        if (sleeper.isStopped) return;
        await this.#check(item).catch((error: unknown) => {
          if (!(error instanceof DhtError)) throw error;
        });
      }
    }
  }

  async #check({ key, name }: LostItem): Promise<void> {
    const { store, views, lostBodies, lostItems, keys, log } = this.#deps;
    const view = views.current();
    if (view === null) return;
    const { layout, self } = view;
    if (!findReplicasOf(layout, key).all.includes(self)) return lostItems.clear(key, 'body');
    // A file that was restored in place needs no rebuild.
    await store.verify(key, () => Promise.resolve());
    const summary = store.getSummary(key);
    const record = summary && (await store.load(key, summary))?.record;
    if (record?.kind !== 'object') return lostItems.clear(key, 'body');
    const result = await lostBodies.download({ key, name, body: record.body, holders: [], isBackground: true });
    if (result === 'stored' && lostItems.get(key) === null) log.info('A lost body is available again', { key });
    if (result === 'failed') keys.addRecoverable(key);
  }
}
