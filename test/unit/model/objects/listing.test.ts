/** Compares bucket listings with a naive model that sorts, filters and groups all keys at once. */
import { expect, test } from '@jest/globals';
import { createAdminUser } from '../../../../src/model/access/principal.ts';
import { compareNames } from '../../../../src/common/domain/name-order.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/node-random.ts';
import type { KeyWrapper } from '../../../../src/model/objects/encryption.ts';
import { DAY_MS } from '../../../../src/model/objects/lifecycle-rules.ts';
import { listKeys, listVersions, type ListPosition, type VersionsPage } from '../../../../src/model/objects/listing.ts';
import { ObjectModel } from '../../../../src/model/objects/object-model.ts';
import { PART_GC_OPTIONS } from '../../../../src/model/objects/garbage-collector.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { fc } from '../../../support/property-testing.ts';
import { silentLog } from '../../../support/silent-log.ts';

const BUCKET = 'photos';
/** A small alphabet makes prefixes collide. It includes the lowest and highest code units and a surrogate pair. */
const arbitraryKey = (min: number) =>
  fc.string({ unit: fc.constantFrom('a', 'b', '/', '\x01', '\uffff', '😀'), minLength: min, maxLength: 4 });
const request = fc.record({
  prefix: fc.oneof(fc.constant(''), arbitraryKey(0)),
  delimiter: fc.constantFrom(null, '/', 'a/', 'b'),
  limit: fc.integer({ min: 1, max: 5 }),
});

/** Returns the listing entry for a key: the key itself, or its common prefix. */
const toEntry = (key: string, prefix: string, delimiter: string | null): string => {
  const at = delimiter === null ? -1 : key.indexOf(delimiter, prefix.length);
  return at < 0 || delimiter === null ? `key ${key}` : `group ${key.slice(0, at + delimiter.length)}`;
};

/** Asserts that a page has sorted keys followed by sorted common prefixes. Returns its entries in merged order. */
function checkPageOrder(expected: readonly string[], entries: readonly string[]): readonly string[] {
  const found = expected.filter((item) => entries.includes(item));
  const isGroup = (item: string): boolean => item.startsWith('group ');
  expect(entries).toEqual([...found.filter((item) => !isGroup(item)), ...found.filter(isGroup)]);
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

test('pagination returns every key once and in order, and reports truncation exactly', async () => {
  await fc.assert(
    fc.asyncProperty(fc.uniqueArray(arbitraryKey(1), { maxLength: 15 }), request, async (keys, options) => {
      const registers = new MemoryObjects();
      await putAll(registers, [...keys.map((key) => `${BUCKET}/${key}`), 'photos', 'photos2/a', 'photo/a']);
      const { prefix, delimiter, limit } = options;
      const sorted = keys.filter((key) => key.startsWith(prefix)).sort(compareNames);
      const expected = [...new Set(sorted.map((key) => toEntry(key, prefix, delimiter)))];
      const found: string[] = [];
      let after: ListPosition | null = null;
      do {
        const page = await listKeys((item) => registers.list(item), { bucket: BUCKET, ...options, after });
        const entries = [
          ...page.objects.map(({ key }) => `key ${key}`),
          ...page.commonPrefixes.map((item) => `group ${item}`),
        ];
        expect(entries).toHaveLength(Math.min(limit, expected.length - found.length));
        found.push(...checkPageOrder(expected, entries));
        after = page.next;
        expect(after === null).toBe(found.length === expected.length);
      } while (after !== null);
      expect(found).toEqual(expected);
    }),
  );
});

/** Puts (true) and deletes (false) of keys. */
const changes = fc.array(fc.tuple(arbitraryKey(1), fc.boolean()), { maxLength: 15 });

test('pagination returns every version once; ListObjects omits prefixes with only delete markers', async () => {
  await fc.assert(
    fc.asyncProperty(changes, request, async (operations, { prefix, delimiter, limit }) => {
      const registers = new MemoryObjects();
      const [clock, random] = [new NodeClock(), new NodeRandom()];
      const keyWrapper: KeyWrapper = {
        encrypt: () => Promise.reject(new Error()),
        decrypt: () => Promise.reject(new Error()),
      };
      const store = new ObjectModel(
        { registers, clock, random, log: silentLog, owns: () => true, keyWrapper },
        { garbageCollector: PART_GC_OPTIONS, lifecycle: { scanIntervalMs: DAY_MS, dayMs: DAY_MS } },
      );
      await store.buckets.create(BUCKET, { owner: 'anna', versioning: 'enabled' }, true);
      const bucket = await store.buckets.get(BUCKET);
      const versions = new Map<string, string[]>();
      for (const [key, isPut] of operations) {
        const query = {
          principal: createAdminUser('anna'),
          action: 's3:PutObject',
          conditionValues: () => [],
        } as const;
        const authz = await store.authorizer.authorize(query, bucket, key);
        if (authz === null) throw new Error('access denied');
        const write = { condition: { kind: 'none' }, opId: null } as const;
        const outcome = isPut
          ? await store.objects.put(authz, { ...write, body: Buffer.from('x'), contentType: '', meta: [] })
          : await store.objects.delete(authz, write);
        const id = 'versionId' in outcome ? outcome.versionId : 'marker' in outcome ? outcome.marker : undefined;
        versions.set(key, [`${key} ${String(id)} ${isPut ? 'object' : 'marker'}`, ...(versions.get(key) ?? [])]);
      }
      const keys = [...versions.keys()].filter((key) => key.startsWith(prefix)).sort(compareNames);
      const expected = new Set(
        keys.flatMap((key) => {
          const entries = toEntry(key, prefix, delimiter);
          return entries.startsWith('group') ? [entries] : (versions.get(key) ?? []);
        }),
      );
      const found: string[] = [];
      let after: VersionsPage['next'] = null;
      do {
        const page: VersionsPage = await listVersions(registers, { bucket: BUCKET, prefix, delimiter, limit, after });
        const entries = [
          ...page.versions.map(
            ({ key, versionId, isMarker }) => `${key} ${versionId} ${isMarker ? 'marker' : 'object'}`,
          ),
          ...page.commonPrefixes.map((item) => `group ${item}`),
        ];
        expect(entries).toHaveLength(Math.min(limit, expected.size - found.length));
        found.push(...checkPageOrder([...expected], entries));
        after = page.next;
        expect(after === null).toBe(found.length === expected.size);
      } while (after !== null);
      expect(found).toEqual([...expected]);

      const liveKeys = keys.filter((key) => versions.get(key)?.[0]?.endsWith('object'));
      const groups = new Set(
        liveKeys.map((key) => toEntry(key, prefix, delimiter)).filter((item) => item.startsWith('g')),
      );
      const all = { bucket: BUCKET, prefix, delimiter, limit: 100, after: null };
      const { commonPrefixes } = await listKeys((item) => store.objects.list(item), all);
      expect(commonPrefixes.map((item) => `group ${item}`)).toEqual([...groups]);
    }),
  );
});
