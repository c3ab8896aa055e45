/**
 * Makes and repairs the hard links through which the versions and copies of an object share one body file. The
 * caller must hold the keys that it passes until the call settles.
 *
 * Source: protocol#body-files, protocol#corruption.
 */
import { LRUCache } from 'lru-cache';
import { assert } from '../../common/domain/errors/assert.ts';
import { getShardSize, isSameShard } from '../../common/domain/bodies/erasure-code.ts';
import { getLinkPrefix, type BodyId, type NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { UNKNOWN_DIGEST } from '../../common/domain/registers/stored-object.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { BODY_IN_FILE } from '../log/log-format.ts';
import type { BodyContent, BodyIdentity, LinkOutcome, BodyStore, WriteOrigin } from '../io/store.ts';
import type { StoreState } from '../index/store-state.ts';
import { catchUnreadable, readWithRetry } from '../io/unreadable.ts';
import type { BodyFiles } from './body-files.ts';
import { getWholeSize, readBodyMetadata, type BodyFileMetadata } from './body-format.ts';
import type { BodyReference } from './body-references.ts';
import { BodyVerifier } from './body-verifier.ts';
import { CORRUPT, type DamageMarks } from './damage-marks.ts';
import { isOutOfSpace, withFile } from '../io/disk-errors.ts';
import type { SharedFiles } from './shared-files.ts';
import type { BodyAccess, InlineShards } from './inline-shards.ts';
import { isInlineShard } from '../index/staged-bodies.ts';

export interface BodyLinksDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly state: StoreState;
  readonly self: NodeId;
  readonly chunkBytes: number;
  readonly files: BodyFiles;
  readonly marks: DamageMarks;
  readonly sharedFiles: SharedFiles;
  readonly bodies: BodyAccess & {
    readonly openWriter: (
      key: ObjectKey,
      bodyId: BodyId,
      check: 'size',
      origin: WriteOrigin,
    ) => ReturnType<BodyStore['openBody']>;
    readonly inline: Pick<InlineShards, 'link'>;
  };
  /** Logs that the body's file is at its final path. Resolves when that is durable. */
  readonly logFile: (key: ObjectKey, bodyId: BodyId, content: BodyContent) => Promise<void>;
  /** Reads the body's whole file, and updates its mark. */
  readonly verifyFile: (key: ObjectKey, body: BodyIdentity) => Promise<boolean>;
}

/** Forgetting a verified file only costs another read of it. */
const MAX_VERIFIED_FILES = 4096;
/** A link counts as a verified replica, so it must not rely on a check that later damage may have outdated. */
const VERIFICATION_MAX_AGE_MS = 60_000;

export class BodyLinks {
  readonly #deps: BodyLinksDeps;
  readonly #linksInFlight = new Map<BodyId, Promise<LinkOutcome>>();
  /** By link prefix, a body whose digest was verified recently, so that its many versions do not each reread it. */
  readonly #verifiedFiles = new LRUCache<string, { bodyId: BodyId; at: MonotonicMs }>({ max: MAX_VERIFIED_FILES });
  /** By link prefix, the body that last passed the scrub. It visits the versions of a key one after another. */
  readonly #scrubbedFiles = new LRUCache<string, BodyId>({ max: MAX_VERIFIED_FILES });

  constructor(deps: BodyLinksDeps) {
    this.#deps = deps;
  }

