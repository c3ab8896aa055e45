import { expect, jest, test } from '@jest/globals';
import type { MonotonicMs } from '../../../src/common/domain/instant.ts';
import { DocumentCache, SETTINGS_CACHE } from '../../../src/documents/document-cache.ts';
import { Documents } from '../../../src/documents/documents.ts';
import { USER_PREFIX } from '../../../src/documents/reserved-names.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { MemoryObjects } from '../../support/memory-objects.ts';

const NAME = `${USER_PREFIX}ann`;

test.each([
  [SETTINGS_CACHE.maxAgeMs - 1, 'old'],
  [SETTINGS_CACHE.maxAgeMs, 'new'],
])('%i ms after a slow read began, callers get the %s value', async (delayMs, expected) => {
  const registers = new MemoryObjects();
  const [documents, clock] = [new Documents(registers), new NodeClock()];
  const monotonicNow = jest.spyOn(clock, 'monotonicNow').mockReturnValue(0 as MonotonicMs);
  const cache = new DocumentCache(documents, clock, ({ value }) => value);
  await documents.write(NAME, 'old', { kind: 'none' });
  const outdated = await documents.read(NAME);
  const slowRead = Promise.withResolvers<typeof outdated>();
  jest.spyOn(documents, 'read').mockReturnValueOnce(slowRead.promise);
  const early = [cache.get(NAME), cache.get(NAME)];
  await new Documents(registers).write(NAME, 'new', { kind: 'none' });

  monotonicNow.mockReturnValue(delayMs as MonotonicMs);
  const late = [cache.get(NAME), cache.get(NAME)];
  slowRead.resolve(outdated);
  expect(await Promise.all([...early, ...late])).toEqual(['old', 'old', expected, expected]);
});

test('a read that was in flight during a change is not cached', async () => {
  const documents = new Documents(new MemoryObjects());
  const cache = new DocumentCache(documents, new NodeClock(), ({ value }) => value, {
    ...SETTINGS_CACHE,
    absentValue: 'absent',
  });
  const slowRead = Promise.withResolvers<null>();
  jest.spyOn(documents, 'read').mockReturnValueOnce(slowRead.promise);
  const early = cache.get(NAME);
  await documents.write(NAME, 'new', { kind: 'none' });
  slowRead.resolve(null);
  expect([await early, await cache.get(NAME)]).toEqual(['absent', 'new']);
});

test('a node outside the layout neither uses nor fills its cache', async () => {
  const registers = new MemoryObjects();
  let isOutside = false;
  const peers = { broadcast: () => Promise.resolve(false), isOutsideLayout: () => isOutside };
  const cache = new DocumentCache(new Documents(registers, peers), new NodeClock(), ({ value }) => value);
  for (const value of ['read before the join', 'read as a member', 'read after the leave']) {
    isOutside = value !== 'read as a member';
    await new Documents(registers).write(NAME, value, { kind: 'none' });
    expect(await cache.get(NAME)).toBe(value);
  }
});
