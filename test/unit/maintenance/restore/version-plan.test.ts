import { expect, test } from '@jest/globals';
import { NULL_VERSION_ID, type Seq } from '../../../../src/model/records/seq.ts';
import { selectVersions, type VersionFacts } from '../../../../src/maintenance/restore/version-plan.ts';

function createVersion(seq: string, prev: string | null, id = seq): VersionFacts {
  return { seq: seq as Seq, prev: prev as Seq | null, id, stamp: seq, isRecent: true, isComplete: true };
}

function selectIds(current: VersionFacts, rows: VersionFacts[], salvaged: VersionFacts[]): string[] {
  return selectVersions({ current, nullSeq: null, rows, salvaged }).map(({ id }) => id);
}

// Proposal 3 lost a race with version 2. Version 4 has been deleted, so only the order links version 5 to version 2.
test.each([null, '1'])('a salvaged head that was never chosen does not displace a row (prev: %s)', (prev) => {
  const rows = [createVersion('2', prev), ...(prev === null ? [] : [createVersion('1', null)])];
  expect(selectIds(createVersion('5', '4'), rows, [createVersion('3', prev)])).toEqual([
    '5',
    ...rows.map(({ id }) => id),
  ]);
});

test('a salvaged version that its successor names still rules out a destroyed row', () => {
  expect(selectIds(createVersion('4', '3'), [createVersion('2', null)], [createVersion('3', null)])).toEqual([
    '4',
    '3',
  ]);
});

test('the row of a replaced null version does not rule out a salvaged version', () => {
  const rows = [createVersion('2', null, NULL_VERSION_ID)];
  expect(selectIds(createVersion('5', '4'), rows, [createVersion('3', null)])).toEqual(['5', '3']);
});

test.each([
  [undefined, ['2']],
  ['1', ['2']],
  ['3', []],
])(
  'a dropped multipart object gives way to the previous value, unless that was deleted (at %s)',
  (deleted, expected) => {
    const current = { ...createVersion('4', null, NULL_VERSION_ID), isComplete: false };
    const salvaged = [createVersion('2', null, NULL_VERSION_ID)];
    const key = { current, nullSeq: current.seq, rows: [], salvaged, deletedSeq: deleted as Seq | undefined };
    expect(selectVersions(key).map(({ seq }) => seq)).toEqual(expected);
  },
);

test.each([
  ['before it was written', '1', ['2', '1']],
  ['again after its deletion', '3', ['1']],
])('whether a null version returns if an older version was current %s', (_when, stamp, expected) => {
  const current = { ...createVersion('4', '1', NULL_VERSION_ID), isComplete: false };
  const older = createVersion('1', null);
  const salvaged = [{ ...older, stamp }, createVersion('2', '1', NULL_VERSION_ID)];
  const kept = selectVersions({ current, nullSeq: current.seq, rows: [older], salvaged });
  expect(kept.map(({ seq }) => seq)).toEqual(expected);
});
