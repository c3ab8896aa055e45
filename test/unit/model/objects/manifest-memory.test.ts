import { expect, jest, test } from '@jest/globals';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { readAllBytes, partName, ManifestStore, type Manifest } from '../../../../src/model/uploads/upload-data.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';

const parts = Array.from({ length: 10_000 }, (_, i) => ({
  number: i + 1,
  unique: 'u',
  size: 1,
  etag: '',
  checksum: null,
}));
const manifest: Manifest = { state: 'complete', bucket: 'files', key: 'a', parts, decidedMs: 0 };

test('concurrent readers share one parsed manifest', async () => {
  const manifests = new ManifestStore(new MemoryObjects(), ALL_RULES, new NodeClock());
  await manifests.decide('a', manifest);
  const [first, second] = await Promise.all([manifests.read('a'), manifests.read('a')]);
  expect(first !== null && first === second).toBe(true);
});

test('the manifest cache is bounded by its number of parts', async () => {
  const manifests = new ManifestStore(new MemoryObjects(), ALL_RULES, new NodeClock());
  await manifests.decide('first', manifest);
  const first = await manifests.read('first');
  for (let i = 0; i < 20; i++) {
    await manifests.decide(String(i), manifest);
    await manifests.read(String(i));
  }
  expect((await manifests.read('first')) === first).toBe(false);
});

test('a download looks up its parts in windows instead of retaining the manifest', async () => {
  const objects = new MemoryObjects();
  const manifests = new ManifestStore(objects, ALL_RULES, new NodeClock());
  const body = Buffer.from(Array.from({ length: 400 }, (_, i) => i % 251));
  const write = { contentType: '', meta: [], condition: { kind: 'none' }, opId: null } as const;
  const stored = parts.slice(0, 200).map((part) => ({ ...part, size: 2 }));
  for (const [i, part] of stored.entries())
    await objects.put({ ...write, name: partName('b', part), body: body.subarray(2 * i, 2 * i + 2) });
  await manifests.decide('b', { ...manifest, parts: stored });
  const read = jest.spyOn(manifests, 'read');
  expect(await readAllBytes(manifests.open('b', { offset: 3, length: 394 }, null))).toEqual(body.subarray(3, 397));
  expect(read).toHaveBeenCalledTimes(4);
  await manifests.remove('b');
  await expect(readAllBytes(manifests.open('b', { offset: 0, length: 1 }, null))).rejects.toThrow(
    'replaced or deleted',
  );
});
