import { expect, test } from '@jest/globals';
import { Documents } from '../../../src/documents/documents.ts';
import { MemoryObjects } from '../../support/memory-objects.ts';

test('concurrent updates are all applied', async () => {
  const documents = new Documents(new MemoryObjects());
  await documents.write('a', 0, { kind: 'absent' });
  const increment = ({ value }: { readonly value: unknown }): number => Number(value) + 1;
  await Promise.all(Array.from({ length: 10 }, () => documents.update('a', increment)));
  expect((await documents.read('a'))?.value).toBe(10);
  expect(await documents.update('none', increment)).toBeNull();
});

test('a write or delete whose precondition fails leaves the document unchanged', async () => {
  const documents = new Documents(new MemoryObjects());
  expect(await documents.write('a', 1, { kind: 'absent' })).toBe(true);
  const originalDocument = await documents.read('a');
  expect(await documents.write('a', 2, { kind: 'absent' })).toBe(false);
  expect((await documents.read('a'))?.value).toBe(1);
  await documents.write('a', 3, { kind: 'none' });
  expect(
    await documents.remove('a', {
      kind: 'version',
      versions: originalDocument === null ? [] : [originalDocument.version],
    }),
  ).toBe(false);
  expect(await documents.remove('a', { kind: 'none' })).toBe(true);
  expect(await documents.read('a')).toBeNull();
});

test('lists names across multiple pages', async () => {
  const documents = new Documents(new MemoryObjects());
  const names = Array.from({ length: 1100 }, (_, i) => String(i).padStart(4, '0'));
  for (const name of names) await documents.write(`a/${name}`, 1, { kind: 'none' });
  await documents.write('b/x', 1, { kind: 'none' });
  expect(await documents.listNames('a/')).toEqual(names);
});

test('concurrent updates through different nodes are all applied', async () => {
  const registers = new MemoryObjects();
  await new Documents(registers).write('count', 0, { kind: 'absent' });
  const increment = (): Promise<unknown> =>
    new Documents(registers.connect()).update('count', ({ value }) => Number(value) + 1);
  await Promise.all([increment(), increment(), increment()]);
  expect(await new Documents(registers).read('count')).toMatchObject({ value: 3 });
});
