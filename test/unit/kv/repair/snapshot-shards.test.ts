import { expect, test } from '@jest/globals';
import { HLC_STEPS_PER_MS, ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import { MAX_OP_HISTORY, type LiveRecord } from '../../../../src/common/domain/registers/stored-object.ts';
import { canRollBack } from '../../../../src/kv/repair/snapshot-shards.ts';

const HOUR_MS = 3_600_000;
const RESTORE = { atMs: 10 * HOUR_MS };

const toBallot = (hour: number): Ballot => ({ ...ZERO_BALLOT, epoch: 1, hlc: hour * HOUR_MS * HLC_STEPS_PER_MS });

/** The arguments are the hours of the record's operations. The first snapshot is taken at hour 10. */
function createRecord(createdHour: number, ...hours: readonly number[]): LiveRecord {
  const ops = hours.map((hour) => ({ version: toBallot(hour) }));
  return { version: toBallot(hours.at(-1) ?? createdHour), ops, createdMs: createdHour * HOUR_MS } as never;
}

test.each([
  ['an overwrite after the first snapshot', createRecord(1, 1, 2, 11, 12), 2, true],
  ['a creation after the first snapshot', createRecord(11, 11), null, true],
  ['a write that was lost before the backup', createRecord(1, 1, 2), 1, false],
  ['an earlier write that the fallback has missed', createRecord(1, 1, 2, 11), 1, false],
  ['an old row that was rewritten', { ...createRecord(1), version: toBallot(11) }, null, false],
  ['a head that replaced an old delete marker', createRecord(11, 2, 11), null, false],
  ['a head whose history is incomplete', createRecord(11, ...Array<number>(MAX_OP_HISTORY).fill(11)), null, false],
])('decides whether a rollback may undo %s', (_name, record, fallbackHour, expected) => {
  const fallback = fallbackHour === null ? null : { version: toBallot(fallbackHour) };
  expect(canRollBack(record, fallback, RESTORE)).toBe(expected);
});
