import { expect, test } from '@jest/globals';
import { OPS_KEPT_MAX, type OpResult } from '../../../../src/common/domain/stored-object.ts';
import { BusyNames } from '../../../../src/kv/replication/busy-names.ts';
import { ballot, opId } from '../../../support/register-replica.ts';

const opsEndingAt = (latest: number): readonly OpResult[] =>
  Array.from({ length: OPS_KEPT_MAX }, (_, i) => ({
    opId: opId('a'),
    version: ballot(latest - OPS_KEPT_MAX + 1 + i),
    kind: 'replaced',
  }));
const write = (history: BusyNames, name: string, from: number, to: number): void => {
  for (let hlc = from; hlc <= to; hlc++) history.add(name, opsEndingAt(hlc));
};

test('keeps an extended history for hot keys only', () => {
  const history = new BusyNames({ perNameMax: 20, totalMax: 100 });
  write(history, 'busy', 8, 25);
  history.add('quiet', opsEndingAt(7).slice(1));
  expect(history.historyOf('busy').map(({ version }) => version.hlc)).toEqual(
    Array.from({ length: 20 }, (_, i) => i + 6),
  );
  expect(history.historyOf('quiet')).toEqual([]);
});

test('evicts the least recently written keys to stay within its limits', () => {
  const history = new BusyNames({ perNameMax: 20, totalMax: 60 });
  write(history, 'a', 8, 200);
  write(history, 'b', 8, 30);
  history.add('a', opsEndingAt(201));
  write(history, 'c', 8, 30);
  expect(history.historyOf('b')).toEqual([]);
  expect(history.historyOf('a').at(-1)?.version.hlc).toBe(201);
  expect(history.historyOf('c')).toHaveLength(20);
});
