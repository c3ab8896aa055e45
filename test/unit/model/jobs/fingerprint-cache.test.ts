import { FingerprintCache } from '../../../../src/model/jobs/fingerprint-cache.ts';
import type { Section } from '../../../../src/model/jobs/local-source.ts';

const SECTION: Section = { bucket: 'photos', phase: 'keys', after: null };

test.each<[string, Partial<Section>, string | null, string | null]>([
  ['is reused if nothing has changed', {}, '1', null],
  ['is computed for another revision', {}, '2', 'new'],
  ['is computed without a revision', {}, null, 'new'],
  ['is computed for another bucket', { bucket: 'logs' }, '1', 'new'],
  ['is computed for another phase', { phase: 'uploads' }, '1', 'new'],
  ['is computed for a resumed scan', { after: 'key' }, '1', 'new'],
])('a fingerprint %s', async (_, change, revision, expected) => {
  const cache = new FingerprintCache();
  await cache.get(
    SECTION,
    () => '1',
    () => Promise.resolve(null),
  );
  expect(
    await cache.get(
      { ...SECTION, ...change },
      () => revision,
      () => Promise.resolve('new'),
    ),
  ).toBe(expected);
});

test('a fingerprint is not kept if the node lost its spans during the listing', async () => {
  const cache = new FingerprintCache();
  const revisions = ['1'];
  await cache.get(
    SECTION,
    () => revisions.pop() ?? null,
    () => Promise.resolve('partial'),
  );
  expect(
    await cache.get(
      SECTION,
      () => '1',
      () => Promise.resolve('whole'),
    ),
  ).toBe('whole');
});
