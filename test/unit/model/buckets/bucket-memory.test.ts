/** Each request in flight can hold its own copy of a bucket, which the memory budget does not count. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, test } from '@jest/globals';
import { newBucket, toBucket, type Bucket } from '../../../../src/model/buckets/bucket.ts';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

function measureHeap(): number {
  collectGarbage();
  return process.memoryUsage().heapUsed;
}

const tags = [...'abcdefghij'].map((name) => [name, '']);

test.each([
  ['lifecycle', Array.from({ length: 500 }, (_, i) => ({ id: String(i), tags }))],
  ['cors', Array.from({ length: 20 }, () => ({ origins: Array.from({ length: 1000 }, () => '') }))],
] as const)('a bucket does not retain large %s rules on the heap, even after they were read', (name, rules) => {
  const text = JSON.stringify({ ...newBucket('anna'), name: 'files', id: '1', firstId: '1', [name]: rules });
  const before = measureHeap();
  const buckets = Array.from({ length: 300 }, () => toBucket(JSON.parse(text) as Bucket, '1'));
  for (const bucket of buckets) expect(bucket[name].length).toBe(rules.length);
  expect((measureHeap() - before) / buckets.length).toBeLessThan(text.length);
  expect(JSON.stringify({ ...buckets[0] }[name])).toBe(JSON.stringify(rules));
});
