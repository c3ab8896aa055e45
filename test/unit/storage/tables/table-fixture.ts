/** A table set on the simulated disk, with a reference model. Keys and values are Latin-1 strings. */
import { expect } from '@jest/globals';
import type { Random } from '../../../../src/common/ports/random.ts';
import {
  type BlockingRead,
  type Row,
  type ScanOptions,
  type Table,
  TableSet,
  type TableSetDeps,
  type TableSetOptions,
} from '../../../../src/storage/tables/table-set.ts';
import type { SimDisk, SimDiskOperation } from '../../../simulation/harness/sim-disk.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { createTestClock, createTestDisk, createTestRandom } from '../test-disk.ts';

export type Rows = [key: string, value: string][];

export const toBytes = (text: string): Buffer => Buffer.from(text, 'latin1');
export const formatKey = (i: number): string => `key/${String(i).padStart(6, '0')}`;
export const noThrottle = (): Promise<void> => Promise.resolve();

export function decodeRow({ key, keyBytes, bytes, valueAt, valueBytes }: Row): [string, string] {
  return [key.toString('latin1', 0, keyBytes), bytes.toString('latin1', valueAt, valueAt + valueBytes)];
}

/** Applies each change to both tables, of which the first has a filter. */
export class TableFixture {
  readonly clock = createTestClock();
  readonly random: Random;
  readonly disk: SimDisk;
  readonly options: TableSetOptions;
  readonly failures: unknown[] = [];
  /** The `isLost` of each report. */
  readonly damage: boolean[] = [];
  readonly damageDetails: string[] = [];
  deps: TableSetDeps;
  set: TableSet;
  model = new Map<string, string>();
  /** The model at each flush, whose state is its index here. */
  readonly snapshots = [new Map<string, string>()];
  acknowledged = 0;
  onOperation: ((operation: SimDiskOperation) => void) | null = null;
  isOwner = true;
  freeBytes = Infinity;

  constructor(seed: string, options: Partial<TableSetOptions> = {}) {
    this.random = createTestRandom(seed);
    this.disk = createTestDisk(seed, (operation) => this.onOperation?.(operation));
    const tables = [{ hasFilter: true }, { hasFilter: false }];
    const tuning = { blockBytes: 256, fileBytes: 1024, mergeWidth: 2, cacheBytes: 2048 };
    this.options = { directory: '/index', salt: toBytes(seed), tables, ...tuning, ...options };
    this.deps = { disk: this.disk.boot(), clock: this.clock, log: silentLog };
    this.set = TableSet.create(this.deps, this.options);
    this.start();
  }

  get table(): Table {
    return this.set.tables[0] as Table;
  }

  readonly readBlocking: BlockingRead = (path, position, length) => this.disk.open(path, 'read').read(position, length);

  start(): void {
    this.set.start({
      verifyOwnership: () => (this.isOwner ? Promise.resolve() : Promise.reject(new Error('not the owner'))),
      getFreeBytes: () => this.freeBytes,
      onFailure: (error) => this.failures.push(error),
      onDamage: (detail, isLost) => {
        this.damage.push(isLost);
        this.damageDetails.push(detail);
      },
    });
  }

  /** Cuts the power, unless the process is dead, and opens the set without starting it. Rolls the model back. */
  async reopen(): Promise<number> {
    this.deps = { ...this.deps, disk: this.disk.boot() };
    const opening = await TableSet.open(this.deps, this.options);
    if (opening.kind !== 'opened' && opening.kind !== 'missing') throw new Error(JSON.stringify(opening));
    this.set = opening.kind === 'opened' ? opening.tables : TableSet.create(this.deps, this.options);
    const flush = opening.kind === 'opened' ? Number(opening.state.toString()) : 0;
    expect(flush).toBeGreaterThanOrEqual(this.acknowledged);
    this.model = new Map(this.snapshots[flush]);
    return flush;
  }

  /** Null removes the key. */
  put(key: string, value: string | null): void {
    for (const table of this.set.tables) {
      if (value === null) table.remove(toBytes(`${key}?`), key.length);
      else table.put(toBytes(`${key}?`), key.length, toBytes(`${value}?`), value.length);
    }
    if (value === null) this.model.delete(key);
    else this.model.set(key, value);
  }

  async flush(): Promise<void> {
    const flush = this.snapshots.push(new Map(this.model)) - 1;
    this.set.freeze();
    await this.set.flush(() => Promise.resolve([toBytes(String(flush))]));
    this.acknowledged = flush;
  }

  /** Writes the keys in [from, to), flushes, and waits for merges. */
  async fill(from: number, to: number, value: string | null, stride = 1): Promise<void> {
    for (let i = from; i < to; i += stride) this.put(formatKey(i), value && `${value}${i}`.padEnd(40, '.'));
    await this.flush();
    await this.set.whenIdle();
  }

  async get(key: string, table = this.table): Promise<string | null> {
    const bytes = toBytes(key);
    const result = table.get(bytes, key.length);
    bytes.fill(0);
    return (result instanceof Promise ? await result : result)?.toString('latin1') ?? null;
  }

  async scan(table = this.table, options: ScanOptions = {}): Promise<Rows> {
    const rows: Rows = [];
    await table.scan(toBytes(''), null, (row) => rows.push(decodeRow(row)) > 0, options);
    return rows;
  }

  listModel(): Rows {
    return [...this.model].sort(([a], [b]) => (a < b ? -1 : 1));
  }

  async expectModel(): Promise<void> {
    const expected = this.listModel();
    for (const table of this.set.tables) {
      const found = [];
      for (const [key] of expected) found.push([key, await this.get(key, table)]);
      expect(found.join('\n')).toBe(expected.join('\n'));
      expect((await this.scan(table)).join('\n')).toBe(expected.join('\n'));
    }
  }

  async expectNoLeftovers(): Promise<void> {
    await this.set.whenIdle();
    expect(this.disk.usedBytes()).toBe(this.set.diskBytes);
    expect(this.failures).toEqual([]);
  }
}
