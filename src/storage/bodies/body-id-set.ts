/** The IDs of listed body files, each with a mark. They are packed at 17 bytes each, outside the JavaScript heap. */
import type { BodyId } from '../../common/domain/ids.ts';
import { getDirectoryPrefix } from './body-format.ts';

const ID_BYTES = 16;
/** An ID, then its mark. */
const ENTRY_BYTES = ID_BYTES + 1;

export class BodyIdSet {
  /** Sorted entries, by directory. */
  readonly #directories = new Map<string, Buffer>();
  readonly #wanted = Buffer.alloc(ID_BYTES);

  get isEmpty(): boolean {
    return this.#directories.size === 0;
  }

  /** Adds all IDs of one directory, unmarked. */
  addDirectory(bodyIds: readonly BodyId[]): void {
    const [first] = bodyIds;
    if (first === undefined) return;
    const entries = Buffer.from(bodyIds.toSorted().join('00') + '00', 'hex');
    this.#directories.set(getDirectoryPrefix(first), entries);
  }

  /** Marks an ID. Returns false if it is not in the set. */
  mark(bodyId: BodyId): boolean {
    const entries = this.#directories.get(getDirectoryPrefix(bodyId));
    if (entries === undefined) return false;
    this.#wanted.write(bodyId, 'hex');
    let low = 0;
    let high = entries.length / ENTRY_BYTES;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const offset = middle * ENTRY_BYTES;
      const order = this.#wanted.compare(entries, offset, offset + ID_BYTES);
      if (order === 0) {
        entries[offset + ID_BYTES] = 1;
        return true;
      }
      if (order > 0) low = middle + 1;
      else high = middle;
    }
    return false;
  }

  *listUnmarked(): Generator<BodyId, void> {
    for (const entries of this.#directories.values())
      for (let offset = 0; offset < entries.length; offset += ENTRY_BYTES)
        if (entries[offset + ID_BYTES] === 0) yield entries.toString('hex', offset, offset + ID_BYTES) as BodyId;
  }
}
