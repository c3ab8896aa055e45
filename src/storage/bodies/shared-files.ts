/**
 * Tracks which stored bodies are hard links to the same file, so that the file counts once toward disk usage. Used only
 * for reporting: the file system frees the data when its last link is removed.
 */
import type { BodyId } from '../../common/domain/ids.ts';

interface SharedFile {
  readonly size: number;
  /** At least two. */
  readonly links: Set<BodyId>;
}

/** About 200 bytes each. Further links count as files of their own, which overstates the usage. */
export const MAX_SHARED_LINKS = 32_768;

export class SharedFiles {
  readonly #files = new Map<BodyId, SharedFile>();
  #savedBytes = 0;

  /** The total size of all links except one per file. */
  get savedBytes(): number {
    return this.#savedBytes;
  }

  /** Records that `bodyId` is a new link to the file of `sourceId`. */
  add(sourceId: BodyId, bodyId: BodyId, size: number): void {
    this.remove(bodyId);
    if (this.#files.size >= MAX_SHARED_LINKS) return;
    const file = this.#files.get(sourceId) ?? { size, links: new Set([sourceId]) };
    file.links.add(bodyId);
    this.#files.set(sourceId, file).set(bodyId, file);
    this.#savedBytes += file.size;
  }

  /** Like `add`, for an existing link, which keeps the links that have been made to it. */
  merge(sourceId: BodyId, bodyId: BodyId, size: number): void {
    const links = this.#files.get(bodyId)?.links ?? new Set([bodyId]);
    if (!links.has(sourceId)) for (const linkId of [...links]) this.add(sourceId, linkId, size);
  }

  /** Does nothing if the body shares no file. */
  remove(bodyId: BodyId): void {
    const file = this.#files.get(bodyId);
    if (file === undefined) return;
    this.#files.delete(bodyId);
    file.links.delete(bodyId);
    this.#savedBytes -= file.size;
    if (file.links.size === 1) for (const lastId of file.links) this.#files.delete(lastId);
  }
}
