/**
 * Stores a shard of at most one chunk in the log. That saves a file and its two fsyncs.
 * Such an *inline* shard is pinned, accepted, swept and compacted like any inline body.
 *
 * An inline shard replaces no file, and only the same shard replaces it. Whatever else needs its bytes, such as a
 * partial copy or a displaced shard, first moves it to a file, so that the rules for files apply unchanged.
 *
 * Unless stated otherwise, the caller must hold the keys that it passes until the call settles.
 *
 * Source: docs/internals/erasure-coding/writes.md#small-bodies.
 */
import { hasLoggedFragments, type BodyLimits, type CodedSize } from '../../common/domain/bodies/body-limits.ts';
import { getShardSize, isSameShard } from '../../common/domain/bodies/erasure-code.ts';
import { getMinVersion } from '../../common/domain/cluster/protocol-versions.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { getLinkPrefix, type BodyId } from '../../common/domain/ids.ts';
import { UNKNOWN_DIGEST } from '../../common/domain/registers/stored-object.ts';
import { Coalescer } from '../../common/pacing/coalescer.ts';
import { NO_KEY, type LogRecord } from '../log/log-record.ts';
import { isInlineShard, type BodyLocation } from '../index/staged-bodies.ts';
import type { StoreState } from '../index/store-state.ts';
import type {
  BodyCheck,
  BodyContent,
  BodyIdentity,
  BodyRepairStore,
  BodyStore,
  BodyWriter,
  LinkOutcome,
  WriteOrigin,
} from '../io/store.ts';
import { readWithRetry } from '../io/unreadable.ts';
import type { BodyFiles } from './body-files.ts';
import type { BodyInventory } from './body-inventory.ts';
import type { BodyReference, BodyReferences } from './body-references.ts';
import type { DamageMarks } from './damage-marks.ts';

/** The methods of `LocalBodies` that both kinds of links need. */
export interface BodyAccess {
  readonly locate: (key: ObjectKey, bodyId: BodyId) => BodyLocation | null;
  readonly has: BodyStore['hasBody'];
  readonly read: BodyStore['readBody'];
}

export interface InlineShardsDeps {
  readonly state: StoreState;
  readonly marks: DamageMarks;
  readonly bodies: BodyAccess & {
    readonly readDamaged: BodyRepairStore['readDamagedChunk'];
    readonly openFile: (...args: [ObjectKey, BodyId, BodyCheck, WriteOrigin]) => ReturnType<BodyStore['openBody']>;
    readonly files: Pick<BodyFiles, 'isSettled'>;
    readonly inventory: Pick<BodyInventory, 'mayBeUnknownOrphan' | 'hasLeftover'>;
    readonly references: Pick<BodyReferences, 'find'>;
  };
  /** Resolves when the record is durable, or at once if it is deferred to the log's next commit. */
  readonly logBody: (
    record: Extract<LogRecord, { kind: 'stage' | 'stage-link' | 'body-file' }>,
    bytes: Buffer | null,
    isDeferred: boolean,
    origin?: WriteOrigin,
  ) => Promise<void>;
}

/** What a file or the log receives in one step. `isDamaged` bytes are stored as a partial copy. */
interface WholeBody extends BodyContent {
  readonly bytes: Buffer;
  readonly isDamaged?: boolean;
}

export class InlineShards {
  readonly #deps: InlineShardsDeps;
  readonly #limits: BodyLimits;
  readonly #excessMoves = new Coalescer(() => this.#moveExcess());

  constructor(deps: InlineShardsDeps, limits: BodyLimits) {
    this.#deps = deps;
    this.#limits = limits;
  }

