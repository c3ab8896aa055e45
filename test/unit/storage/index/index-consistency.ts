import assert from 'node:assert/strict';
import { getMinCodedBytes } from '../../../../src/common/domain/bodies/body-limits.ts';
import { BinaryWriter } from '../../../../src/common/encoding/binary-writer.ts';
import { keyToBucket } from '../../../../src/storage/index/bucket-table.ts';
import { computeRegisterDigest, HashTree } from '../../../../src/storage/index/hash-tree.ts';
import { IndexTotals } from '../../../../src/storage/index/index-totals.ts';
import { toNamedEntry } from '../../../../src/storage/index/name-walk.ts';
import { EntryView } from '../../../../src/storage/index/row-format.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import type { Row } from '../../../../src/storage/tables/table-set.ts';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import { storeOptions } from '../store-fixture.ts';

/** Recomputes the name table, the totals and the hash tree from the key table, including its discarded rows. */
export function assertIndexConsistent({ state: { index } }: LocalStore, disk: SimDisk): void {
  const visitRows = (table: 'keys' | 'names', visit: (view: EntryView) => void): void => {
    const view = new EntryView(index.nodeIds, table);
    const visitRow = (row: Row): boolean => {
      visit(view.moveTo(row));
      return true;
    };
    index.tables.tables[table === 'keys' ? 0 : 1]?.peekRange(Buffer.alloc(0), null, visitRow, disk.peek.bind(disk));
  };
  const totals = new IndexTotals(getMinCodedBytes(storeOptions.bodies));
  const tree = new HashTree();
  const rows: Record<'names' | 'work' | 'actual', string[]> = { names: [], work: [], actual: [] };
  visitRows('keys', (view) => {
    const entry = view.decode();
    totals.update(entry, view.position === 0, 1);
    if (entry.kind === 'none') return;
    const objects = entry.kind === 'object' && !entry.isHidden ? 1 : 0;
    tree.toggle(keyToBucket(view.key), computeRegisterDigest(view.key, entry.accepted), objects);
    rows.names.push(formatRow(view));
    if (entry.hasWork) rows.work.push(formatRow(view));
  });
  visitRows('names', (view) => void rows.actual.push(formatRow(view)));
  assert.deepEqual(rows.actual, [...rows.names.sort(), ...rows.work.sort()]);
  assert.equal(encode(index.totals), encode(totals), 'the totals differ');
  assert.equal(encode(index.tree), encode(tree), 'the hash tree differs');
}

function formatRow(view: EntryView): string {
  return JSON.stringify([toNamedEntry(view), view.generation]);
}

function encode(value: HashTree | IndexTotals): string {
  const writer = new BinaryWriter();
  value.write(writer);
  return writer.finish().toString('hex');
}
