import { expect, test } from '@jest/globals';
import { Documents } from '../../../../src/model/documents/documents.ts';
import { AuthRequirement } from '../../../../src/model/identity/auth-requirement.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';

test('keeps requiring authentication if a recovery loses the record', async () => {
  const registers = new MemoryObjects();
  const documents = new Documents(registers);
  await new AuthRequirement(documents).enable('root', () => Promise.resolve());
  const requirement = new AuthRequirement(documents);
  await requirement.refresh();
  registers.entries.clear();
  await requirement.refresh();
  expect(requirement.isRequired).toBe(true);
});

test('retries revoking the previous root key after a failed rotation', async () => {
  const documents = new Documents(new MemoryObjects());
  const previousIds: (string | null)[] = [];
  const shareRootKey = (id: string | null): Promise<void> => {
    previousIds.push(id);
    return previousIds.length === 2 ? Promise.reject(new Error('no quorum')) : Promise.resolve();
  };
  await new AuthRequirement(documents).enable('first', shareRootKey);
  const requirement = new AuthRequirement(documents);
  await expect(requirement.enable('second', shareRootKey)).rejects.toThrow('no quorum');
  expect(requirement.isRequired).toBe(true);
  await requirement.enable('second', shareRootKey);
  await requirement.enable('second', shareRootKey);
  expect(previousIds).toEqual([null, 'first', 'first', 'second']);
});

test('a full disk accepts enabling authentication', async () => {
  const registers = Object.assign(new MemoryObjects(), { isFull: true });
  await new AuthRequirement(new Documents(registers)).enable('first', () => Promise.resolve());
  const requirement = new AuthRequirement(new Documents(registers));
  await requirement.refresh();
  expect(requirement.isRequired).toBe(true);
});
