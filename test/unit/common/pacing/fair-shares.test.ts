import { describe, expect, test } from '@jest/globals';
import { getClientKey, FairShares } from '../../../../src/common/pacing/fair-shares.ts';

/** Acquires slots until the client is at its limit and returns the count. */
function acquireAll(shares: FairShares, client: string): number {
  let count = 0;
  for (; shares.canAcquire(client); count++) shares.acquire(client);
  return count;
}

describe('FairShares', () => {
  test('gives the first client most slots and later clients part of the remainder', () => {
    const shares = new FairShares(1000);
    expect(acquireAll(shares, 'a')).toBe(750);
    expect(acquireAll(shares, 'b')).toBeGreaterThan(150);
    expect(acquireAll(shares, 'c')).toBeGreaterThan(30);
    expect(shares.used).toBeLessThan(1000);
  });

  test('divides slots equally among clients that all request as many as possible', () => {
    const shares = new FairShares(1000);
    const slotsByClient = new Map<string, number>();
    const clients = ['a', 'b', 'c'];
    for (let i = 0; i < 10_000; i++) {
      const client = clients[i % 3] as string;
      if (!shares.canAcquire(client)) continue;
      shares.acquire(client);
      slotsByClient.set(client, (slotsByClient.get(client) ?? 0) + 1);
    }
    expect([...slotsByClient.values()]).toEqual([300, 300, 300]);
  });

  test("restores a client's share when its slots are released", () => {
    const shares = new FairShares(100);
    acquireAll(shares, 'a');
    expect(shares.canAcquire('a')).toBe(false);
    for (let i = 0; i < 75; i++) shares.release('a');
    expect(shares.used).toBe(0);
    expect(acquireAll(shares, 'a')).toBe(75);
  });

  test('admits a client when there is only one slot', () => {
    expect(acquireAll(new FairShares(1), 'a')).toBe(1);
  });
});

test.each([
  ['10.1.2.3', '10.1.2.3'],
  ['::ffff:10.1.2.3', '10.1.2.3'],
  ['2001:db8:1:2:3:4:5:6', '2001:db8:1:2::/64'],
  ['2001:db8:1:2::9', '2001:db8:1:2::/64'],
  ['2001:db8::1', '2001:db8:0:0::/64'],
  ['::1', '0:0:0:0::/64'],
  ['fe80::1%eth0', 'fe80:0:0:0::/64'],
  [undefined, ''],
])('address %s maps to client %s', (address, client) => {
  expect(getClientKey(address)).toBe(client);
});
