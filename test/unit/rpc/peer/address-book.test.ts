import { expect, test } from '@jest/globals';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import type { PeerIdentity } from '../../../../src/common/domain/cluster/peer-identity.ts';
import { AddressBook } from '../../../../src/rpc/peer/address-book.ts';
import { INTRODUCTION_FEATURE, type Hello } from '../../../../src/rpc/protocol/hello.ts';

const identify = (id: string, advertise: string, bootCount = 1): PeerIdentity => ({
  nodeId: id as NodeId,
  name: `${id}:1`,
  advertise,
  bootCount,
});
const buildHello = (identity: PeerIdentity, features = 0): Hello => ({ identity, features }) as Hello;

/** Returns the book of node `a`. The layout lists `a` at `old-a:1` and `b` at the address in `listed`. */
function createBook(advertise: string, seeds: readonly string[] = [], listed = { b: 'old-b:1' }): AddressBook {
  const getLayout = (): Layout =>
    ({ members: [identify('a', 'old-a:1'), identify('b', listed.b)] }) as unknown as Layout;
  return new AddressBook({ self: identify('a', advertise), getLayout, onAddressRejected: () => {} }, seeds);
}

test('accepts a member at a new address only if one side has the other as a seed', () => {
  const moved = identify('b', 'new-b:1');
  expect(createBook('old-a:1').check(buildHello(moved), null)?.code).toBe('DHT_ERR_PEER_ADDRESS');
  expect(createBook('old-a:1').check(buildHello(moved, INTRODUCTION_FEATURE), null)).toBeNull();
  expect(createBook('old-a:1', ['new-b:1']).check(buildHello(moved), null)).toBeNull();
});

test('accepts another address of a connected member only after its restart', () => {
  const book = createBook('old-a:1', ['new-b:1']);
  book.record(identify('b', 'old-b:1', 5));
  expect(book.check(buildHello(identify('b', 'new-b:1', 5)), null)?.code).toBe('DHT_ERR_PEER_DUPLICATE');
  expect(book.check(buildHello(identify('b', 'new-b:1', 6)), null)).toBeNull();
});

test('dials the address of the latest handshake until the layout changes it', () => {
  const listed = { b: 'old-b:1' };
  const book = createBook('old-a:1', [], listed);
  book.record(identify('b', 'new-b:1', 2));
  book.record(identify('b', 'old-b:1', 1));
  expect(book.listMemberAddresses()).toEqual(['new-b:1']);
  listed.b = 'newer-b:1';
  expect(book.listMemberAddresses()).toEqual(['newer-b:1']);
});

test('a moved node dials an old address only if it is a seed and no original is running', () => {
  const [withoutSeed, withSeed] = [createBook('new-a:1'), createBook('new-a:1', ['old-b:1'])];
  expect(withSeed.mayDial('old-b:1')).toBe(false);
  for (const book of [withoutSeed, withSeed]) book.finishCopyCheck();
  expect([withoutSeed.mayDial('old-b:1'), withSeed.mayDial('old-b:1')]).toEqual([false, true]);
});

test('a copy whose original is running neither dials nor accepts the original cluster', () => {
  const book = createBook('new-a:1', ['old-b:1']);
  const rejection = createBook('old-a:1').check(buildHello(identify('a', 'new-a:1')), null);
  if (rejection !== null) book.recordRejection('old-a:1', rejection);
  book.finishCopyCheck();
  expect(book.mayDial('old-b:1')).toBe(false);
  expect(book.check(buildHello(identify('b', 'old-b:1')), null)?.code).toBe('DHT_ERR_PEER_ADDRESS');
});