  /** The directory has the format that the layout's version requires before it has that layout. */
  isEnabledFor(body: CodedSize): boolean {
    return hasLoggedFragments(body, this.#limits, getMinVersion(this.#deps.state.node.layout));
  }

  /** Returns a writer that collects a shard in memory, and holds the key by itself to store it. */
  createWriter(target: BodyReference, check: BodyCheck, origin: WriteOrigin): BodyWriter {
    const chunks: Buffer[] = [];
    const writer = {
      length: 0,
      append: (bytes: Buffer): Promise<void> => {
        // Only the caller of a single chunk leaves its buffer alone until `finish`.
        chunks.push(check === 'single-chunk' ? bytes : Buffer.from(bytes));
        writer.length += bytes.length;
        return Promise.resolve();
      },
      finish: async (content, scheduleSync) => {
        if (writer.length !== getShardSize(content.size, content.shard?.dataShards)) return 'mismatch';
        // There is no file to sync, but the shards of a batch share one write of the log.
        await scheduleSync?.(() => Promise.resolve());
        const body = { ...content, bytes: chunks.length === 1 && chunks[0] ? chunks[0] : Buffer.concat(chunks) };
        const outcome = await this.#deps.state.index.hold(target.key, () => this.#store(target, body, check, origin));
        if (outcome === 'busy') throw new DhtError('DHT_ERR_CONFLICT', 'the body has another writer');
        return outcome === 'stored' ? 'stored' : 'mismatch';
      },
      abort: () => Promise.resolve(),
    } satisfies BodyWriter;
    return writer;
  }

  /**
   * Stages an inline body under another ID. A shard shares its source's log position. The copy of a damaged body is a
   * partial file, because its bytes must outlive their record too. Returns `missing` for an intact full copy, which the
   * coordinator sends instead.
   *
   * @param check - `upload` leaves the fsync to the pin or accept that follows.
   */
  async link(
    source: BodyReference,
    target: BodyReference,
    check: 'upload' | 'shard',
    origin: WriteOrigin,
  ): Promise<LinkOutcome> {
    const { bodies, logBody } = this.#deps;
    const location = bodies.locate(source.key, source.bodyId);
    const isIntact = this.#deps.marks.get(source.key, source.bodyId) === undefined;
    if (location?.shard !== undefined && isIntact && !this.#mayHaveFile(target, check)) {
      const { at, size, shard } = location;
      await logBody({ kind: 'stage-link', ...target, at, size, shard }, null, check !== 'shard', origin);
      this.#deps.state.staged.markShared(source.bodyId);
      return 'stored';
    }
    const body = await this.#read(source);
    if (body === null || (body.shard === undefined && body.isDamaged !== true)) return 'missing';
    // A download may have finished meanwhile.
    if (bodies.locate(target.key, target.bodyId) !== null) return 'stored';
    return await this.#store(target, body, check, origin);
  }

  /**
   * Links to this node's inline shard of the same data under another ID, if the body is not stored. Unlike the search
   * for a file, this visits every version of the object and every staged body. Holds the source by itself.
   */
  async linkIdentical(key: ObjectKey, body: BodyIdentity, origin: WriteOrigin): Promise<boolean | 'busy'> {
    const { state, bodies } = this.#deps;
    const { bodyId, size, dataShards } = body;
    if (dataShards === undefined || !this.isEnabledFor({ size, dataShards }) || bodies.locate(key, bodyId) !== null)
      return false;
    const sources = [...(await bodies.references.find([{ key, bodyId }], 'all'))];
    const prefix = getLinkPrefix(bodyId);
    // All links to one body are at the same ring position, so any of their keys tells the slot.
    for (const [stagedId] of state.staged.entries())
      if (stagedId.startsWith(prefix)) sources.push({ key, bodyId: stagedId });
    for (const source of sources) {
      const outcome = await state.index.hold(source.key, async () => {
        const isUsable =
          isInlineShard(bodies.locate(source.key, source.bodyId)) && bodies.has(source.key, source.bodyId);
        return isUsable ? await this.link(source, { key, bodyId }, 'shard', origin) : 'missing';
      });
      if (outcome === 'busy') return outcome;
      if (bodies.has(key, bodyId)) return true;
    }
    return false;
  }

  /**
   * Does nothing unless the body is an inline shard.
   *
   * @throws DhtError if the file cannot be written. The shard then stays in the log.
   */
  async moveToFile(reference: BodyReference): Promise<void> {
    const isInline = (): boolean => isInlineShard(this.#deps.bodies.locate(reference.key, reference.bodyId));
    const body = isInline() ? await this.#read(reference) : null;
    // The shard may have been deleted or moved during the read.
    if (body !== null && isInline() && (await this.#writeFile(reference, body, 'frees-space')) === 'busy')
      throw new DhtError('DHT_ERR_CONFLICT', 'the body has another writer');
  }

  /**
   * Moves the retained shards beyond the limit to files, which need no memory (C8). Holds the keys by itself.
   *
   * @throws DhtError if a file cannot be written.
   */
  moveExcess(): Promise<void> {
    return this.#excessMoves.run();
  }

  async #moveExcess(): Promise<void> {
    const { state } = this.#deps;
    for (const { bodyId, key } of state.staged.listExcessShards())
      await state.index.hold(key ?? NO_KEY, () => this.moveToFile({ bodyId, key: key ?? NO_KEY }));
  }

  async #store(target: BodyReference, body: WholeBody, check: BodyCheck, origin: WriteOrigin): Promise<LinkOutcome> {
    const { key, bodyId } = target;
    const { bodies, logBody } = this.#deps;
    const { bytes, shard, isDamaged = false } = body;
    const previous = bodies.locate(key, bodyId);
    const isRepair = isInlineShard(previous) && isSameShard(previous?.shard, shard) && bodies.files.isSettled(bodyId);
    if (shard === undefined || isDamaged || (!isRepair && this.#mayHaveFile(target, check))) {
      await this.moveToFile(target);
      return await this.#writeFile(target, body, origin);
    }
    await logBody({ kind: 'stage', key, bodyId, shard }, bytes, check !== 'shard' && !isRepair, origin);
    if (isRepair) this.#deps.marks.clear(key, bodyId);
    return 'stored';
  }

  /** Also holds if the body is stored in any other way. */
  #mayHaveFile({ key, bodyId }: BodyReference, check: BodyCheck): boolean {
    const { state, bodies } = this.#deps;
    // The ID of an upload or a link is new, but an earlier process may have left a file of a rebuilt shard.
    const mayBeOrphan =
      check === 'shard' ? bodies.inventory.mayBeUnknownOrphan(bodyId) : bodies.inventory.hasLeftover(bodyId);
    return mayBeOrphan || state.mayLogNameBodyFile(key, bodyId) || !bodies.files.isSettled(bodyId);
  }

  async #writeFile(target: BodyReference, body: WholeBody, origin: WriteOrigin): Promise<LinkOutcome> {
    const isDamaged = body.isDamaged === true;
    const writer = await this.#deps.bodies.openFile(target.key, target.bodyId, isDamaged ? 'partial' : 'shard', origin);
    if (writer === 'busy') return writer;
    try {
      await writer.append(body.bytes, isDamaged ? { checksum: null } : undefined);
      return (await writer.finish(body)) === 'stored' ? 'stored' : 'missing';
    } finally {
      await writer.abort('drop');
    }
  }

  /** Returns null if the body is not stored, or nothing of it can be read. */
  async #read({ key, bodyId }: BodyReference): Promise<WholeBody | null> {
    const { bodies } = this.#deps;
    const location = bodies.locate(key, bodyId);
    if (location === null) return null;
    const { size } = location;
    const intact = await readWithRetry(() => bodies.read(key, bodyId, 0, size));
    const isDamaged = intact === null || this.#deps.marks.get(key, bodyId) !== undefined;
    const found = intact ?? (await bodies.readDamaged(key, bodyId, 0, size));
    if (found?.bytes.length !== size) return null;
    const { bytes, shard } = found;
    // The log has neither the digest nor the padding of a body.
    return { bytes, shard, size: size * (shard?.dataShards ?? 1), digest: UNKNOWN_DIGEST, isDamaged };
  }
}
