/** Decodes a coded body from the shard files of stopped nodes. Each stripe may use different files. */
import { findStripe, type Stripe } from '../../common/domain/erasure-code.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { computePiece, decodeStripe } from '../../common/encoding/reed-solomon.ts';
import { auditStripe, finishAudit, startAudit, type HeldPiece } from '../../common/encoding/shard-audit.ts';
import type { BodyCopy } from '../../storage/read-only-store.ts';

export type ShardCopy = BodyCopy & Required<Pick<BodyCopy, 'shard'>>;

export interface SalvagedChunk {
  readonly bytes: Buffer;
  /** It fails the checksums of a damaged trailer, so it is rarely intact. */
  readonly isDoubtful: boolean;
}

export interface ShardDecoderDeps {
  readonly onDamage: (error: unknown) => void;
  /** Returns the piece that damaged files of one shard may have. Null unless the caller verifies the SHA-256. */
  readonly salvagePiece: ((copies: readonly BodyCopy[], offset: number) => Promise<SalvagedChunk | null>) | null;
  /** The names of the body's replicas whose directories were not given. */
  readonly missingNodes: readonly string[];
}

interface CodedBody {
  readonly size: number;
  readonly sha256: string;
  readonly dataShards: number;
}

export class ShardDecoder {
  readonly #deps: ShardDecoderDeps;
  readonly #body: CodedBody;
  /** In order of preference. */
  readonly #copies: ShardCopy[];
  /** Whether a spare piece is compared with each stripe. The final SHA-256 is too late to avoid a wrong shard. */
  #checksParity: boolean;

  constructor(deps: ShardDecoderDeps, body: CodedBody, copies: readonly ShardCopy[]) {
    this.#deps = deps;
    this.#body = body;
    this.#copies = copies.toSorted((a, b) => a.shard.index - b.shard.index);
    this.#checksParity = deps.salvagePiece !== null;
  }

  /** Returns the body from `offset` to the end of its stripe. @throws DhtError DHT_ERR_DATA_DAMAGED */
  async read(offset: number): Promise<Buffer> {
    const { dataShards } = this.#body;
    const shardCount = new Set(this.#copies.map(({ shard }) => shard.index)).size;
    if (shardCount < dataShards) this.#fail('its data', shardCount);
    const stripe = this.#findStripe(offset);
    const pieces = await this.#readPieces(stripe, dataShards + Number(this.#checksParity));
    const [spare] = pieces.splice(dataShards);
    if (spare && !computePiece(pieces, spare.index, Buffer.allocUnsafe(stripe.pieceBytes)).equals(spare.bytes)) {
      await this.#demoteWrongShards();
      return await this.read(offset);
    }
    if (pieces.length < dataShards) await this.#salvagePieces(stripe, pieces);
    if (pieces.length < dataShards) this.#fail(`its data at offset ${stripe.offset}`, pieces.length);
    return Buffer.concat(decodeStripe(pieces, stripe.length)).subarray(offset - stripe.offset);
  }

  #findStripe(offset: number): Stripe {
    const { size, dataShards } = this.#body;
    return findStripe(size, dataShards, (this.#copies[0] as ShardCopy).shard.chunkBytes, offset);
  }

  /** Returns up to `count` intact pieces. The first k are from distinct shards, unless `count` is infinite. */
  async #readPieces({ pieceOffset, pieceBytes }: Stripe, count: number): Promise<HeldPiece<ShardCopy>[]> {
    const pieces: HeldPiece<ShardCopy>[] = [];
    for (const holder of this.#copies) {
      const { index } = holder.shard;
      if (pieces.length === count) break;
      if (count < Infinity && pieces.length < this.#body.dataShards && pieces.some((piece) => piece.index === index))
        continue;
      const bytes = await holder.read(pieceOffset).catch(this.#deps.onDamage);
      if (bytes?.length === pieceBytes) pieces.push({ holder, index, bytes });
    }
    return pieces;
  }

  async #salvagePieces({ pieceOffset, pieceBytes }: Stripe, pieces: HeldPiece<ShardCopy>[]): Promise<void> {
    const doubtful: HeldPiece<ShardCopy>[] = [];
    for (const [index, copies] of Map.groupBy(this.#copies, ({ shard }) => shard.index)) {
      if (pieces.length === this.#body.dataShards || pieces.some((piece) => piece.index === index)) continue;
      const chunk = await this.#deps.salvagePiece?.(copies, pieceOffset);
      if (chunk?.bytes.length !== pieceBytes) continue;
      (chunk.isDoubtful ? doubtful : pieces).push({ holder: copies[0] as ShardCopy, index, bytes: chunk.bytes });
    }
    pieces.push(...doubtful.slice(0, this.#body.dataShards - pieces.length));
  }

  async #demoteWrongShards(): Promise<void> {
    const { size, dataShards, sha256 } = this.#body;
    this.#checksParity = false;
    let audit = startAudit<ShardCopy>();
    for (let offset = 0; offset < size;) {
      const stripe = this.#findStripe(offset);
      audit = auditStripe(audit, dataShards, stripe, await this.#readPieces(stripe, Infinity));
      offset += stripe.length;
    }
    const wrong = finishAudit(audit, sha256) ?? new Map<ShardCopy, unknown>();
    for (const { shard } of wrong.keys())
      this.#deps.onDamage(new DhtError('DHT_ERR_DATA_DAMAGED', `${shard.path} does not match the other shards`));
    this.#copies.sort((a, b) => Number(wrong.has(a)) - Number(wrong.has(b)));
  }

  #fail(subject: string, count: number): never {
    const { dataShards } = this.#body;
    const { missingNodes } = this.#deps;
    const needed = dataShards - count;
    throw new DhtError(
      'DHT_ERR_DATA_DAMAGED',
      `${subject} needs ${needed} more ${needed === 1 ? 'shard' : 'shards'} (${count} of ${dataShards} found intact)` +
        (missingNodes.length > 0 ? `; add directories from ${missingNodes.join(', ')}` : ''),
    );
  }
}
