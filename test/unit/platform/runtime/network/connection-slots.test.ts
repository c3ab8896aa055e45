import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { describe, expect, test } from '@jest/globals';
import { ConnectionSlots, type ConnectionSlot } from '../../../../../src/platform/runtime/network/connection-slots.ts';

class FakeSocket extends EventEmitter {
  isDestroyed = false;
  readonly remoteAddress: string;

  constructor(remoteAddress: string) {
    super();
    this.remoteAddress = remoteAddress;
  }

  destroy(): void {
    this.isDestroyed = true;
    this.emit('close');
  }
}

interface Connection {
  readonly socket: FakeSocket;
  readonly slot: ConnectionSlot | null;
}

function connect(slots: ConnectionSlots, address: string, isBusy = false): Connection {
  const socket = new FakeSocket(address);
  const slot = slots.acquire(socket as unknown as Socket);
  if (isBusy) slot?.setBusy(true);
  return { socket, slot };
}

const connectMany = (slots: ConnectionSlots, address: string, count: number, isBusy = false): Connection[] =>
  Array.from({ length: count }, () => connect(slots, address, isBusy));
const findDestroyed = (connections: readonly Connection[]): number[] =>
  connections.flatMap(({ socket }, i) => (socket.isDestroyed ? [i] : []));

describe('connection slots', () => {
  test("evicts a client's longest-idle connection when that client reaches its limit", () => {
    const slots = new ConnectionSlots(8);
    const connections = connectMany(slots, 'a', 6);
    expect(findDestroyed(connections)).toEqual([]);
    connections[0]?.slot?.setBusy(true);
    connections[0]?.slot?.setBusy(false);
    expect(connect(slots, 'a').slot).not.toBeNull();
    expect(connect(slots, 'a').slot).not.toBeNull();
    expect(findDestroyed(connections)).toEqual([1, 2]);
  });

  test('one client cannot take all slots', () => {
    const slots = new ConnectionSlots(100);
    const floodConnections = connectMany(slots, 'a', 500);
    const other = connect(slots, 'b');
    expect(other.slot).not.toBeNull();
    connectMany(slots, 'a', 500);
    expect(other.socket.isDestroyed).toBe(false);
    expect(floodConnections.every(({ slot }) => slot !== null)).toBe(true);
  });

  test('rejects a client at its limit if all its connections are busy, but admits other clients', () => {
    const slots = new ConnectionSlots(8);
    connectMany(slots, 'a', 6, true);
    expect(connect(slots, 'a').slot).toBeNull();
    expect(connect(slots, 'b').slot).not.toBeNull();
  });

  test('evicts the longest-idle connection overall when many clients fill the slots', () => {
    const slots = new ConnectionSlots(8);
    const connections = Array.from({ length: 8 }, (_, i) => connect(slots, `10.0.0.${i}`, i === 0));
    expect(connect(slots, 'late').slot).not.toBeNull();
    expect(findDestroyed(connections)).toEqual([1]);
  });

  test('a full port evicts a flushing connection like an idle one', () => {
    const slots = new ConnectionSlots(8);
    const connections = Array.from({ length: 8 }, (_, i) => connect(slots, `10.0.0.${i}`, true));
    connections[3]?.slot?.setBusy(false);
    connections[1]?.slot?.setBusy(false);
    connect(slots, 'late');
    expect(findDestroyed(connections)).toEqual([3]);
  });

  describe.each(['idle', 'flushing'])("another user's %s connections survive a flood", (state) => {
    test.each([
      ['by one user', () => 'a', 'user mallory'],
      ['from many addresses', (i: number) => `10.0.0.${i}`, null],
    ])('%s', (_name, getAddress, attacker) => {
      const slots = new ConnectionSlots(64);
      const open = (address: string, client: string | null): Connection => {
        const connection = connect(slots, address, state === 'flushing');
        if (client !== null) connection.slot?.assignTo(client);
        connection.slot?.setBusy(false);
        return connection;
      };
      const others = Array.from({ length: 8 }, () => open('b', 'user alice'));
      for (let i = 0; i < 200; i++) open(getAddress(i), attacker);
      expect(findDestroyed(others)).toEqual([]);
    });
  });

  test('a client at its limit does not evict a smaller one', () => {
    const slots = new ConnectionSlots(8);
    const other = connect(slots, 'b');
    connectMany(slots, 'a', 20, true);
    expect(other.socket.isDestroyed).toBe(false);
  });

  test.each(['starts its next request', 'closes'])('a connection stops flushing when it %s', (event) => {
    const slots = new ConnectionSlots(1);
    const { socket, slot } = connect(slots, 'a', true);
    slot?.setBusy(false);
    if (event === 'closes') {
      socket.destroy();
      connect(slots, 'b', true);
    } else slot?.setBusy(true);
    expect(connect(slots, 'late').slot).toBeNull();
  });

  test.each([0, 4])('a user with idle connections in all but %i slots does not break up a burst', (freeCount) => {
    const slots = new ConnectionSlots(64);
    for (let i = freeCount; i < 64; i++) connect(slots, 'a').slot?.assignTo('user mallory');
    const burst = connectMany(slots, 'b', 8);
    expect(burst.filter(({ slot, socket }) => slot !== null && !socket.isDestroyed)).toHaveLength(8);
  });

  test('an address at its limit evicts its oldest flushing connections, because clients may share it', () => {
    const slots = new ConnectionSlots(8);
    const unread = connectMany(slots, 'proxy', 6, true);
    for (const { slot } of unread) slot?.setBusy(false);
    const burst = connectMany(slots, 'proxy', 3);
    expect(findDestroyed([...unread, ...burst])).toEqual([0, 1, 2]);
  });

  test('a flushing connection that changes its client is no longer evicted for the previous one', () => {
    const slots = new ConnectionSlots(8);
    const { socket, slot } = connect(slots, 'a', true);
    slot?.setBusy(false);
    slot?.assignTo('alice');
    connectMany(slots, 'a', 8, true);
    expect(socket.isDestroyed).toBe(false);
  });

  test('counts an authenticated connection toward its user instead of its address', () => {
    const slots = new ConnectionSlots(8);
    const authenticated = connect(slots, 'a');
    authenticated.slot?.assignTo('alice');
    connectMany(slots, 'a', 50);
    expect(authenticated.socket.isDestroyed).toBe(false);
    expect(authenticated.slot?.client).toBe('alice');
  });

  test('releases a slot on close in any state', () => {
    const slots = new ConnectionSlots(4);
    for (let round = 0; round < 10; round++) {
      const connections = connectMany(slots, 'a', 3, round % 2 === 0);
      connections[1]?.slot?.assignTo('alice');
      for (const { socket, slot } of connections) {
        expect(slot).not.toBeNull();
        socket.destroy();
        slot?.setBusy(true);
        slot?.assignTo('bob');
      }
    }
  });
});
