/**
 * Tracks which bodies are known to be corrupt. Such a body stays in place and keeps serving its intact chunks until
 * a rebuilt one replaces it, but it does not count as a stored replica.
 *
 * Each mark is also an empty file, `repair/<body ID>.<kind>`, so that a restart resumes the repair. Writing it is best
 * effort: the next read or scrub restores a lost mark, and verification clears a stale one.
 *
 * Memory and `repair/` hold a limited number of marks, which can be found without a key. No mark may be dropped, or a
 * partial copy would count as a replica, so `LocalBodies` moves the excess into the index entries. A staged body has no
 * entry, but their number is limited too.
 *
 * Source: protocol#corruption.
 */
import { isValidId, type BodyId } from '../../common/domain/ids.ts';
import { SerialQueue } from '../../common/pacing/serial-queue.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { DamageKind } from '../log/log-record.ts';
import { getRepairDirectory } from './body-format.ts';
import { removeIfExists } from '../io/disk-errors.ts';

export interface DamageMark {
  readonly kind: DamageKind;
  /** Offset of the read that failed. 0 after a restart, and for a mark in the index. */
  readonly offset: number;
}

/**
 * Loads the marks, and removes the temporary links that a crash left in the same directory.
 *
 * @param names - The files in `repair/`.
 */
export async function loadDamageMarks(
  disk: Disk,
  directory: string,
  names: readonly string[],
): Promise<ReadonlyMap<BodyId, DamageMark>> {
  const marks = new Map<BodyId, DamageMark>();
  for (const name of names) {
    const [id = '', kind] = name.split('.');
    if (!isValidId(id)) continue;
    if (kind === 'link') await disk.remove(`${getRepairDirectory(directory)}/${name}`).catch(() => undefined);
    if (kind === 'corrupt' || kind === 'mismatch') marks.set(id as BodyId, { kind, offset: 0 });
  }
  return marks;
}

export const CORRUPT: DamageMark = { kind: 'corrupt', offset: 0 };
export const MARKS: Readonly<Record<DamageKind, DamageMark>> = {
  corrupt: CORRUPT,
  mismatch: { kind: 'mismatch', offset: 0 },
};

export class DamageMarks {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #marks = new Map<BodyId, DamageMark>();
  readonly #updates = new SerialQueue();

  /** @param directory - The node's data directory. */
  constructor(disk: Disk, directory: string) {
    this.#disk = disk;
    this.#directory = getRepairDirectory(directory);
  }

  get size(): number {
    return this.#marks.size;
  }

  get(bodyId: BodyId): DamageMark | undefined {
    return this.#marks.size === 0 ? undefined : this.#marks.get(bodyId);
  }

  /** Adds a mark that is already on disk. */
  restore(bodyId: BodyId, mark: DamageMark): void {
    this.#marks.set(bodyId, mark);
  }

  /** Returns false if the body was already marked. A `mismatch` is never downgraded. */
  add(bodyId: BodyId, mark: DamageMark): boolean {
    const previous = this.#marks.get(bodyId);
    if (previous?.kind !== 'mismatch') this.#marks.set(bodyId, mark);
    if (previous?.kind !== this.#marks.get(bodyId)?.kind)
      this.#update(async () => {
        await this.#disk.makeDirectory(this.#directory);
        await (await this.#disk.open(`${this.#directory}/${bodyId}.${mark.kind}`, 'create')).close();
        await this.#disk.syncDirectory(this.#directory);
      });
    return previous === undefined;
  }

  /** Replaces the mark of a body that has a new file. */
  reset(bodyId: BodyId, isPartial: boolean): void {
    if (!isPartial || this.get(bodyId)?.kind !== 'corrupt') this.delete(bodyId);
    if (isPartial) this.add(bodyId, CORRUPT);
  }

  /** @param whenMoved - Resolves when the index has the mark durably. The file stays until then. */
  delete(bodyId: BodyId, whenMoved?: Promise<void>): void {
    if (!this.#marks.delete(bodyId)) return;
    this.#update(async () => {
      if (whenMoved !== undefined) await whenMoved;
      for (const kind of ['corrupt', 'mismatch'])
        await removeIfExists(this.#disk, `${this.#directory}/${bodyId}.${kind}`);
      await this.#disk.syncDirectory(this.#directory);
    });
  }

  /** Waits for the updates started so far. Never rejects. */
  flush(): Promise<void> {
    return this.#updates.drain();
  }

  #update(change: () => Promise<void>): void {
    this.#updates.run(change).catch(() => undefined);
  }
}
