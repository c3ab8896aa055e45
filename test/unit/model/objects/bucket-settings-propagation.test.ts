/** Changes to bucket settings through one node, as observed by another node that has them cached. */
import { describe, expect, test } from '@jest/globals';
import { Documents } from '../../../../src/model/documents/documents.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { Buckets } from '../../../../src/model/objects/buckets.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { ObjectModel } from '../../../../src/model/objects/object-model.ts';
import { EventQueue } from '../../../simulation/harness/event-queue.ts';
import { SimClock } from '../../../simulation/harness/sim-clock.ts';
import { listVersions } from '../../../../src/model/objects/listing.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { createTestObjectStore, authorizeOwner } from '../../../support/object-model-factory.ts';

test('an uncached read observes an update or deletion through another node', async () => {
  const objects = new MemoryObjects();
  const createNode = (): Buckets =>
    new Buckets({ documents: new Documents(objects), objects, clock: new NodeClock(), isSingleNode: () => true });
  const [item, other] = [createNode(), createNode()];
  await item.create('photos', { owner: 'anna' }, false);
  expect(await other.find('photos')).toMatchObject({ versioning: 'off' });
  await item.update('photos', () => ({ versioning: 'enabled' }));
  expect(await other.findUncached('photos')).toMatchObject({ versioning: 'enabled' });
  expect(await other.find('photos')).toMatchObject({ versioning: 'enabled' });
  await item.delete('photos');
  expect(await other.findUncached('photos')).toBeNull();
  expect(await other.find('photos')).toBeNull();
});

describe('enabling versioning through one node', () => {
  const AUTHZ = authorizeOwner('photos', 'a');
  const WRITE = { condition: { kind: 'none' }, opId: null, contentType: '', meta: [] } as const;
  const READ = { consistency: 'linearizable', wantBody: true } as const;

  interface Cluster {
    readonly one: ObjectModel;
    readonly other: ObjectModel;
    /** Enables versioning as PutBucketVersioning does, including its wait for cache expiry. */
    readonly enable: () => Promise<void>;
    /** Advances simulated time until `work` completes. */
    readonly ended: (work: Promise<void>) => Promise<void>;
    readonly versions: () => Promise<readonly string[]>;
  }

  /** Creates two nodes. `other` has the bucket in its cache. */
  async function createCluster(): Promise<Cluster> {
    const [registers, events] = [new MemoryObjects(), new EventQueue()];
    const clock = new SimClock(events);
    const item = createTestObjectStore(registers, ALL_RULES, 'one', clock);
    const other = createTestObjectStore(registers, ALL_RULES, 'other', clock);
    await item.buckets.create('photos', { owner: 'anna' }, false);
    await put(other, 'first');
    const runUntilDone = async (work: Promise<void>): Promise<void> => {
      let isDone = false;
      const done = work.then(() => {
        isDone = true;
      });
      for (;;) {
        await new Promise(setImmediate);
        const event = isDone ? null : events.pop();
        if (event === null) return await done;
        clock.advanceTo(event.atMs);
        event.run?.();
      }
    };
    const enable = (): Promise<void> =>
      runUntilDone(item.buckets.updateOnAllNodes('photos', () => ({ versioning: 'enabled' })));
    const versions = async (): Promise<readonly string[]> => {
      const request = { bucket: 'photos', prefix: '', delimiter: null, limit: 10, after: null };
      const page = await listVersions(registers, request);
      const found = await Promise.all(page.versions.map((version) => item.objects.get(AUTHZ, READ, version.versionId)));
      return found.map((version) => (version.kind === 'found' ? String(version.body) : version.kind));
    };
    return { one: item, other, enable, ended: runUntilDone, versions };
  }

  const put = async (store: ObjectModel, text: string): Promise<string> =>
    (await store.objects.put(AUTHZ, { ...WRITE, body: Buffer.from(text) })).kind;

  test('preserves a version that another node overwrites immediately afterward', async () => {
    const { other, enable, versions } = await createCluster();
    await enable();
    expect(await put(other, 'second')).toBe('stored');
    expect(await versions()).toEqual(['second', 'first']);
  });

  test('takes effect immediately in a re-created bucket', async () => {
    const { one: item, other, ended: runUntilDone, versions } = await createCluster();
    await item.objects.delete(AUTHZ, { condition: { kind: 'none' }, opId: null });
    await item.buckets.delete('photos');
    await runUntilDone(item.buckets.create('photos', { owner: 'anna', versioning: 'enabled' }, false));
    for (const text of ['second', 'third']) expect(await put(other, text)).toBe('stored');
    expect(await versions()).toEqual(['third', 'second']);
  });

  test('rejects an unversioned write that was already in flight', async () => {
    const { one: item, other, enable, versions } = await createCluster();
    const { promise: bytes, resolve: send } = Promise.withResolvers<Buffer | null>();
    const chunks = [bytes, Promise.resolve(null)];
    const source = { next: () => chunks.shift() ?? Promise.resolve(null) };
    const uploaded = other.objects.putStream(AUTHZ, { ...WRITE, source, expectedSize: null, verify: () => null });
    await enable();
    await put(item, 'second');
    send(Buffer.from('late'));
    expect(await uploaded).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_OVERLOADED' });
    expect(await versions()).toEqual(['second', 'first']);
    expect(await put(other, 'third')).toBe('stored');
    expect(await versions()).toEqual(['third', 'second', 'first']);
  });

  test('in a deleted bucket does not permanently block writes to its replacement', async () => {
    const { one: item, other, versions } = await createCluster();
    await item.objects.updateAttributes(AUTHZ, null, () => ({ version: '00000000000001' }));
    expect([await put(other, 'second'), await put(other, 'third')]).toEqual(['not-applied', 'stored']);
    expect(await versions()).toEqual(['third']);
  });
});
