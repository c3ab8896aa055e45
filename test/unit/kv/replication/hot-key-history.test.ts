import { expect, test } from '@jest/globals';
import { MAX_OP_HISTORY, type OpResult } from '../../../../src/common/domain/registers/stored-object.ts';
import { HotKeyHistory } from '../../../../src/kv/replication/hot-key-history.ts';
import { ballot, opId } from '../../../support/register-replica.ts';

const buildOpsEndingAt = (latestHlc: number): readonly OpResult[] =>
  Array.from({ length: MAX_OP_HISTORY }, (_, i) => ({
    opId: opId('a'),
    version: ballot(latestHlc - MAX_OP_HISTORY + 1 + i),
    kind: 'replaced',
  }));
const recordWrites = (history: HotKeyHistory, name: string, firstHlc: number, lastHlc: number): void => {
  for (let hlc = firstHlc; hlc <= lastHlc; hlc++) history.add(name, buildOpsEndingAt(hlc));
};

test('keeps an extended operation history only for frequently written keys', () => {
  const history = new HotKeyHistory({ entriesPerKeyMax: 20, totalEntriesMax: 100 });
  recordWrites(history, 'busy', 8, 25);
  history.add('quiet', buildOpsEndingAt(7).slice(1));
  expect(history.getHistory('busy').map(({ version }) => version.hlc)).toEqual(
    Array.from({ length: 20 }, (_, i) => i + 6),
  );
  expect(history.getHistory('quiet')).toEqual([]);
});

test('evicts the least recently written keys to stay within its limits', () => {
  const history = new HotKeyHistory({ entriesPerKeyMax: 20, totalEntriesMax: 60 });
  recordWrites(history, 'a', 8, 200);
  recordWrites(history, 'b', 8, 30);
  history.add('a', buildOpsEndingAt(201));
  recordWrites(history, 'c', 8, 30);
  expect(history.getHistory('b')).toEqual([]);
  expect(history.getHistory('a').at(-1)?.version.hlc).toBe(201);
  expect(history.getHistory('c')).toHaveLength(20);
});
