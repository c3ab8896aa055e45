import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { deriveLinkId, type BodyId } from '../../../../src/common/domain/ids.ts';
import type { BodyReference } from '../../../../src/storage/bodies/body-references.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import { ballot, buildKeyAt, buildLiveRecord, openStoreOrThrow, tombstone } from '../store-fixture.ts';
import { createTestDisk } from '../test-disk.ts';

const SOURCE = 'a'.repeat(32) as BodyId;
const KEYLESS = [{ key: null, bodyId: SOURCE }];
const [ROW, HEAD] = [createLink(1), createLink(2)];

let store: LocalStore;

function createLink(n: number): BodyReference {
  return { key: buildKeyAt(2 ** 40, n), bodyId: deriveLinkId(SOURCE, String(n).repeat(16)) };
}

/** The body is missing. */
function accept({ key, bodyId }: BodyReference): Promise<void> {
  return store.registers.accept(key, key, ballot(1), buildLiveRecord(ballot(1), bodyId, 5));
}

/** Moves the version from the head to a row after the next walk has passed both. */
function moveDuringWalk(): void {
  const { index } = store.state;
  const walk = index.walk.bind(index);
  jest.spyOn(index, 'walk').mockImplementationOnce(async (...args) => {
    const result = await walk(...args);
    await accept(ROW);
    await store.registers.accept(HEAD.key, HEAD.key, ballot(2), tombstone(ballot(2)));
    return result;
  });
}

beforeEach(async () => {
  store = await openStoreOrThrow(createTestDisk('references').boot());
  await store.whenInventoryEnds;
});

afterEach(() => store.close());

describe('a search for references', () => {
  test.each([[HEAD.key], [null]])('with the key %s finds a version that moves behind its walk', async (key) => {
    await accept(HEAD);
    moveDuringWalk();
    expect(await store.unreferenced.findReferences([{ key, bodyId: SOURCE }])).toEqual([ROW]);
  });

  test('finds a damaged version that moves behind its walk', async () => {
    await accept(HEAD);
    moveDuringWalk();
    expect(await store.bodyRepair.hasDamagedVersion(HEAD.key)).toBe(true);
  });

  test('shares one pass with concurrent and later searches, which see newer records', async () => {
    const walk = jest.spyOn(store.state.index, 'walk');
    const other = [{ key: null, bodyId: 'b'.repeat(32) as BodyId }];
    expect(
      await Promise.all([store.unreferenced.findReferences(KEYLESS), store.unreferenced.findReferences(other)]),
    ).toEqual([[], []]);
    await accept(HEAD);
    expect(await store.unreferenced.findReferences(KEYLESS)).toEqual([HEAD]);
    expect(walk.mock.calls.filter(([{ first, last }]) => first < last)).toHaveLength(1);
  });

  test('fails with its pass, which the next search repeats', async () => {
    await accept(HEAD);
    jest.spyOn(store.state.index, 'walk').mockRejectedValueOnce(new Error('unreadable'));
    await expect(store.unreferenced.findReferences(KEYLESS)).rejects.toThrow('unreadable');
    expect(await store.unreferenced.findReferences(KEYLESS)).toEqual([HEAD]);
  });
});
