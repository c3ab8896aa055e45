/** Checks that everything derived from the key table agrees with it, and counts the work of the tables. */
import { BinaryWriter } from '../../../../src/common/encoding/binary-writer.ts';
import { computeRegisterDigest, HashTree } from '../../../../src/storage/index/hash-tree.ts';
import { IndexTotals } from '../../../../src/storage/index/index-totals.ts';
import { LocalStore } from '../../../../src/storage/local-store.ts';
import type { Store } from '../../../../src/storage/io/store.ts';
import type { TableSet } from '../../../../src/storage/tables/table-set.ts';
import { peekRows, type IndexRow } from '../../../support/peek.ts';

/** Events that must occur in every run of full nodes. */
export const INDEX_EVENTS = ['index flushes', 'index merges', 'index evictions'] as const;

const COUNTERS = ['flushes', 'merges', 'evictions', 'repairedBlocks'] as const;

export class IndexCoverage {
  /** Only each node's latest process, so that the others can be garbage collected. */
  readonly #tables = new Map<string, TableSet>();
  readonly #ended: ReturnType<TableSet['stats']>[] = [];

  track(nodeName: string, store: Store): void {
    if (!(store instanceof LocalStore)) return;
    const previous = this.#tables.get(nodeName);
    if (previous !== undefined) this.#ended.push(previous.stats());
    this.#tables.set(nodeName, store.state.index.tables);
  }

  get counts(): Record<string, number> {
    const all = [...this.#ended, ...[...this.#tables.values()].map((tables) => tables.stats())];
    return Object.fromEntries(COUNTERS.map((name) => [`index ${name}`, all.reduce((sum, it) => sum + it[name], 0)]));
  }
}

/** Returns the violations. The store need not be idle. */
export function checkIndex(nodeName: string, store: Store): string[] {
  if (!(store instanceof LocalStore)) return [];
  const { index } = store.state;
  const rows = peekRows(store, 'keys');
  const named = rows.filter(({ name }) => name !== '');
  const withWork = named.filter(({ entry }) => entry.hasWork);
  const compare = (part: string, actual: readonly string[], expected: readonly string[]): string[] => {
    const differences = [...new Set(actual).symmetricDifference(new Set(expected))];
    return differences.length === 0
      ? []
      : [`${nodeName}: the key table contradicts ${part}: ${differences.join(', ')}`];
  };
  return [
    ...compare('the name table', peekRows(store, 'names').map(describeRow), named.map(describeRow)),
    ...compare('the work rows', peekRows(store, 'work').map(describeRow), withWork.map(describeRow)),
    ...compare('the totals', describeTotals(index.totals), describeTotals(computeTotals(rows))),
    ...compare('the hash tree', [describeTree(index.tree)], [describeTree(buildTree(rows))]),
  ];
}

/** Omits the fields that the name table does not keep current. */
function describeRow(row: IndexRow): string {
  return JSON.stringify({ ...row, entry: { ...row.entry, promised: null, bodyAt: null, shard: null } });
}

function computeTotals(rows: readonly IndexRow[]): IndexTotals {
  const totals = new IndexTotals(0);
  for (const { entry } of rows) totals.update(entry, false, 1);
  return totals;
}

/** Omits the sum of the bodies that could be coded, which depends on the store's settings. */
function describeTotals(totals: IndexTotals): string[] {
  return [...Object.entries(totals), ['coded bodies', totals.fileBodies.slice(2)]].map((it) => JSON.stringify(it));
}

function buildTree(rows: readonly IndexRow[]): HashTree {
  const tree = new HashTree();
  for (const { key, entry } of rows) {
    if (entry.kind === 'none') continue;
    const isVisible = entry.kind === 'object' && !entry.isHidden;
    tree.toggle(parseInt(key.slice(0, 4), 16), computeRegisterDigest(key, entry.accepted), Number(isVisible));
  }
  return tree;
}

function describeTree(tree: HashTree): string {
  const writer = new BinaryWriter();
  tree.write(writer);
  return writer.finish().toString('hex');
}
