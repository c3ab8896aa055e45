import { expect, jest, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/domain/rules.ts';
import { PartsLists, type Part, type PartsList } from '../../../src/s3/parts.ts';
import { MemoryObjects } from '../../support/memory-objects.ts';

const parts = Array.from({ length: 10_000 }, (_, i) => ({
  number: i + 1,
  unique: 'u',
  size: 1,
  etag: '',
  checksum: null,
}));
const manifest: PartsList = { state: 'complete', bucket: 'files', key: 'a', parts, decidedMs: 0 };

test('concurrent readers share one parsed manifest', async () => {
  const manifests = new PartsLists(new MemoryObjects(), ALL_RULES);
  await manifests.decide('a', manifest);
  const [first, second] = await Promise.all([manifests.read('a'), manifests.read('a')]);
  expect(first !== null && first === second).toBe(true);
});

test('the manifest cache is bounded by its number of parts', async () => {
  const manifests = new PartsLists(new MemoryObjects(), ALL_RULES);
  await manifests.decide('first', manifest);
  const first = await manifests.read('first');
  for (let i = 0; i < 20; i++) {
    await manifests.decide(String(i), manifest);
    await manifests.read(String(i));
  }
  expect((await manifests.read('first')) === first).toBe(false);
});

test('opening a download does not enumerate its parts', () => {
  const size = jest.fn(() => 1);
  const last = Object.defineProperty({ ...parts[0] }, 'size', { get: size }) as Part;
  const manifests = new PartsLists(new MemoryObjects(), ALL_RULES);
  manifests.open('a', { ...manifest, parts: [...parts, last] }, { offset: 0, length: 10_001 }, null);
  expect(size).not.toHaveBeenCalled();
});
