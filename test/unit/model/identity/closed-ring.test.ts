import { expect, test } from '@jest/globals';
import { Documents } from '../../../../src/model/documents/documents.ts';
import { ClosedRing } from '../../../../src/model/identity/closed-ring.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';

test('a root key that could not be handed over ends at the next try', async () => {
  const documents = new Documents(new MemoryObjects());
  const earlier: (string | null)[] = [];
  const share = (id: string | null): Promise<void> => {
    earlier.push(id);
    return earlier.length === 2 ? Promise.reject(new Error('no quorum')) : Promise.resolve();
  };
  await new ClosedRing(documents).close('first', share);
  const ring = new ClosedRing(documents);
  await expect(ring.close('second', share)).rejects.toThrow('no quorum');
  expect(ring.isClosed).toBe(true);
  await ring.close('second', share);
  await ring.close('second', share);
  expect(earlier).toEqual([null, 'first', 'first', 'second']);
});
