import { expect, test } from '@jest/globals';
import { NULL_VERSION_ID, type Seq } from '../../../../src/model/records/seq.ts';
import {
  orderHistory,
  selectNullVersion,
  selectVersions,
  type VersionFacts,
} from '../../../../src/maintenance/restore/version-plan.ts';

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

test('an undone write has not destroyed the null version that its `prev` skips', () => {
  const current = { ...createVersion('4', '1', NULL_VERSION_ID), isComplete: false };
  const salvaged = [createVersion('2', '1', NULL_VERSION_ID)];
  const kept = selectVersions({ current, nullSeq: '2', rows: [createVersion('1', null)], salvaged });
  expect(kept.map(({ seq }) => seq)).toEqual(['2', '1']);
});

// Version 2 is readable, 4 lacks its parts, and 6 has no copy.
test.each([
  ['passes unreadable versions', ['6', '4', '2'], true, '2'],
  ['stops at a head without one', ['4', null, '2'], true, null],
  ['stops at a version that may be in a corrupt row', ['6', '2'], false, '6'],
  ['ends without one', ['4'], true, null],
])('the search for the null version %s', (_name, seqs, hasAllRows, expected) => {
  const history = seqs.map((seq) => ({ seq, isCertain: true, isRecent: true, since: '', stamp: '' }));
  const copies = [createVersion('2', null), { ...createVersion('4', null), isComplete: false }];
  expect(selectNullVersion(history, copies, hasAllRows)).toMatchObject({ seq: expected, mayBeLost: false });
});

test('a version without a copy counts as deleted if release 0.3.0 has written its head', () => {
  const history = ['4', '2'].map((seq) => ({ seq, isCertain: false, isRecent: true, since: '', stamp: '' }));
  expect(selectNullVersion(history, [createVersion('2', null)], true)).toMatchObject({ seq: '4', mayBeLost: false });
});

test('an older value does not hide the loss of a null version from before the snapshots', () => {
  const history = ['4', '2'].map((seq) => ({ seq, isCertain: true, isRecent: false, since: '', stamp: '' }));
  expect(selectNullVersion(history, [createVersion('2', null)], true)).toMatchObject({ seq: '4', mayBeLost: true });
});

test('a head that lost a race with a null version does not displace it', () => {
  const createState = (seq: string, stamp: string) => ({ seq, isCertain: true, isRecent: true, since: seq, stamp });
  const history = orderHistory(createState('4', '4'), [createState('1', '3'), createState('2', '2')]);
  expect(history.map(({ seq }) => seq)).toEqual(['4', '2', '1']);
});
