import { expect, test } from '@jest/globals';
import { MAX_FRAME_BODY_BYTES } from '../../../../src/common/domain/limits.ts';
import type { Clock } from '../../../../src/common/ports/clock.ts';
import { newBucket, toBucket } from '../../../../src/model/buckets/bucket.ts';
import { ChangeFeed, getFeedName } from '../../../../src/model/transaction/change-feed.ts';

const BUCKET = toBucket({ ...newBucket('root'), name: 'files', id: '1', firstId: '1', createdMs: 0 }, '1');
const FEED = getFeedName(BUCKET);
const EVENT = {
  seq: '',
  type: 'ObjectCreated:Put',
  bucketId: '1',
  versionId: '',
  object: null,
  principal: null,
} as const;

let nowMs = 0;
const clock = { wallNow: () => nowMs, monotonicNow: () => nowMs } as Clock;

test('a feed is recorded only while it is polled, and not for a later bucket of the same name', () => {
  const feed = new ChangeFeed(clock);
  feed.read(FEED, 0);
  expect([feed.isRecording(BUCKET), feed.isRecording({ ...BUCKET, id: '2' })]).toEqual([true, false]);
  nowMs += 10_000;
  expect(feed.isRecording(BUCKET)).toBe(false);
});

test('a reader that falls behind gets the newest changes, in pages that fit a frame', () => {
  const feed = new ChangeFeed(clock);
  const start = feed.read(FEED, 0).cursor;
  for (let i = 0; i < 10_000; i++) feed.record(BUCKET, { key: `${'€'.repeat(330)}${i}`, event: EVENT });
  const changes: string[] = [];
  for (let page = feed.read(FEED, start); page.changes.length > 0; page = feed.read(FEED, page.cursor)) {
    expect(Buffer.byteLength(page.changes.join('    '))).toBeLessThan(MAX_FRAME_BODY_BYTES);
    changes.push(...page.changes);
  }
  const numbers = changes.map((json) => Number(/€(\d+)/.exec(json)?.[1]));
  expect(numbers.length).toBeLessThan(5_000);
  expect(numbers).toEqual(numbers.map((_, i) => 10_000 - numbers.length + i));
});
