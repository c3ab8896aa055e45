/**
 * Locates, reads and deletes the object bodies stored on this node. Small bodies are inline in the write-ahead log, and
 * large bodies have their own files. StoreState alone determines whether a body is stored.
 *
 * A body that fails its checksum or whose file is missing is reported to `onCorruption` and marked as not stored, so it
 * is never served or counted. The object's metadata is kept and the node keeps running, because the body can be
 * repaired from another replica. Hard links to a corrupt file are detected and repaired one by one.
 *
 * Source: protocol#reads, protocol#body-files, R6, R7.
 */
import { createHash } from 'node:crypto';
import { assert } from '../../common/domain/assert.ts';
import type { BodyLimits } from '../../common/domain/body-limits.ts';
import { getLinkPrefix, type BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { RecordBody } from '../../common/domain/stored-object.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';
import { LogCache } from '../log/log-cache.ts';
import { BodyFiles } from './body-files.ts';
import type { BodyFileMetadata } from './body-format.ts';
import type { BodyInventory } from './body-inventory.ts';
import { verifyInlineBody } from '../log/write-ahead-log.ts';
import { BODY_IN_FILE, BODY_PREFIX_BYTES } from '../log/log-format.ts';
import type { BodyCheck, BodyWriter, LinkOutcome } from '../register-store.ts';
import { SharedFiles } from './shared-files.ts';
import type { BodyLocation } from './staged-bodies.ts';
import type { StoreState } from '../store-state.ts';
import { readWithRetry } from '../unreadable.ts';

export interface LocalBodiesDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly log: Log;
  readonly state: StoreState;
  /** Called when an fsync fails. The process must exit. */
  readonly onFailure: (error: unknown) => void;
  /** Called when a body is rejected for lack of space. */
  readonly onOutOfSpace: (detail: string) => void;
  readonly onCorruption: (detail: string, key: ObjectKey | null) => void;
  readonly readLog: (position: number, length: number) => Promise<Buffer>;
  /** Appends a log record stating that the body file is at its final path. Resolves when the record is durable. */
  readonly logBodyFile: (key: ObjectKey, bodyId: BodyId, size: number, sha256: string) => Promise<void>;
}

export interface LocalBodiesOptions {
  /** The node's data directory. */
  readonly directory: string;
  readonly bodies: BodyLimits;
  /** Cache size for inline bodies. Body files are not cached. */
  readonly cacheBytes: number;
}

export interface BodyBytes {
  readonly bytes: Buffer;
  /** Size of the entire body. */
  readonly size: number;
}

const EMPTY_BODY: BodyBytes = { bytes: Buffer.alloc(0), size: 0 };
/** Bytes verified between throttling delays. */
const VERIFY_CHUNK_BYTES = 1024 * 1024;

export class LocalBodies {
  readonly #deps: LocalBodiesDeps;
  readonly #files: BodyFiles;
  readonly #cache: LogCache;
  readonly #chunkBytes: number;
  readonly #sharedFiles = new SharedFiles();
  readonly #linksInFlight = new Map<BodyId, Promise<LinkOutcome>>();

  constructor(deps: LocalBodiesDeps, options: LocalBodiesOptions) {
    this.#deps = deps;
    this.#files = new BodyFiles({ ...deps, dropExpired: () => this.#dropExpired() }, options);
    this.#cache = new LogCache(options.cacheBytes);
    this.#chunkBytes = options.bodies.chunkBytes;
  }

  /** Returns the disk space used by complete body files. A file with several links counts once. */
  sumFileBytes(): number {
    return this.#deps.state.sumFileBytes() - this.#sharedFiles.savedBytes;
  }

  /** Returns null if the body is not stored on this node. */
  locate(key: ObjectKey, bodyId: BodyId): BodyLocation | null {
    return this.#deps.state.locateBody(key, bodyId, this.#deps.clock.monotonicNow());
  }

  /** Caches a newly written inline body, which is likely to be read soon. */
  cacheBody(at: number, body: Buffer): void {
    this.#cache.put(at, body);
  }

