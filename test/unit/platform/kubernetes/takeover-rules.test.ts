import { expect, test } from '@jest/globals';
import { findTakeoverRefusal, type EmptyPod } from '../../../../src/platform/kubernetes/takeover-rules.ts';

const FIRST: EmptyPod = { ordinal: 0, isAttached: true, isFromMinio: true, clusterId: null };
const DETACHED = { isAttached: false, isFromMinio: false };

test.each<[string, Partial<EmptyPod>]>([
  ['the first pod converts', {}],
  ['an added pod joins', { ...DETACHED, ordinal: 1, clusterId: 'c' }],
  ['the first pod rejoins on a new volume', { ...DETACHED, clusterId: 'c' }],
])('%s', (_title, pod) => {
  expect(findTakeoverRefusal({ ...FIRST, ...pod })).toBeNull();
});

test.each<[string, Partial<EmptyPod>, string]>([
  ['a second conversion in another pod', { ordinal: 1 }, 'only the first pod'],
  ['a second conversion of stale files', { clusterId: 'c' }, 'already converted into cluster c'],
  ['the wrong directory', { isFromMinio: false }, 'minio.subPath'],
  ['the wrong directory after a reinstall', { isFromMinio: false, clusterId: 'c' }, 'minio.subPath'],
  ['a claim that was unset too early', DETACHED, 'has not converted'],
  ['a pod that was added too early', { ...DETACHED, ordinal: 2 }, 'has not converted'],
])('refuses %s', (_title, pod, advice) => {
  expect(findTakeoverRefusal({ ...FIRST, ...pod })).toContain(advice);
});
