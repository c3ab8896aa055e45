import { expect, test } from '@jest/globals';
import { formatBallot, HLC_STEPS_PER_MS, ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import { isAheadOfSource } from '../../../../src/services/bucket-replication/object-copy.ts';
import { newBucket, toBucket } from '../../../../src/model/buckets/bucket.ts';
import { toSeq } from '../../../../src/model/records/seq.ts';

const [OWN, OTHER] = ['0a', '0b'];
const BUCKET = toBucket({ ...newBucket('root'), name: 'data', id: OWN, firstId: OWN, createdMs: 0 }, '0');
const toHlc = (seconds: number): number => seconds * 1000 * HLC_STEPS_PER_MS;
const REVISION = formatBallot({ ...ZERO_BALLOT, epoch: 5, hlc: toHlc(1000) });
const NOW_MS = 2_000_000;

function createCopy(bucketId: string, epoch: number, seconds: number): Map<string, string> {
  return new Map([['x-amz-meta-dht-source', `${bucketId}-${toSeq({ epoch, hlc: toHlc(seconds) })}-00`]]);
}

test.each([
  ['a lost write', OWN, 5, 1001, true],
  ['a lost write that a later one has superseded', OWN, 6, 999, false],
  ['a write of the original cluster after a snapshot restore', OWN, 4, 1100, true],
  ['an earlier write by a node whose clock is slightly ahead', OWN, 4, 1030, false],
  ['an earlier write by a node whose clock is wrong', OWN, 4, 9000, false],
  ['a later write of another cluster', OTHER, 1, 1001, true],
  ['an earlier write of another cluster', OTHER, 9, 999, false],
])('whether the copy of %s is ahead of the source', (_case, bucketId, epoch, seconds, isAhead) => {
  const resumed = { ...BUCKET, replicationHold: 'resumed' } as const;
  expect(isAheadOfSource(createCopy(bucketId, epoch, seconds), resumed, REVISION, NOW_MS)).toBe(isAhead);
});

test.each([
  ['its own copy from an earlier epoch, whatever the clock skew', OWN, 4, false],
  ['its own copy of a lost write', OWN, 5, true],
  ['a later copy of another cluster', OTHER, 4, true],
])('whether a bucket that was never restored keeps %s', (_case, bucketId, epoch, isKept) => {
  expect(isAheadOfSource(createCopy(bucketId, epoch, 1600), BUCKET, REVISION, NOW_MS)).toBe(isKept);
});
