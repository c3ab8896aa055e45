import { readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { MINIO_GUIDE_PATH, updateDifferences } from '../../../../scripts/generate/minio-differences.ts';
import { findUnexplainedFields } from './differences.ts';
import type { Result } from './endpoint.ts';

test('the guide lists the table of differences; run `npm run generate -- differences`', () => {
  const guide = readFileSync(MINIO_GUIDE_PATH, 'utf8');
  expect(guide).toBe(updateDifferences(guide));
});

test('only the differences in the table are tolerated', () => {
  const compare = (operation: string, ours: Result, minio: Result): string[] =>
    findUnexplainedFields({ request: { operation, method: 'GET' }, ours, minio, isVersioned: false });
  const [badDigest, mismatch] = [
    { status: '400', code: 'BadDigest' },
    { status: '400', code: 'XAmzContentChecksumMismatch' },
  ];
  expect(compare('PutObject', badDigest, mismatch)).toEqual([]);
  expect(compare('PutObject', mismatch, badDigest)).toEqual(['status']);
  expect(compare('PutBucketTagging', badDigest, mismatch)).toEqual(['status']);
  expect(compare('ListParts', { MaxParts: '1000', Key: 'a' }, { MaxParts: '10000', Key: 'b' })).toEqual(['Key']);
});