  /** Reads bytes [offset, offset + length). Returns null if the body is not stored. Disk errors propagate. */
  async read(key: ObjectKey, bodyId: BodyId, offset: number, length: number): Promise<BodyBytes | null> {
    const location = this.locate(key, bodyId);
    if (location === null && this.#deps.state.hasEmptyBody(key, bodyId)) return EMPTY_BODY;
    if (location === null)
      return this.#files.isUnlinkedButOpen(bodyId) ? this.#readFile(key, bodyId, offset, length) : null;
    const { at, size } = location;
    if (at === BODY_IN_FILE) return this.#readFile(key, bodyId, offset, length);
    const cached = this.#cache.read(at, offset, offset + length);
    if (cached !== null) return { bytes: cached, size };
    const body = verifyInlineBody(await this.#deps.readLog(at, BODY_PREFIX_BYTES + size), size);
    if (body === null) {
      this.#deps.state.markBodyLost(key, bodyId, at);
      this.#deps.onCorruption(`checksum mismatch in the body at log position ${at}`, key);
      return null;
    }
    this.#cache.put(at, body);
    return { bytes: body.subarray(offset, offset + length), size };
  }

  openWriter(key: ObjectKey, bodyId: BodyId, check: BodyCheck): Promise<BodyWriter | 'busy'> {
    return this.#files.openWriter(bodyId, {
      check,
      onCommit: (size, sha256) => {
        this.#sharedFiles.remove(bodyId);
        return this.#deps.logBodyFile(key, bodyId, size, sha256);
      },
      isReferenced: () => this.locate(key, bodyId) !== null,
      mayBeLogged: () => this.#deps.state.mayLogNameBodyFile(key, bodyId) || this.#mayBeLinkSource(bodyId),
    });
  }

