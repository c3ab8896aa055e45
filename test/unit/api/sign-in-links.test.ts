import { expect, test } from '@jest/globals';
import { SignInLinks } from '../../../src/api/console/sign-in-links.ts';
import { SimRandom } from '../../simulation/harness/sim-random.ts';
import { ManualClock } from '../../support/replica-ring.ts';

const MINUTE_MS = 60_000;
const tokenOf = (path: string): string => /^\/#\/sign-in\/([0-9a-f]{64})$/.exec(path)?.[1] ?? '';

test('a link signs in once, in time, and few wait at a time', () => {
  const clock = new ManualClock();
  const links = new SignInLinks({ clock, random: new SimRandom('links') });
  const first = tokenOf(links.make('root'));
  expect([links.take('guess'), links.take(first), links.take(first)]).toEqual([null, 'root', null]);

  const late = tokenOf(links.make('root'));
  clock.nowMs += 10 * MINUTE_MS + 1;
  expect(links.take(late)).toBeNull();

  const many = Array.from({ length: 11 }, (_, i) => tokenOf(links.make(`${i}`)));
  expect(many.map((token) => links.take(token))).toEqual([null, '1', '2', '3', '4', '5', '6', '7', '8', '9', '10']);
});
