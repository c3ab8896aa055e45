/**
 * Keeps the first name of a body file that has got a hard link. When a version becomes noncurrent, its file gets a new
 * name and loses the old one, so a plain copy that has listed the directory before would have neither. One name per
 * file suffices, because it has existed since before the first link, and a salvage finds a body under any name.
 *
 * The name takes no space, because it goes with the last of the links.
 *
 * Source: protocol#plain-copies.
 */
import { getLinkPrefix, type BodyId } from '../../common/domain/ids.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { getBodiesDirectory, getBodyPath, parseBodyFileName } from '../bodies/body-format.ts';
import { RetainingDisk } from './retaining-disk.ts';

interface LinkedFile {
  readonly firstId: BodyId;
  /** The later names that exist. */
  readonly linkIds: Set<BodyId>;
  /** When the last of them was made, in Unix milliseconds. */
  readonly linkedAtMs: number;
}

export class LinkRetainingDisk extends RetainingDisk {
  /** The number of links that are being tracked. */
  linkCount = 0;
  readonly #clock: Clock;
  readonly #directory: string;
  /** By link prefix, least recently linked first. */
  readonly #files = new Map<string, LinkedFile>();

  /** @param directory - The node's data directory. */
  constructor(disk: Disk, clock: Clock, directory: string) {
    super(disk);
    this.#clock = clock;
    this.#directory = directory;
    this.retains = (path) => {
      const bodyId = this.#parse(path);
      return bodyId !== null && this.#files.get(getLinkPrefix(bodyId))?.firstId === bodyId;
    };
  }

  /** When the least recently linked file got its last link, or null if there is none. */
  get oldestLinkMs(): number | null {
    return this.#files.values().next().value?.linkedAtMs ?? null;
  }

  override async link(from: string, to: string): Promise<void> {
    await super.link(from, to);
    const [sourceId, linkId] = [this.#parse(from), this.#parse(to)];
    if (sourceId === null || linkId === null) return;
    const prefix = getLinkPrefix(sourceId);
    const { firstId, linkIds } = this.#files.get(prefix) ?? { firstId: sourceId, linkIds: new Set<BodyId>() };
    if (!linkIds.has(linkId)) this.linkCount++;
    this.#files.delete(prefix);
    this.#files.set(prefix, { firstId, linkIds: linkIds.add(linkId), linkedAtMs: this.#clock.wallNow() });
  }

  override remove(path: string): Promise<void> {
    const bodyId = this.#parse(path);
    const file = bodyId && this.#files.get(getLinkPrefix(bodyId));
    if (bodyId === null || !file?.linkIds.delete(bodyId)) return super.remove(path);
    this.linkCount--;
    return file.linkIds.size > 0 ? super.remove(path) : this.#forget(file).then(() => super.remove(path));
  }

  /** Stops keeping the name of the least recently linked file. Never rejects. */
  async releaseOldest(): Promise<void> {
    const [oldest] = this.#files.values();
    if (oldest !== undefined) await this.#forget(oldest);
  }

  /** A name that cannot be deleted becomes an orphan at the next start. */
  async #forget({ firstId, linkIds }: LinkedFile): Promise<void> {
    this.#files.delete(getLinkPrefix(firstId));
    this.linkCount -= linkIds.size;
    await this.release(getBodyPath(this.#directory, firstId)).catch(() => undefined);
  }

  #parse(path: string): BodyId | null {
    if (!path.startsWith(`${getBodiesDirectory(this.#directory)}/`)) return null;
    return parseBodyFileName(path.slice(path.lastIndexOf('/') + 1));
  }
}
