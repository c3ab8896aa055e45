import { describe, expect, test } from '@jest/globals';
import { clientAt, FairShares } from '../../../../src/common/pacing/fair-shares.ts';

/** Acquires slots until the client is at its limit and returns the count. */
function takeAll(shares: FairShares, client: string): number {
  let count = 0;
  for (; shares.hasRoomFor(client); count++) shares.take(client);
  return count;
}

describe('fair shares', () => {
  test('give the first client most slots and later clients part of the remainder', () => {
    const shares = new FairShares(1000);
    expect(takeAll(shares, 'a')).toBe(750);
    expect(takeAll(shares, 'b')).toBeGreaterThan(150);
    expect(takeAll(shares, 'c')).toBeGreaterThan(30);
    expect(shares.taken).toBeLessThan(1000);
  });

  test('are equal among greedy clients', () => {
    const shares = new FairShares(1000);
    const held = new Map<string, number>();
    const clients = ['a', 'b', 'c'];
    for (let i = 0; i < 10_000; i++) {
      const client = clients[i % 3] as string;
      if (!shares.hasRoomFor(client)) continue;
      shares.take(client);
      held.set(client, (held.get(client) ?? 0) + 1);
    }
    expect([...held.values()]).toEqual([300, 300, 300]);
  });

  test('are restored when slots are released', () => {
    const shares = new FairShares(100);
    takeAll(shares, 'a');
    expect(shares.hasRoomFor('a')).toBe(false);
    for (let i = 0; i < 75; i++) shares.give('a');
    expect(shares.taken).toBe(0);
    expect(takeAll(shares, 'a')).toBe(75);
  });

  test('allow preemption only when all slots are taken and the client is below an equal share', () => {
    const shares = new FairShares(4);
    for (const client of ['a', 'a', 'a']) shares.take(client);
    expect(shares.mayReplace('b')).toBe(false);
    shares.take('b');
    expect(shares.mayReplace('a')).toBe(false);
    expect(shares.mayReplace('b')).toBe(true);
    expect(shares.mayReplace('c')).toBe(true);
  });

  test('admit a client when there is only one slot', () => {
    expect(takeAll(new FairShares(1), 'a')).toBe(1);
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
  expect(clientAt(address)).toBe(client);
});
