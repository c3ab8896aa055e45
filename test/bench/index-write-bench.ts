/** Measures an index write with many registers at one ring position, as with the versions of one key. */
import type { Ballot } from '../../src/common/domain/registers/ballot.ts';
import type { NodeId } from '../../src/common/domain/ids.ts';
import type { ObjectKey } from '../../src/common/domain/cluster/ring-position.ts';
import { NOTHING_ACCEPTED } from '../../src/storage/index/entry-format.ts';
import { KeyIndex } from '../../src/storage/index/key-index.ts';
import type { Report } from './report.ts';

const WRITES = 100_000;
const NODE_ID = 'a'.repeat(32) as NodeId;

export function runIndexWriteBench(report: Report): void {
  for (const registers of [100, 100_000]) {
    const index = new KeyIndex();
    const write = (n: number): void => {
      const suffix = Math.imul(n % registers, 0x9e3779b1) >>> 0;
      const key = suffix.toString(16).padStart(40, '0') as ObjectKey;
      const ballot: Ballot = { epoch: 1, hlc: n + 1, nodeId: NODE_ID };
      index.setPromised(key, ballot);
      index.setAccepted(key, { ...NOTHING_ACCEPTED, accepted: ballot, version: ballot, kind: 'object' });
    };
    for (let n = 0; n < WRITES; n++) write(n);
    const startedAt = performance.now();
    for (let n = WRITES; n < 2 * WRITES; n++) write(n);
    const microseconds = (1000 * (performance.now() - startedAt)) / WRITES;
    report({ label: `${registers} registers at one position: µs per write`, value: microseconds });
  }
}
