/** Tests run concurrently and bind a port some time after choosing it, so each chosen port must be reserved. */
import { afterEach, expect, jest, test } from '@jest/globals';
import { reservePorts } from '../../support/real-cluster.ts';

afterEach(() => {
  jest.restoreAllMocks();
});

test('does not reallocate a port that is reserved but not yet bound', async () => {
  const randomSpy = jest.spyOn(Math, 'random').mockReturnValueOnce(0.5);
  const [first] = await reservePorts(1);
  randomSpy.mockReturnValueOnce(0.5);
  const [second] = await reservePorts(1);
  expect(second).not.toBe(first);
});
