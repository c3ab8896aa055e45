import { beforeEach, expect, test } from '@jest/globals';
import { SignInLinks } from '../../../../src/api/console/sign-in-links.ts';
import { createAdminUser } from '../../../../src/iam/access/principal.ts';
import type { ResolvedAccessKey } from '../../../../src/iam/identity/identities.ts';
import { SimRandom } from '../../../simulation/harness/sim-random.ts';
import { ManualClock } from '../../../support/replica-cluster.ts';

const MINUTE_MS = 60_000;
const KEY: ResolvedAccessKey = { id: 'key', secret: 'secret', createdMs: 1, user: createAdminUser('anna') };
let clock: ManualClock;
let links: SignInLinks;

const createToken = (): string => /^\/#\/sign-in\/([0-9a-f]{64})$/.exec(links.create(KEY))?.[1] ?? '';
const redeem = (token: string, current: ResolvedAccessKey | null = KEY): Promise<ResolvedAccessKey | null> =>
  links.redeem(token, (id) => Promise.resolve(id === KEY.id ? current : null));

beforeEach(() => {
  clock = new ManualClock();
  links = new SignInLinks({ clock, random: new SimRandom('links') });
});

test('sign-in links are single-use and expire after 10 minutes, and only the newest 10 are kept', async () => {
  const firstToken = createToken();
  expect([await redeem('guess'), await redeem(firstToken), await redeem(firstToken)]).toEqual([null, KEY, null]);

  const expiredToken = createToken();
  clock.nowMs += 10 * MINUTE_MS + 1;
  expect(await redeem(expiredToken)).toBeNull();

  const tokens = Array.from({ length: 11 }, createToken);
  expect(await Promise.all(tokens.map((token) => redeem(token)))).toEqual([
    null,
    ...Array.from({ length: 10 }, () => KEY),
  ]);
});

test.each([
  { change: 'is revoked', current: null },
  { change: 'has another secret', current: { ...KEY, secret: 'rotated' } },
  { change: 'was created again', current: { ...KEY, createdMs: 2 } },
  { change: 'has lost the admin role', current: { ...KEY, user: { ...KEY.user, roles: [] } } },
])('a link is invalid if its access key $change', async ({ current }) => {
  expect(await redeem(createToken(), current)).toBeNull();
});
