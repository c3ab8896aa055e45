/**
 * Compares the index's resident memory with the estimate in `storage/index/index-budget.ts`. Most accurate when run
 * alone: `npm run bench -- memory`. BENCH_NAMES sets the largest key count.
 */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { Ballot } from '../../src/common/domain/registers/ballot.ts';
import type { BodyId, NodeId } from '../../src/common/domain/ids.ts';
import { computeObjectKey } from '../../src/common/domain/cluster/hasher.ts';
import { NOTHING_ACCEPTED } from '../../src/storage/index/entry-format.ts';
import { estimateIndexBytes } from '../../src/storage/index/index-budget.ts';
import { KeyIndex } from '../../src/storage/index/key-index.ts';
import { NameIndex } from '../../src/storage/index/name-index.ts';
import type { Report } from './report.ts';

const KEY_COUNTS = [100_000, Number(process.env['BENCH_NAMES'] ?? 1_000_000)];
const BALLOT: Ballot = { epoch: 1, hlc: 1_700_000_000_000 * 1024, nodeId: 'a'.repeat(32) as NodeId };

const KEY_PATTERNS: Readonly<Record<string, (n: number) => string>> = {
  'photos/2026/12/IMG_000001.jpg': (n) => `photos/2026/12/IMG_${String(n).padStart(6, '0')}.jpg`,
  'random 40-digit keys': (n) => computeObjectKey(String(n), 48),
};

export function runIndexMemoryBench(report: Report): void {
  setFlagsFromString('--expose-gc');
  const collectGarbage = runInNewContext('gc') as () => void;
  const measureResidentBytes = (): number => {
    collectGarbage();
    return process.memoryUsage.rss();
  };
  // The first run absorbs one-time costs. Every index is retained so that later runs cannot reuse its memory.
  const retained = [buildIndexes(10_000, String)];
  for (const [pattern, makeName] of Object.entries(KEY_PATTERNS)) {
    for (const count of KEY_COUNTS) {
      const before = measureResidentBytes();
      const indexes = buildIndexes(count, makeName);
      retained.push(indexes);
      report({
        label: `${count} ${pattern}: resident bytes per key`,
        value: (measureResidentBytes() - before) / count,
        budget: estimateIndexBytes(indexes) / count,
      });
    }
  }
}

function buildIndexes(
  count: number,
  makeName: (n: number) => string,
): { readonly index: KeyIndex; readonly names: NameIndex } {
  const index = new KeyIndex();
  const names = new NameIndex({ hashName: (name) => computeObjectKey(name, 48), isLive: () => true });
  names.finishLoading();
  for (let n = 0; n < count; n++) {
    const name = makeName(n);
    const key = computeObjectKey(name, 48);
    const body = { bodyId: key.slice(0, 32) as BodyId, bodyAt: 1000 * n + 100, size: 1000 };
    index.setAccepted(key, {
      ...NOTHING_ACCEPTED,
      ...body,
      accepted: BALLOT,
      version: BALLOT,
      kind: 'object',
      recordAt: 1000 * n + 900,
    });
    names.add(name, key);
  }
  return { index, names };
}
