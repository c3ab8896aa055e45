/**
 * Saves the keys of the lost items, and has repair verify them again after a restart. A saved key is only a hint: the
 * loss is established anew, so good bytes that have returned meanwhile clear it. Source: protocol#lost-records.
 */
import type { LostItems } from '../../../common/domain/status/lost-items.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';
import type { LocalReplica } from '../../../common/ports/local-replica.ts';
import type { Log } from '../../../common/ports/log.ts';
import type { Repair } from '../../../kv/repair/repair.ts';

export interface LostKeysDeps {
  readonly files: Pick<LocalReplica, 'readState' | 'writeState'>;
  readonly lostItems: LostItems;
  readonly repair: Pick<Repair, 'add' | 'findCause'>;
  readonly sleeper: Sleeper;
  readonly log: Log;
}

/** Half of the repair queue. The scrub finds the others. */
const MAX_SAVED_KEYS = 5_000;
const SAVE_INTERVAL_MS = 1_000;
const RETRY_DELAY_MS = 60_000;

export class LostKeys {
  readonly #deps: LostKeysDeps;
  #restored: readonly ObjectKey[] = [];
  #isDirty = false;
  #saving: Promise<void> | null = null;
  #loading: Promise<void> | null = null;

  constructor(deps: LostKeysDeps) {
    this.#deps = deps;
  }

  start(): void {
    this.#loading = this.#load();
    this.#deps.lostItems.addChangeListener(() => {
      this.#isDirty = true;
      this.#saving ??= this.#save();
    });
  }

  /** Call after stopping the sleeper. */
  async close(): Promise<void> {
    await this.#loading;
    await this.#saving;
  }

  async #load(): Promise<void> {
    const text = await this.#deps.files.readState('lost-keys').catch(() => null);
    this.#restored = (text?.match(/[\da-f]{40}/g) ?? []) as ObjectKey[];
    for (const key of this.#restored) this.#deps.repair.add(key, 'corrupt');
  }

  async #save(): Promise<void> {
    const { files, lostItems, repair, sleeper, log } = this.#deps;
    await this.#loading;
    while (this.#isDirty && !sleeper.isStopped) {
      this.#isDirty = false;
      // A key stays saved while its verification waits, for example for a replica that is down.
      this.#restored = this.#restored.filter((key) => repair.findCause(key) !== null);
      const keys = new Set([...lostItems.list(MAX_SAVED_KEYS).map(({ key }) => key), ...this.#restored]);
      try {
        await files.writeState('lost-keys', [...keys].slice(0, MAX_SAVED_KEYS).join(' '));
        await sleeper.wait(SAVE_INTERVAL_MS);
      } catch (error) {
        log.debug('Failed to save the keys of the lost items', { detail: String(error) });
        this.#isDirty = true;
        await sleeper.wait(RETRY_DELAY_MS);
      }
    }
    this.#saving = null;
  }
}
