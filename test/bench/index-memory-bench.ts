/**
 * Memory that the index really takes, as the system counts it, next to what `storage/index/index-budget.ts` reckons.
 * Alone it is most exact: `npm run bench -- memory`. BENCH_NAMES sets the largest number of names.
 */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { Ballot } from '../../src/common/domain/ballot.ts';
import type { BodyId, NodeId } from '../../src/common/domain/ids.ts';
import { keyOfName } from '../../src/common/domain/hasher.ts';
import { NOTHING_ACCEPTED } from '../../src/storage/index/entry-format.ts';
import { indexBytes } from '../../src/storage/index/index-budget.ts';
import { KeyIndex } from '../../src/storage/index/key-index.ts';
import { NameIndex } from '../../src/storage/index/name-index.ts';
import type { Report } from './report.ts';

const COUNTS = [100_000, Number(process.env['BENCH_NAMES'] ?? 1_000_000)];
const BALLOT: Ballot = { epoch: 1, hlc: 1_700_000_000_000 * 1024, nodeId: 'a'.repeat(32) as NodeId };

const NAMES: Readonly<Record<string, (n: number) => string>> = {
  'photos/2026/12/IMG_000001.jpg': (n) => `photos/2026/12/IMG_${String(n).padStart(6, '0')}.jpg`,
  'names of 40 random digits': (n) => keyOfName(String(n), 48),
};

export function runIndexMemoryBench(report: Report): void {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const residentBytes = (): number => {
    collect();
    return process.memoryUsage.rss();
  };
  // The first fill pays for what a first use takes once. All are kept, or the next would reuse their memory.
  const kept = [fill(10_000, String)];
  for (const [what, nameOf] of Object.entries(NAMES)) {
    for (const count of COUNTS) {
      const before = residentBytes();
      const filled = fill(count, nameOf);
      kept.push(filled);
      report({
        what: `${count} ${what}: bytes of memory a name`,
        perSecond: (residentBytes() - before) / count,
        budget: indexBytes(filled) / count,
      });
    }
  }
}

function fill(count: number, nameOf: (n: number) => string): { readonly index: KeyIndex; readonly names: NameIndex } {
  const index = new KeyIndex();
  const names = new NameIndex({ keyOf: (name) => keyOfName(name, 48), isLive: () => true });
  names.seal();
  for (let n = 0; n < count; n++) {
    const name = nameOf(n);
    const key = keyOfName(name, 48);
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
