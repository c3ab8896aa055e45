/**
 * Copies an index that has gaps to new tables, and fills each table's gaps from the other. Only promises are lost.
 *
 * Source: protocol#salvage.
 */
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import { assert, assertDefined } from '../../../common/domain/errors/assert.ts';
import { loadCheckpoint } from '../../maintenance/checkpoint-reader.ts';
import type { IndexBuilder } from '../index-builder.ts';
import { buildTableOptions } from '../../index/index-tables.ts';
import { ALL_POSITIONS, type KeyIndex } from '../../index/key-index.ts';
import { EntryView } from '../../index/row-format.ts';
import type { ParsedRecord } from '../../log/damaged-batch.ts';
import { BATCH_HEADER_BYTES, BODY_IN_FILE } from '../../log/log-format.ts';
import {
  createTables,
  loadReplayBase,
  type ReplayBase,
  type StoreRecoveryDeps,
  type StoreRecoveryOptions,
} from '../store-recovery.ts';
import { NO_BYTES } from '../../tables/key-buffer.ts';
import { TableSet, type Row } from '../../tables/table-set.ts';
import { catchDamaged } from '../../io/unreadable.ts';
import { openSegments, type SegmentScan } from './segment-scan.ts';

const PAGE_ROWS = 4096;

/** Reads both tables. */
export async function scanForGaps({ tables }: TableSet): Promise<boolean> {
  for (const table of tables)
    if ((await catchDamaged(table.scan(NO_BYTES, null, () => true, { bypassesCache: true }))) === null) return true;
  return false;
}

/** Like `loadReplayBase`, but without gaps. If a register is in neither table, the whole log must be replayed. */
export async function loadGaplessBase(deps: StoreRecoveryDeps, options: StoreRecoveryOptions): Promise<ReplayBase> {
  const base = await loadReplayBase(deps, options);
  assert(base.kind === 'loaded', 'the format must have been checked');
  if (base.builder !== null || !(await scanForGaps(base.state.index.tables))) return base;
  await base.state.index.tables.close();
  const { directory, salt } = options;
  deps.log.warn('Part of the index is lost; reading the log instead', { directory });
  const source = await TableSet.open(deps, buildTableOptions(directory, salt, options));
  assert(source.kind === 'opened', 'the index has just been opened');
  const { state, builder } = createTables(deps, options, true);
  loadCheckpoint(source.state, options, { state, now: deps.clock.monotonicNow() });
  const isComplete = await new IndexRefill(source.tables, state.index, builder)
    .run(openSegments(deps.disk, options), base.start?.position ?? 0)
    .catch((error: unknown) => builder.fail(error))
    .finally(() => source.tables.close());
  if (isComplete) return { ...base, state, builder };
  await builder.abort();
  deps.log.warn('Some keys are lost in both index tables; replaying the whole log', { directory });
  return { kind: 'loaded', ...createTables(deps, options, true), start: null, corruption: null };
}

class IndexRefill {
  readonly #source: TableSet;
  readonly #index: KeyIndex;
  readonly #builder: IndexBuilder;
  /** Of the key table, in hex. */
  readonly #gaps: { readonly start: string; end: string }[] = [];

  /** @param index - Has the totals and node IDs of `source`, but no rows. */
  constructor(source: TableSet, index: KeyIndex, builder: IndexBuilder) {
    this.#source = source;
    this.#index = index;
    this.#builder = builder;
  }

  /** Returns whether it has found every register that was accepted at the checkpoint's log position. */
  async run(segments: AsyncIterable<SegmentScan>, position: number): Promise<boolean> {
    await this.#findGaps();
    if (this.#gaps.length > 0) {
      await this.#copyRows('names');
      for await (const scan of segments) await this.#findBodies(scan, position).finally(() => scan.file.close());
    }
    // Last, because a gap can have newer rows, which are exact.
    await this.#copyRows('keys');
    const { registers, emptyRegisters } = this.#index.totals;
    let accepted = 0;
    await this.#index.walk(ALL_POSITIONS, null, ({ kind }) => {
      if (kind !== 'none') accepted++;
      return 'continue';
    });
    return accepted === registers - emptyRegisters;
  }

  async #findGaps(): Promise<void> {
    const onGap = (from: Buffer, to: Buffer | null): void => {
      const [start, end] = [from.toString('hex'), assertDefined(to, 'end of a gap').toString('hex')];
      const last = this.#gaps.at(-1);
      if (last === undefined || last.end < start) this.#gaps.push({ start, end });
      else if (last.end < end) last.end = end;
    };
    await this.#source.tables[0]?.scan(NO_BYTES, null, () => true, { bypassesCache: true, onGap });
  }

  #isInGap(key: ObjectKey): boolean {
    return this.#gaps.some(({ start, end }) => key >= start && key < end);
  }

  async #copyRows(order: 'keys' | 'names'): Promise<void> {
    const table = assertDefined(this.#source.tables[order === 'keys' ? 0 : 1], 'index table');
    const view = new EntryView(this.#index.nodeIds, order);
    let start = NO_BYTES;
    let rows = 0;
    const visit = (row: Row): boolean => {
      const { key } = view.moveTo(row);
      if (order === 'keys' || this.#isInGap(key))
        this.#index.restoreRows(key, { entry: view.decode(), name: view.name, generation: view.generation });
      if (++rows % PAGE_ROWS !== 0) return true;
      start = Buffer.concat([row.key.subarray(0, row.keyBytes), Buffer.of(0)]);
      return false;
    };
    while ((await table.scan(start, null, visit, { onGap: () => undefined })) === 'stopped') await this.#builder.pace();
  }

  /** A row of the name table says where the body was when the record was written. The log has its later moves. */
  async #findBodies(scan: SegmentScan, endPosition: number): Promise<void> {
    for await (const { position, records } of scan.readBatches(0)) {
      if (position >= endPosition) return;
      for (const parsed of records) if (parsed.isIntact) await this.#applyMove(parsed, position + BATCH_HEADER_BYTES);
      await this.#builder.pace();
    }
  }

  async #applyMove({ record, end }: ParsedRecord, payloadPosition: number): Promise<void> {
    if (record.kind !== 'move-body' && record.kind !== 'body-file') return;
    const { key, bodyId } = record;
    if (key === null || !this.#isInGap(key)) return;
    const index = this.#index;
    await index.hold(key, () => {
      const entry = index.find(key);
      if (entry?.bodyId !== bodyId || entry.recordAt >= payloadPosition + end) return;
      if (record.kind === 'move-body') index.setBodyPosition(key, payloadPosition + end);
      else if (entry.shard === undefined || record.shard !== undefined)
        index.setBodyPosition(key, BODY_IN_FILE, record.shard);
    });
  }
}
