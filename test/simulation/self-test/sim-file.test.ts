import { expect, test } from '@jest/globals';
import { SimFile } from '../harness/sim-file.ts';

test('a truncation whose sync has failed does not undo a later synced write beyond it', () => {
  const file = SimFile.fromContent(Buffer.from('........'));
  file.truncate(2);
  file.markSyncFailed(file.changeCount);
  expect(file.durableContent().toString()).toBe('........');
  file.write(0, Buffer.from('abcd'));
  file.markSynced(file.changeCount);
  expect(file.durableContent().toString()).toBe('abcd');
});
