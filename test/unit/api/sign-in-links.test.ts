import { expect, test } from '@jest/globals';
import { SignInLinks } from '../../../src/api/console/sign-in-links.ts';
import { SimRandom } from '../../simulation/harness/sim-random.ts';
import { ManualClock } from '../../support/replica-cluster.ts';

const MINUTE_MS = 60_000;
const extractToken = (path: string): string => /^\/#\/sign-in\/([0-9a-f]{64})$/.exec(path)?.[1] ?? '';

test('sign-in links are single-use and expire after 10 minutes, and only the newest 10 are kept', () => {
  const clock = new ManualClock();
  const links = new SignInLinks({ clock, random: new SimRandom('links') });
  const firstToken = extractToken(links.create('root'));
  expect([links.redeem('guess'), links.redeem(firstToken), links.redeem(firstToken)]).toEqual([null, 'root', null]);

  const expiredToken = extractToken(links.create('root'));
  clock.nowMs += 10 * MINUTE_MS + 1;
  expect(links.redeem(expiredToken)).toBeNull();

  const tokens = Array.from({ length: 11 }, (_, i) => extractToken(links.create(`${i}`)));
  expect(tokens.map((token) => links.redeem(token))).toEqual([null, '1', '2', '3', '4', '5', '6', '7', '8', '9', '10']);
});