  /** Returns what this node's file of the body must hold, or null if it is coded and this node has no slot. */
  #getExpectedContent(key: ObjectKey, { bodyId, size, digest, dataShards }: BodyIdentity): BodyContent | null {
    if (dataShards === undefined) return { size, digest };
    const index =
      this.#deps.state.bodies.findSlot(this.#deps.self, key) ?? this.#deps.bodies.locate(key, bodyId)?.shard?.index;
    return index === undefined ? null : { size, digest, shard: { dataShards, index } };
  }

  /** Call it when a file of this data turns out to be corrupt. */
  forgetVerified(bodyId: BodyId): void {
    this.#verifiedFiles.delete(getLinkPrefix(bodyId));
  }

  setVerified(bodyId: BodyId): void {
    this.#verifiedFiles.set(getLinkPrefix(bodyId), { bodyId, at: this.#deps.clock.monotonicNow() });
  }

  /** Points the links of a corrupt file at the rebuilt one. The scrub finds any that this misses. Never rejects. */
  async replaceLinks(corruptFileId: string, source: BodyReference, { size, shard }: BodyContent): Promise<void> {
    const { key, bodyId: sourceId } = source;
    for (const bodyId of await this.#deps.files.listSiblings(sourceId).catch(() => [])) {
      // A body that was deleted meanwhile must not get its file back, nor a rebuilt one a partial copy.
      const isUsable = async (): Promise<boolean> => (await this.#deps.files.getFileId(bodyId)) === corruptFileId;
      if (!(await isUsable())) continue;
      const request = { key: null, shard, isUsable, onCommit: null, isReferenced: () => true };
      if (!(await this.#deps.files.relink(sourceId, bodyId, request).catch(() => false))) continue;
      this.#deps.marks.reset(bodyId, this.#deps.marks.get(key, sourceId) !== undefined);
      this.#deps.sharedFiles.add(sourceId, bodyId, getShardSize(size, shard?.dataShards));
    }
  }

  /**
   * See `BodyRepairStore.linkIdenticalBody`. Disk errors propagate.
   *
   * @param triesMarked - Also tries the files that are marked as corrupt. They come last, or the versions of one body
   *   could settle on different files.
   */
  async linkIdentical(key: ObjectKey, body: BodyIdentity, triesMarked = true): Promise<boolean | 'busy'> {
    const { bodyId } = body;
    const verified = this.#verifiedFiles.get(getLinkPrefix(bodyId));
    const isRecent = verified && elapsedMs(verified.at, this.#deps.clock.monotonicNow()) < VERIFICATION_MAX_AGE_MS;
    const verifiedId = isRecent === true ? verified.bodyId : bodyId;
    const isCorrupt = this.#deps.marks.get(key, bodyId) !== undefined;
    if (verifiedId !== bodyId && !isCorrupt && (await this.#linkTo(key, body, verifiedId, true))) return true;
    const ownFileId = isCorrupt ? await this.#deps.files.getFileId(bodyId) : null;
    if (triesMarked && ownFileId !== null && (await this.#verifyIfReplaced(key, body, ownFileId))) return true;
    const triedFiles = new Set([null, ownFileId]);
    const { unmarked = [], marked = [] } = Object.groupBy(await this.#deps.files.listSiblings(bodyId), (id) =>
      this.#deps.marks.get(null, id) === undefined ? 'unmarked' : 'marked',
    );
    for (const sourceId of triesMarked ? [...unmarked, ...marked] : unmarked) {
      const fileId = await this.#deps.files.getFileId(sourceId);
      if (triedFiles.has(fileId)) continue;
      triedFiles.add(fileId);
      if (this.#deps.files.isInUse(bodyId)) return 'busy';
      // The body's own mark may be just as stale, and other versions may already share its file.
      const isOwnFileIntact = isCorrupt && marked.includes(sourceId) && (await this.#deps.verifyFile(key, body));
      if (isOwnFileIntact && this.#deps.bodies.has(key, bodyId)) return true;
      if (await this.#linkTo(key, body, sourceId, false)) return true;
    }
    return false;
  }

  /** `replaceLinks` cannot clear a mark in the index, because it does not know the keys of the links. */
  async #verifyIfReplaced(key: ObjectKey, body: BodyIdentity, ownFileId: string): Promise<boolean> {
    const { bodies, files, marks, verifyFile } = this.#deps;
    const verifiedId = this.#verifiedFiles.peek(getLinkPrefix(body.bodyId))?.bodyId;
    if (verifiedId === undefined || marks.get(null, body.bodyId) !== undefined) return false;
    const isReplaced = (await files.getFileId(verifiedId)) === ownFileId;
    return isReplaced && (await verifyFile(key, body)) && bodies.has(key, body.bodyId);
  }

  /**
   * Returns false after a failure, such as a deleted source or the link limit of the file system. Rejects if there is
   * no space to link a shard, which a restore must not mistake for its absence.
   */
  async #linkTo(key: ObjectKey, body: BodyIdentity, sourceId: BodyId, isVerified: boolean): Promise<boolean> {
    const { bodyId } = body;
    const { chunkBytes } = this.#deps;
    const content = this.#getExpectedContent(key, body);
    if (content === null) return false;
    const mark = this.#deps.marks.get(null, sourceId);
    // A crash just after a rebuild leaves a stale mark, so check a file that has not failed since the restart.
    if (mark !== undefined && (isVerified || mark.kind === 'mismatch' || mark.offset > 0)) return false;
    // Only a full copy can be checked against the digest.
    if (content.shard !== undefined && this.#deps.marks.mayMismatch(sourceId)) return false;
    const isUsable = async (path: string): Promise<boolean> =>
      this.#deps.files.isSettled(sourceId) &&
      // A link could not keep it as a displaced shard.
      !isInlineShard(this.#deps.bodies.locate(key, bodyId)) &&
      (await withFile(this.#deps.disk, path, async (file) => {
        const source = await readBodyMetadata(file, bodyId);
        if (source === null || !hasContent(source, content)) return false;
        if (source.shard !== undefined && !(await this.#mayReplaceShard(key, bodyId, source))) return false;
        return isVerified || (await new BodyVerifier(file, { bodyId, chunkBytes }, source).check()) === 'intact';
      })) === true;
    const onCommit = (): Promise<void> => {
      this.#deps.marks.clear(key, bodyId);
      if (!isVerified) this.setVerified(bodyId);
      if (this.#deps.files.isSettled(sourceId))
        this.#deps.sharedFiles.add(sourceId, bodyId, getShardSize(body.size, body.dataShards));
      return this.#deps.logFile(key, bodyId, content);
    };
    const isReferenced = (): boolean =>
      this.#deps.bodies.locate(key, bodyId) !== null || !this.#deps.state.bodies.isReplaced(key, bodyId);
    const request = { key, shard: content.shard, isUsable, onCommit, isReferenced };
    return this.#deps.files.relink(sourceId, bodyId, request).catch((error: unknown) => {
      if (body.dataShards !== undefined && isOutOfSpace(error)) throw error;
      return false;
    });
  }

  /**
   * Valid checksums do not make a shard right. One without known damage is therefore replaced only by the same bytes,
   * and one that is known to be wrong only by others.
   */
  async #mayReplaceShard(key: ObjectKey, bodyId: BodyId, source: BodyFileMetadata): Promise<boolean> {
    const mark = this.#deps.marks.get(key, bodyId);
    const isWrong = mark?.kind === 'mismatch';
    if (!isWrong && !this.#deps.bodies.has(key, bodyId)) return true;
    const own = await catchUnreadable(this.#deps.files.handles.readMetadata(bodyId));
    return own === null || own.table.equals(source.table) !== isWrong;
  }

  /** See `BodyRepairStore.linkPartialBody`. Disk errors propagate. */
  async linkPartial(key: ObjectKey, body: BodyIdentity): Promise<void> {
    const { bodyId, size, dataShards } = body;
    const content = this.#getExpectedContent(key, body);
    if (content === null || this.#deps.bodies.locate(key, bodyId) !== null) return;
    const siblings = await this.#deps.files.listSiblings(bodyId);
    const sourceId = siblings.find((id) => this.#deps.marks.get(null, id)?.kind === 'corrupt');
    if (sourceId === undefined) return;
    await this.#deps.files.relink(sourceId, bodyId, {
      key,
      shard: content.shard,
      isUsable: async (path) => {
        const metadata = await withFile(this.#deps.disk, path, (file) => readBodyMetadata(file, bodyId));
        const isAbsent = this.#deps.bodies.locate(key, bodyId) === null;
        return isAbsent && hasContent(metadata, content) && (await this.#deps.files.getFileId(bodyId)) === null;
      },
      onCommit: async () => {
        this.#deps.marks.reset(bodyId, true);
        if (this.#deps.files.isSettled(sourceId))
          this.#deps.sharedFiles.add(sourceId, bodyId, getShardSize(size, dataShards));
        await this.#deps.marks.flush();
        await this.#deps.logFile(key, bodyId, content);
      },
      isReferenced: () => !this.#deps.state.bodies.isReplaced(key, bodyId),
    });
  }

  /** A link in flight takes whatever file is at its source's path, even if the source has been deleted meanwhile. */
  mayBeSource(bodyId: BodyId): boolean {
    return this.#linksInFlight.keys().some((linkId) => linkId !== bodyId && linkId.startsWith(getLinkPrefix(bodyId)));
  }

  /** Runs a request for a link. Concurrent requests for one body share the result. */
  share(bodyId: BodyId, request: () => Promise<LinkOutcome>): Promise<LinkOutcome> {
    let linking = this.#linksInFlight.get(bodyId);
    if (linking === undefined) {
      linking = request().finally(() => this.#linksInFlight.delete(bodyId));
      this.#linksInFlight.set(bodyId, linking);
    }
    return linking;
  }

  /** Resolves when no link is being created under this ID. Never rejects. */
  async waitForLink(bodyId: BodyId): Promise<void> {
    await this.#linksInFlight.get(bodyId)?.catch(() => undefined);
  }

  /** Stages a body that is not stored yet as a hard link, or else as a copy. Disk errors propagate. */
  async link(
    key: ObjectKey,
    sourceKey: ObjectKey,
    sourceId: BodyId,
    bodyId: BodyId,
    origin: WriteOrigin,
  ): Promise<LinkOutcome> {
    assert(getLinkPrefix(bodyId) === getLinkPrefix(sourceId), 'the ID of a link must be derived from its source');
    const isSourceStored = (): boolean => this.#deps.bodies.locate(sourceKey, sourceId)?.at === BODY_IN_FILE;
    const location = this.#deps.bodies.locate(sourceKey, sourceId);
    if (location === null) return 'missing';
    if (location.at !== BODY_IN_FILE)
      return this.#deps.bodies.inline.link({ key: sourceKey, bodyId: sourceId }, { key, bodyId }, 'upload', origin);
    const { size, shard } = location;
    const sourceMark = this.#deps.marks.get(sourceKey, sourceId);
    const metadata = await readWithRetry(() => this.#deps.files.handles.readMetadata(sourceId));
    const digest = isSameShard(metadata?.shard, shard) ? metadata?.digest : undefined;
    // A download may have finished meanwhile, and its file must not be replaced.
    if (this.#deps.bodies.locate(key, bodyId) !== null) return 'stored';
    const linking = this.#deps.files.link(sourceId, bodyId, { key, shard }, () => {
      if (isSourceStored()) this.#deps.sharedFiles.add(sourceId, bodyId, size);
      this.#deps.state.staged.markShared(sourceId);
      // A corrupt file is linked too, because its intact chunks must outlive the source.
      const mark = this.#deps.marks.get(sourceKey, sourceId) ?? sourceMark ?? (digest === undefined ? CORRUPT : null);
      if (mark === null) this.#deps.marks.clear(null, bodyId);
      else this.#deps.marks.add(bodyId, mark);
      // The log needs only the size of the file, so the padding does not matter.
      return this.#deps.logFile(key, bodyId, {
        size: size * (shard?.dataShards ?? 1),
        digest: digest ?? UNKNOWN_DIGEST,
        shard,
      });
    });
    // A file that cannot be opened may not be linkable either.
    const outcome = digest === undefined ? ((await catchUnreadable(linking)) ?? 'missing') : await linking;
    if (outcome === 'missing' || digest === undefined) {
      // A read records the damage of the source, without which no replica would accept the link.
      this.#deps.files.handles.distrust(sourceId);
      await readWithRetry(() => this.#deps.bodies.read(sourceKey, sourceId, 0, 1));
    }
    if (outcome !== 'unsupported') return outcome;
    return metadata === null || digest === undefined ? 'missing' : this.#copy(key, sourceKey, metadata, bodyId);
  }

  /** Every replica reaches the link limit at the same time, so downloading the body instead is not an option. */
  async #copy(key: ObjectKey, sourceKey: ObjectKey, source: BodyFileMetadata, bodyId: BodyId): Promise<LinkOutcome> {
    const writer = await this.#deps.bodies.openWriter(key, bodyId, 'size', 'frees-space');
    if (writer === 'busy') return writer;
    try {
      while (writer.length < source.size) {
        const chunk = await this.#deps.bodies.read(sourceKey, source.bodyId, writer.length, this.#deps.chunkBytes);
        if (chunk === null || !isSameShard(chunk.shard, source.shard)) return 'missing';
        await writer.append(chunk.bytes);
      }
      return (await writer.finish({ ...source, size: getWholeSize(source) })) === 'stored' ? 'stored' : 'missing';
    } finally {
      await writer.abort('drop');
    }
  }

  /** Concurrent repairs can leave the versions of one body on two intact files, so the scrub merges them. */
  async shareRebuiltFile(key: ObjectKey, body: BodyIdentity): Promise<void> {
    const sourceId = this.#scrubbedFiles.get(getLinkPrefix(body.bodyId)) ?? body.bodyId;
    this.#scrubbedFiles.set(getLinkPrefix(body.bodyId), body.bodyId);
    if (sourceId === body.bodyId) return;
    const [own, source] = [await this.#deps.files.getFileId(body.bodyId), await this.#deps.files.getFileId(sourceId)];
    if (own !== null && source !== null && own !== source && this.#deps.bodies.has(key, body.bodyId))
      await this.#linkTo(key, body, sourceId, false);
  }
}

function hasContent(metadata: BodyFileMetadata | null, { size, digest, shard }: BodyContent): boolean {
  return metadata?.digest === digest && getWholeSize(metadata) === size && isSameShard(metadata.shard, shard);
}
