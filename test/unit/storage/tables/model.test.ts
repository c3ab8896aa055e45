import { expect, jest, test } from '@jest/globals';
import type { Random } from '../../../../src/common/ports/random.ts';
import { ReadHandles } from '../../../../src/storage/tables/read-handles.ts';
import type { Table } from '../../../../src/storage/tables/table-set.ts';
import { tick } from '../test-disk.ts';
import { decodeRow, formatKey, type Rows, TableFixture, toBytes } from './table-fixture.ts';

/** Includes the empty key, keys that are prefixes of others, and keys larger than a block. */
function pickKey(random: Random): string {
  const suffix = Array.from({ length: random.intBelow(5) }, () => '\0ab\xff'[random.intBelow(4)]).join('');
  return (random.intBelow(40) === 0 ? 'a'.repeat(random.intBelow(2) === 0 ? 300 : 4092) : '') + suffix;
}

function pickValue(random: Random): string | null {
  if (random.intBelow(4) === 0) return null;
  return random.hex(2).repeat(random.intBelow(100) === 0 ? 1024 : random.intBelow(20));
}

class Workload {
  readonly #fixture: TableFixture;
  readonly #changes: (readonly [string, string | null])[] = [];

  constructor(fixture: TableFixture) {
    this.#fixture = fixture;
  }

  change(): void {
    const change = [pickKey(this.#fixture.random), pickValue(this.#fixture.random)] as const;
    this.#changes.push(change);
    this.#fixture.put(...change);
  }

  async checkGet(table: Table): Promise<void> {
    const key = pickKey(this.#fixture.random);
    const hadValue = this.#watch();
    expect(hadValue(key, await this.#fixture.get(key, table))).toBe(true);
  }

  async checkScan(table: Table): Promise<void> {
    const { random, model } = this.#fixture;
    const [start, end] = [pickKey(random), pickKey(random)].sort() as [string, string];
    const skipped: (readonly [after: string, through: string])[] = [];
    const isInRange = (key: string): boolean =>
      key >= start && key < end && !skipped.some(([after, through]) => key > after && key <= through);
    const hadValue = this.#watch();
    const rows: Rows = [];
    await table.scan(toBytes(start), toBytes(end), (row) => {
      const [key, value] = decodeRow(row);
      rows.push([key, value]);
      if (random.intBelow(50) === 0) this.change();
      if (random.intBelow(8) > 0) return true;
      const through = key + pickKey(random).slice(-2);
      skipped.push([key, through]);
      return toBytes(through);
    });
    const found = new Map(rows);
    expect(rows.map(([key]) => key).join()).toBe([...found.keys()].filter(isInRange).sort().join());
    const keys = [...model.keys(), ...found.keys()].filter(isInRange);
    expect(keys.filter((key) => !hadValue(key, found.get(key) ?? null))).toEqual([]);
  }

  /** Returns a test for whether a key has had a value at some time since this call. */
  #watch(): (key: string, value: string | null) => boolean {
    const before = new Map(this.#fixture.model);
    const from = this.#changes.length;
    return (key, value) =>
      (before.get(key) ?? null) === value || this.#changes.slice(from).some(([k, v]) => k === key && v === value);
  }
}

async function runConcurrently(fixture: TableFixture): Promise<void> {
  const workload = new Workload(fixture);
  let isWriting = true;
  const write = async (): Promise<void> => {
    for (let flush = 0; flush < 8; flush++) {
      for (let i = fixture.random.intBelow(80); i > 0; i--) workload.change();
      if (fixture.random.intBelow(5) === 0) fixture.set.freeze();
      else await fixture.flush();
      await fixture.set.whenCaughtUp();
    }
    isWriting = false;
  };
  const read = async (table: Table): Promise<void> => {
    while (isWriting) {
      await Promise.all([workload.checkScan(table), workload.checkGet(table), workload.checkGet(table)]);
      for (let i = fixture.random.intBelow(1000); i > 0; i--) await Promise.resolve();
    }
  };
  await Promise.all([write(), ...fixture.set.tables.map(read)]);
}

function expectPeeks(fixture: TableFixture): void {
  const stats = fixture.set.stats();
  const rows: Rows = [];
  fixture.table.peekRange(toBytes(''), null, (row) => rows.push(decodeRow(row)) > 0, fixture.readBlocking);
  expect(rows).toEqual(fixture.listModel());
  for (const key of Array.from({ length: 30 }, () => pickKey(fixture.random)))
    expect(fixture.table.peek(toBytes(key), fixture.readBlocking)?.toString('latin1')).toBe(fixture.model.get(key));
  expect(fixture.set.stats()).toEqual(stats);
}

test.each([
  { cacheBytes: 0 },
  { cacheBytes: 300 },
  { cacheBytes: 4096, mergeWidth: 3 },
  { cacheBytes: 1e6 },
  { blockBytes: 64, fileBytes: 16_384 },
  { blockBytes: 4096, fileBytes: 16_384, cacheBytes: 20_000, mergeWidth: 4 },
])('reads match the model during flushes and merges, and after power cuts, with %j', async (options) => {
  const fixture = new TableFixture(JSON.stringify(options), options);
  for (let round = 0; round < 3; round++) {
    await runConcurrently(fixture);
    expectPeeks(fixture);
    await fixture.reopen();
    fixture.start();
    await fixture.expectModel();
  }
  await fixture.expectNoLeftovers();
  expect(fixture.damage).toEqual([]);
});

test.each(['get', 'scan'])('a merge keeps its inputs until a slow %s has left them', async (kind) => {
  const fixture = new TableFixture('slow', { cacheBytes: 0 });
  await fixture.fill(0, 100, 'value');
  const delay = Promise.withResolvers<void>();
  const spy = jest.spyOn(ReadHandles.prototype, 'read');
  spy.mockImplementation(function (this: ReadHandles, ...range) {
    return delay.promise.then(() => this.read(...range));
  });
  const read = kind === 'get' ? fixture.get(formatKey(0)) : fixture.scan();
  spy.mockRestore();
  const merge = fixture.fill(1, 100, 'value');
  await tick();
  delay.resolve();
  expect(await read).toEqual(kind === 'get' ? fixture.model.get(formatKey(0)) : fixture.listModel());
  await merge;
  await fixture.expectNoLeftovers();
});
