import { expect, test } from '@jest/globals';
import type { NodeId } from '../../../../../src/common/domain/ids.ts';
import type { MonotonicMs } from '../../../../../src/common/domain/instant.ts';
import { DownloadProgress } from '../../../../../src/kv/bodies/repair/download-progress.ts';

const NODE = 'a'.repeat(32) as NodeId;

test('a replica that is still looking for a body lacks it only once it has stalled', () => {
  const progress = new DownloadProgress(10_000);
  const report = (now: number) => [
    progress.onDownloading(NODE, 0, now as MonotonicMs),
    progress.isMissingOnAll([NODE]),
  ];
  expect([report(0), report(9_999), report(10_000)]).toEqual([
    ['waiting', false],
    ['waiting', false],
    ['stalled', true],
  ]);
});