  /** A link in flight takes whatever file is at its source's path, even if the source has been deleted meanwhile. */
  #mayBeLinkSource(bodyId: BodyId): boolean {
    return this.#linksInFlight.keys().some((linkId) => linkId !== bodyId && linkId.startsWith(getLinkPrefix(bodyId)));
  }

  /**
   * Stages a body that is not stored yet as a hard link, or as a copy if linking is impossible. Concurrent calls for
   * one body share the result. Disk errors propagate.
   */
  link(key: ObjectKey, sourceKey: ObjectKey, sourceId: BodyId, bodyId: BodyId): Promise<LinkOutcome> {
    let linking = this.#linksInFlight.get(bodyId);
    if (linking === undefined) {
      linking = this.#link(key, sourceKey, sourceId, bodyId).finally(() => this.#linksInFlight.delete(bodyId));
      this.#linksInFlight.set(bodyId, linking);
    }
    return linking;
  }

  /** Resolves when no link is being created under this ID. Never rejects. */
  async waitForLink(bodyId: BodyId): Promise<void> {
    await this.#linksInFlight.get(bodyId)?.catch(() => undefined);
  }

  async #link(key: ObjectKey, sourceKey: ObjectKey, sourceId: BodyId, bodyId: BodyId): Promise<LinkOutcome> {
    assert(getLinkPrefix(bodyId) === getLinkPrefix(sourceId), 'the ID of a link must be derived from its source');
    const isSourceStored = (): boolean => this.locate(sourceKey, sourceId)?.at === BODY_IN_FILE;
    const source = isSourceStored() ? await this.#files.readMetadata(sourceId) : null;
    if (source === null) return 'missing';
    // A download may have finished meanwhile, and its file must not be replaced.
    if (this.locate(key, bodyId) !== null) return 'stored';
    const outcome = await this.#files.link(sourceId, bodyId, () => {
      if (isSourceStored()) this.#sharedFiles.add(sourceId, bodyId, source.size);
      return this.#deps.logBodyFile(key, bodyId, source.size, source.sha256);
    });
    return outcome === 'unsupported' ? this.#copy(key, sourceKey, source, bodyId) : outcome;
  }

  /** Every replica reaches the link limit at the same time, so downloading the body instead is not an option. */
  async #copy(key: ObjectKey, sourceKey: ObjectKey, source: BodyFileMetadata, bodyId: BodyId): Promise<LinkOutcome> {
    const writer = await this.openWriter(key, bodyId, 'size');
    if (writer === 'busy') return writer;
    try {
      while (writer.length < source.size) {
        const chunk = await this.read(sourceKey, source.bodyId, writer.length, this.#chunkBytes);
        if (chunk === null) return 'missing';
        await writer.append(chunk.bytes);
      }
      return (await writer.finish(source)) === 'stored' ? 'stored' : 'missing';
    } finally {
      await writer.abort('drop');
    }
  }

  /** Unlinks the files that the last change left unreferenced, once that change is durable. */
  unlinkUnreferenced(durable: Promise<void>): void {
    const unreferenced = this.#takeUnreferenced();
    if (unreferenced.length > 0) this.#files.unlink(unreferenced, durable);
  }

  /** Waits for the unlinks started so far and makes them durable. Disk errors propagate. */
  syncUnlinks(): Promise<void> {
    return this.#files.syncUnlinks();
  }

  /** Applies the result of the startup scan: drops bodies with missing files and schedules orphans for removal. */
  reconcile({ missing, unreferenced, redundantStaged, links }: BodyInventory): void {
    for (const [bodyId, key] of missing) {
      this.#deps.state.markBodyLost(key, bodyId, BODY_IN_FILE);
      // A null key denotes a staged (uploaded but uncommitted) body. No record references it, so its loss is harmless.
      if (key !== null) this.#deps.onCorruption(`the file of body ${bodyId} is missing`, key);
    }
    const replaced = new Set(this.#deps.state.takeUnreferenced());
    this.#files.unlink(
      unreferenced.filter((bodyId) => replaced.has(bodyId)),
      Promise.resolve(),
    );
    // A replaced body may also have a staged file, if a delayed sender restarted the transfer.
    for (const bodyId of unreferenced) this.#files.addOrphan(bodyId);
    this.#files.removeStaged(redundantStaged);
    for (const { sourceId, bodyId, key } of links)
      this.#sharedFiles.add(sourceId, bodyId, this.#deps.state.getBodySize(key, bodyId));
  }

  close(): Promise<void> {
    return this.#files.close();
  }

  async #readFile(key: ObjectKey, bodyId: BodyId, offset: number, length: number): Promise<BodyBytes | null> {
    const result = await this.#files.read(bodyId, offset, length);
    if (result.kind === 'read') return { bytes: result.bytes, size: result.size };
    // The body may have been replaced and unlinked during the read, which is not corruption.
    if (this.locate(key, bodyId)?.at !== BODY_IN_FILE) return null;
    this.#markFileLost(key, bodyId);
    this.#deps.onCorruption(`the file of body ${bodyId} is ${result.kind === 'missing' ? 'missing' : 'corrupt'}`, key);
    if (result.kind === 'corrupt') this.#files.quarantine(bodyId);
    return null;
  }

  /** Reads the whole body from disk and checks its SHA-256. A corrupt body is marked as not stored. */
  async verify(key: ObjectKey, { bodyId, size, sha256 }: RecordBody, throttle: () => Promise<void>): Promise<boolean> {
    const location = this.locate(key, bodyId);
    if (location === null) return size === 0;
    const digest = createHash('sha256');
    const { at } = location;
    if (at !== BODY_IN_FILE) {
      const stored = await readWithRetry(() => this.#deps.readLog(at, BODY_PREFIX_BYTES + size), throttle);
      const body = stored === null ? null : verifyInlineBody(stored, size);
      if (body !== null && digest.update(body).digest('hex') === sha256) return true;
      if (this.locate(key, bodyId)?.at !== at) return true;
      this.#cache.delete(at);
      this.#deps.state.markBodyLost(key, bodyId, at);
      this.#deps.onCorruption(
        `the body at log position ${at} ${stored === null ? 'is unreadable' : 'has a checksum mismatch'}`,
        null,
      );
      return false;
    }
    const markCorrupt = (problem: string): false => {
      this.#markFileLost(key, bodyId);
      this.#files.quarantine(bodyId);
      this.#deps.onCorruption(`the file of body ${bodyId} ${problem}`, null);
      return false;
    };
    // A cached handle would hide a deleted file or a damaged footer.
    this.#files.invalidateHandle(bodyId);
    for (let offset = 0; offset < size; offset += VERIFY_CHUNK_BYTES) {
      const read = await readWithRetry(
        async () => ({
          result: await this.#readFile(key, bodyId, offset, Math.min(VERIFY_CHUNK_BYTES, size - offset)),
        }),
        throttle,
      );
      if (read === null) return this.locate(key, bodyId)?.at === BODY_IN_FILE ? markCorrupt('is unreadable') : true;
      const { result } = read;
      if (result === null)
        return this.locate(key, bodyId)?.at !== BODY_IN_FILE && this.#deps.state.isReplaced(key, bodyId);
      digest.update(result.bytes);
      await throttle();
    }
    if (size === 0 || digest.digest('hex') === sha256) return true;
    return markCorrupt('has a SHA-256 mismatch');
  }

  #dropExpired(): readonly BodyId[] {
    this.#deps.state.dropExpired(this.#deps.clock.monotonicNow());
    return this.#takeUnreferenced();
  }

  #takeUnreferenced(): readonly BodyId[] {
    const unreferenced = this.#deps.state.takeUnreferenced();
    for (const bodyId of unreferenced) this.#sharedFiles.remove(bodyId);
    return unreferenced;
  }

  #markFileLost(key: ObjectKey, bodyId: BodyId): void {
    this.#deps.state.markBodyLost(key, bodyId, BODY_IN_FILE);
    this.#sharedFiles.remove(bodyId);
  }
}
