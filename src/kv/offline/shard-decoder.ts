/** Decodes a coded body from the shard files of stopped nodes. Each stripe may use different files. */
import { findStripe, type Stripe } from '../../common/domain/erasure-code.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { computeCell, decodeStripe } from '../../common/encoding/reed-solomon.ts';
import {
  auditBody,
  createWrongCellTest,
  type HeldCell,
  type WrongCellTest,
} from '../../common/encoding/shard-audit.ts';
import type { BodyCopy } from '../../storage/read-only-store.ts';

export type ShardCopy = BodyCopy & Required<Pick<BodyCopy, 'shard'>>;

export interface ShardDecoderDeps {
  readonly onDamage: (error: unknown) => void;
  /** Whether the caller reads the whole body and verifies its SHA-256. */
  readonly isVerified: boolean;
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
  readonly #copies: readonly ShardCopy[];
  /** The result of the audit, once a stripe has needed one. The final SHA-256 is too late to avoid a wrong cell. */
  #isWrong: WrongCellTest | null = null;

  constructor(deps: ShardDecoderDeps, body: CodedBody, copies: readonly ShardCopy[]) {
    this.#deps = deps;
    this.#body = body;
    this.#copies = copies.toSorted((a, b) => a.shard.index - b.shard.index);
  }

  /** Returns the body from `offset` to the end of its stripe. @throws DhtError DHT_ERR_DATA_DAMAGED */
  async read(offset: number): Promise<Buffer> {
    const { size, dataShards } = this.#body;
    const shardCount = new Set(this.#copies.map(({ shard }) => shard.index)).size;
    if (shardCount < dataShards) this.#fail('its data', shardCount);
    const { chunkBytes } = (this.#copies[0] as ShardCopy).shard;
    const stripe = findStripe(size, dataShards, chunkBytes, offset);
    const needsSpare = this.#deps.isVerified && this.#isWrong === null;
    const cells = await this.#readCells(stripe, dataShards + Number(needsSpare));
    const [spare] = cells.splice(dataShards);
    if (cells.length < dataShards) this.#fail(`its data at offset ${stripe.offset}`, cells.length);
    if (spare && !computeCell(cells, spare.index, Buffer.allocUnsafe(stripe.cellBytes)).equals(spare.bytes)) {
      await this.#audit(chunkBytes);
      return await this.read(offset);
    }
    return Buffer.concat(decodeStripe(cells, stripe.length)).subarray(offset - stripe.offset);
  }

  /** Returns up to `count` cells. The first k are from distinct shards, and the others from any. */
  async #readCells(stripe: Stripe, count: number): Promise<HeldCell<ShardCopy>[]> {
    const { dataShards } = this.#body;
    const distinct: HeldCell<ShardCopy>[] = [];
    const others: HeldCell<ShardCopy>[] = [];
    for await (const cell of this.#listCells(stripe)) {
      if (this.#isWrong?.(cell, stripe.cellOffset) === true) continue;
      const isNew = distinct.length < dataShards && !distinct.some(({ index }) => index === cell.index);
      (isNew ? distinct : others).push(cell);
      if (distinct.length === dataShards && dataShards + others.length >= count) break;
    }
    return distinct.length < dataShards ? distinct : [...distinct, ...others].slice(0, count);
  }

  /** Yields the intact cells, and then those whose checksum is lost, if the caller can verify them. */
  async *#listCells({ cellOffset, cellBytes }: Stripe): AsyncGenerator<HeldCell<ShardCopy>, void, void> {
    const damaged: ShardCopy[] = [];
    for (const holder of this.#copies) {
      const bytes = await holder.read(cellOffset).catch(this.#deps.onDamage);
      if (bytes?.length === cellBytes) yield { holder, index: holder.shard.index, bytes };
      else if (this.#deps.isVerified) damaged.push(holder);
    }
    for (const holder of damaged) {
      const chunk = await holder.readDamaged?.(cellOffset).catch(() => undefined);
      if (chunk?.checksum === null && chunk.bytes.length === cellBytes)
        yield { holder, index: holder.shard.index, bytes: chunk.bytes, isUnverified: true };
    }
  }

  async #audit(chunkBytes: number): Promise<void> {
    const found = await auditBody(this.#body, chunkBytes, (stripe) => this.#readCells(stripe, Infinity));
    const wrong = found ?? new Map<ShardCopy, never>();
    for (const { shard } of wrong.keys())
      this.#deps.onDamage(new DhtError('DHT_ERR_DATA_DAMAGED', `${shard.path} does not match the other shards`));
    this.#isWrong = createWrongCellTest(wrong);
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
