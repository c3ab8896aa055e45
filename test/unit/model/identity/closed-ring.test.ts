import { expect, test } from '@jest/globals';
import { Documents } from '../../../../src/model/documents/documents.ts';
import { ClosedRing } from '../../../../src/model/identity/closed-ring.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';

test('retries revoking the previous root key after a failed rotation', async () => {
  const documents = new Documents(new MemoryObjects());
  const previousIds: (string | null)[] = [];
  const share = (id: string | null): Promise<void> => {
    previousIds.push(id);
    return previousIds.length === 2 ? Promise.reject(new Error('no quorum')) : Promise.resolve();
  };
  await new ClosedRing(documents).close('first', share);
  const requirement = new ClosedRing(documents);
  await expect(requirement.close('second', share)).rejects.toThrow('no quorum');
  expect(requirement.isClosed).toBe(true);
  await requirement.close('second', share);
  await requirement.close('second', share);
  expect(previousIds).toEqual([null, 'first', 'first', 'second']);
});
