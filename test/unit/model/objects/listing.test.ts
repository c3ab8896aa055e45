/** Listings of a bucket against a naive model: all keys sorted, filtered and grouped at once. */
import { expect, test } from '@jest/globals';
import { owner } from '../../../../src/model/access/principal.ts';
import { compareNames } from '../../../../src/common/domain/name-order.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/node-random.ts';
import { DAY_MS } from '../../../../src/model/objects/lifecycle-rules.ts';
import { listKeys, listVersions, type ListPlace, type VersionsPage } from '../../../../src/model/objects/listing.ts';
import { ObjectStore } from '../../../../src/model/objects/object-store.ts';
import { SWEEPER_OPTIONS } from '../../../../src/model/objects/sweeper.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { fc } from '../../../support/property-testing.ts';
import { silentLog } from '../../../support/silent-log.ts';

const BUCKET = 'photos';
/** Few characters, so that prefixes and groups meet; among them the first, the last and one beyond UTF-16 units. */
const keyOf = (min: number) =>
  fc.string({ unit: fc.constantFrom('a', 'b', '/', '\x01', '\uffff', '😀'), minLength: min, maxLength: 4 });
const request = fc.record({
  prefix: fc.oneof(fc.constant(''), keyOf(0)),
  delimiter: fc.constantFrom(null, '/', 'a/', 'b'),
  limit: fc.integer({ min: 1, max: 5 }),
});

/** What stands for a key in a listing: itself, or the group that it is in. */
const shownAs = (key: string, prefix: string, delimiter: string | null): string => {
  const at = delimiter === null ? -1 : key.indexOf(delimiter, prefix.length);
  return at < 0 || delimiter === null ? `key ${key}` : `group ${key.slice(0, at + delimiter.length)}`;
};

/** Those of a page, which shows groups behind the others, each kind in order. */
function inOrder(expected: readonly string[], shown: readonly string[]): readonly string[] {
  const found = expected.filter((one) => shown.includes(one));
  const isGroup = (one: string): boolean => one.startsWith('group ');
  expect(shown).toEqual([...found.filter((one) => !isGroup(one)), ...found.filter(isGroup)]);
  return found;
}

async function putAll(registers: MemoryObjects, names: readonly string[]): Promise<void> {
  for (const name of names)
    await registers.put({
      name,
      body: Buffer.alloc(0),
      contentType: '',
      meta: [],
      condition: { kind: 'none' },
      opId: null,
    });
}

test('pages of keys have every key once, in order, and say exactly whether more follows', async () => {
  await fc.assert(
    fc.asyncProperty(fc.uniqueArray(keyOf(1), { maxLength: 15 }), request, async (keys, wanted) => {
      const registers = new MemoryObjects();
      await putAll(registers, [...keys.map((key) => `${BUCKET}/${key}`), 'photos', 'photos2/a', 'photo/a']);
      const { prefix, delimiter, limit } = wanted;
      const sorted = keys.filter((key) => key.startsWith(prefix)).sort(compareNames);
      const expected = [...new Set(sorted.map((key) => shownAs(key, prefix, delimiter)))];
      const found: string[] = [];
      let after: ListPlace | null = null;
      do {
        const page = await listKeys((one) => registers.list(one), { bucket: BUCKET, ...wanted, after });
        const shown = [
          ...page.objects.map(({ key }) => `key ${key}`),
          ...page.commonPrefixes.map((one) => `group ${one}`),
        ];
        expect(shown).toHaveLength(Math.min(limit, expected.length - found.length));
        found.push(...inOrder(expected, shown));
        after = page.next;
        expect(after === null).toBe(found.length === expected.length);
      } while (after !== null);
      expect(found).toEqual(expected);
    }),
  );
});

/** Puts (true) and deletes (false) of keys. */
const changes = fc.array(fc.tuple(keyOf(1), fc.boolean()), { maxLength: 15 });

test('pages of versions have every version once, and a listing shows no folder in which all is deleted', async () => {
  await fc.assert(
    fc.asyncProperty(changes, request, async (made, { prefix, delimiter, limit }) => {
      const registers = new MemoryObjects();
      const [clock, random] = [new NodeClock(), new NodeRandom()];
      const sealer = { seal: () => Promise.reject(new Error()), open: () => Promise.reject(new Error()) };
      const store = new ObjectStore(
        { registers, clock, random, log: silentLog, owns: () => true, sealer },
        { sweeper: SWEEPER_OPTIONS, lifecycle: { walkMs: DAY_MS, dayMs: DAY_MS } },
      );
      await store.buckets.create(BUCKET, { owner: 'anna', versioning: 'enabled' }, true);
      const bucket = await store.buckets.get(BUCKET);
      const versions = new Map<string, string[]>();
      for (const [key, isPut] of made) {
        const asked = { principal: owner('anna'), action: 's3:PutObject', valuesOf: () => [] } as const;
        const permit = await store.gatekeeper.permit(asked, bucket, key);
        if (permit === null) throw new Error('no permit');
        const write = { condition: { kind: 'none' }, opId: null } as const;
        const outcome = isPut
          ? await store.objects.put(permit, { ...write, body: Buffer.from('x'), contentType: '', meta: [] })
          : await store.objects.delete(permit, write);
        const id = 'versionId' in outcome ? outcome.versionId : 'marker' in outcome ? outcome.marker : undefined;
        versions.set(key, [`${key} ${String(id)} ${isPut ? 'object' : 'marker'}`, ...(versions.get(key) ?? [])]);
      }
      const keys = [...versions.keys()].filter((key) => key.startsWith(prefix)).sort(compareNames);
      const expected = new Set(
        keys.flatMap((key) => {
          const shown = shownAs(key, prefix, delimiter);
          return shown.startsWith('group') ? [shown] : (versions.get(key) ?? []);
        }),
      );
      const found: string[] = [];
      let after: VersionsPage['next'] = null;
      do {
        const page: VersionsPage = await listVersions(registers, { bucket: BUCKET, prefix, delimiter, limit, after });
        const shown = [
          ...page.versions.map(
            ({ key, versionId, isMarker }) => `${key} ${versionId} ${isMarker ? 'marker' : 'object'}`,
          ),
          ...page.commonPrefixes.map((one) => `group ${one}`),
        ];
        expect(shown).toHaveLength(Math.min(limit, expected.size - found.length));
        found.push(...inOrder([...expected], shown));
        after = page.next;
        expect(after === null).toBe(found.length === expected.size);
      } while (after !== null);
      expect(found).toEqual([...expected]);

      const present = keys.filter((key) => versions.get(key)?.[0]?.endsWith('object'));
      const groups = new Set(
        present.map((key) => shownAs(key, prefix, delimiter)).filter((one) => one.startsWith('g')),
      );
      const all = { bucket: BUCKET, prefix, delimiter, limit: 100, after: null };
      const { commonPrefixes } = await listKeys((one) => store.objects.list(one), all);
      expect(commonPrefixes.map((one) => `group ${one}`)).toEqual([...groups]);
    }),
  );
});
