import { expect, test } from '@jest/globals';
import { OPS_KEPT_MAX, type OpResult } from '../../../../src/common/domain/stored-object.ts';
import { BusyNames } from '../../../../src/kv/replication/busy-names.ts';
import { ballot, opId } from '../../../support/register-replica.ts';

const record = (latest: number): readonly OpResult[] =>
  Array.from({ length: OPS_KEPT_MAX }, (_, i) => ({
    opId: opId('a'),
    version: ballot(latest - OPS_KEPT_MAX + 1 + i),
    kind: 'replaced',
  }));
const write = (names: BusyNames, name: string, from: number, to: number): void => {
  for (let at = from; at <= to; at++) names.add(name, record(at));
};

test('remembers more of a busy name than its record, and nothing of others', () => {
  const names = new BusyNames({ perNameMax: 20, totalMax: 100 });
  write(names, 'busy', 8, 25);
  names.add('quiet', record(7).slice(1));
  expect(names.historyOf('busy').map(({ version }) => version.hlc)).toEqual(
    Array.from({ length: 20 }, (_, i) => i + 6),
  );
  expect(names.historyOf('quiet')).toEqual([]);
});

test('forgets the names first that were written least recently, and stays within its bounds', () => {
  const names = new BusyNames({ perNameMax: 20, totalMax: 60 });
  write(names, 'a', 8, 200);
  write(names, 'b', 8, 30);
  names.add('a', record(201));
  write(names, 'c', 8, 30);
  expect(names.historyOf('b')).toEqual([]);
  expect(names.historyOf('a').at(-1)?.version.hlc).toBe(201);
  expect(names.historyOf('c')).toHaveLength(20);
});
