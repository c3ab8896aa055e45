/** What one node changes of a bucket, or that it is gone, every other node says at once when it is asked. */
import { describe, expect, test } from '@jest/globals';
import { Documents } from '../../../../src/model/documents/documents.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { Buckets } from '../../../../src/model/objects/buckets.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { ObjectStore } from '../../../../src/model/objects/object-store.ts';
import { EventQueue } from '../../../simulation/harness/event-queue.ts';
import { SimClock } from '../../../simulation/harness/sim-clock.ts';
import { listVersions } from '../../../../src/model/objects/listing.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { memoryStore, ownersPermit } from '../../../support/memory-store.ts';

test('a bucket is shown as it is now, not as this node remembers it', async () => {
  const objects = new MemoryObjects();
  const node = (): Buckets =>
    new Buckets({ documents: new Documents(objects), objects, clock: new NodeClock(), isAlone: () => true });
  const [one, other] = [node(), node()];
  await one.create('photos', { owner: 'anna' }, false);
  expect(await other.find('photos')).toMatchObject({ versioning: 'off' });
  await one.update('photos', () => ({ versioning: 'enabled' }));
  expect(await other.findNow('photos')).toMatchObject({ versioning: 'enabled' });
  expect(await other.find('photos')).toMatchObject({ versioning: 'enabled' });
  await one.delete('photos');
  expect(await other.findNow('photos')).toBeNull();
  expect(await other.find('photos')).toBeNull();
});

describe('versioning that is enabled at one node', () => {
  const PERMIT = ownersPermit('photos', 'a');
  const WRITE = { condition: { kind: 'none' }, opId: null, contentType: '', meta: [] } as const;
  const WANTED = { consistency: 'linearizable', wantBody: true } as const;

  interface Ring {
    readonly one: ObjectStore;
    readonly other: ObjectStore;
    /** As PutBucketVersioning does it, until it answers. */
    readonly enable: () => Promise<void>;
    /** Lets time pass until it has ended. */
    readonly ended: (work: Promise<void>) => Promise<void>;
    readonly versions: () => Promise<readonly string[]>;
  }

  /** Two nodes, of which the other one has just used the bucket. */
  async function ring(): Promise<Ring> {
    const [registers, events] = [new MemoryObjects(), new EventQueue()];
    const clock = new SimClock(events);
    const one = memoryStore(registers, ALL_RULES, 'one', clock);
    const other = memoryStore(registers, ALL_RULES, 'other', clock);
    await one.buckets.create('photos', { owner: 'anna' }, false);
    await put(other, 'first');
    const ended = async (work: Promise<void>): Promise<void> => {
      let isOver = false;
      const over = work.then(() => {
        isOver = true;
      });
      for (;;) {
        await new Promise(setImmediate);
        const event = isOver ? null : events.pop();
        if (event === null) return await over;
        clock.advanceTo(event.atMs);
        event.run?.();
      }
    };
    const enable = (): Promise<void> =>
      ended(one.buckets.updateEverywhere('photos', () => ({ versioning: 'enabled' })));
    const versions = async (): Promise<readonly string[]> => {
      const request = { bucket: 'photos', prefix: '', delimiter: null, limit: 10, after: null };
      const page = await listVersions(registers, request);
      const found = await Promise.all(
        page.versions.map((version) => one.objects.get(PERMIT, WANTED, version.versionId)),
      );
      return found.map((version) => (version.kind === 'found' ? String(version.body) : version.kind));
    };
    return { one, other, enable, ended, versions };
  }

  const put = async (store: ObjectStore, text: string): Promise<string> =>
    (await store.objects.put(PERMIT, { ...WRITE, body: Buffer.from(text) })).kind;

  test('keeps what is overwritten at another one right afterwards', async () => {
    const { other, enable, versions } = await ring();
    await enable();
    expect(await put(other, 'second')).toBe('stored');
    expect(await versions()).toEqual(['second', 'first']);
  });

  test('counts from the beginning in a bucket that takes the place of another', async () => {
    const { one, other, ended, versions } = await ring();
    await one.objects.delete(PERMIT, { condition: { kind: 'none' }, opId: null });
    await one.buckets.delete('photos');
    await ended(one.buckets.create('photos', { owner: 'anna', versioning: 'enabled' }, false));
    for (const text of ['second', 'third']) expect(await put(other, text)).toBe('stored');
    expect(await versions()).toEqual(['third', 'second']);
  });

  test('keeps a version from a write that began before, and from a delete', async () => {
    const { one, other, enable, versions } = await ring();
    const { promise: bytes, resolve: send } = Promise.withResolvers<Buffer | null>();
    const pieces = [bytes, Promise.resolve(null)];
    const source = { next: () => pieces.shift() ?? Promise.resolve(null) };
    const uploaded = other.objects.putStream(PERMIT, { ...WRITE, source, expectedSize: null, verify: () => null });
    await enable();
    await put(one, 'second');
    send(Buffer.from('late'));
    expect(await uploaded).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_OVERLOADED' });
    expect(await versions()).toEqual(['second', 'first']);
    expect(await put(other, 'third')).toBe('stored');
    expect(await versions()).toEqual(['third', 'second', 'first']);
  });

  test('that an earlier bucket of the name had does not hold up a new one', async () => {
    const { one, other, versions } = await ring();
    await one.objects.amend(PERMIT, null, () => ({ version: '00000000000001' }));
    expect([await put(other, 'second'), await put(other, 'third')]).toEqual(['not-applied', 'stored']);
    expect(await versions()).toEqual(['third']);
  });
});
