import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { describe, expect, test } from '@jest/globals';
import { ConnectionPlaces, type Place } from '../../../../src/platform/runtime/connection-places.ts';

class FakeSocket extends EventEmitter {
  isCut = false;
  readonly remoteAddress: string;

  constructor(remoteAddress: string) {
    super();
    this.remoteAddress = remoteAddress;
  }

  destroy(): void {
    this.isCut = true;
    this.emit('close');
  }
}

interface Connection {
  readonly socket: FakeSocket;
  readonly place: Place | null;
}

function connect(places: ConnectionPlaces, address: string, isBusy = false): Connection {
  const socket = new FakeSocket(address);
  const place = places.take(socket as unknown as Socket);
  if (isBusy) place?.setBusy(true);
  return { socket, place };
}

const connectMany = (places: ConnectionPlaces, address: string, count: number, isBusy = false): Connection[] =>
  Array.from({ length: count }, () => connect(places, address, isBusy));
const cutOf = (connections: readonly Connection[]): number[] =>
  connections.flatMap(({ socket }, i) => (socket.isCut ? [i] : []));

describe('places for connections', () => {
  test('go to the newest: the longest idle connection of a client that has used up its share is closed', () => {
    const places = new ConnectionPlaces(8);
    const first = connectMany(places, 'a', 6);
    expect(cutOf(first)).toEqual([]);
    first[0]?.place?.setBusy(true);
    first[0]?.place?.setBusy(false);
    expect(connect(places, 'a').place).not.toBeNull();
    expect(connect(places, 'a').place).not.toBeNull();
    expect(cutOf(first)).toEqual([1, 2]);
  });

  test('are left free by one client for others', () => {
    const places = new ConnectionPlaces(100);
    const greedy = connectMany(places, 'a', 500);
    const other = connect(places, 'b');
    expect(other.place).not.toBeNull();
    connectMany(places, 'a', 500);
    expect(other.socket.isCut).toBe(false);
    expect(greedy.every(({ place }) => place !== null)).toBe(true);
  });

  test('are refused to a client whose connections are all in use, and to no other', () => {
    const places = new ConnectionPlaces(8);
    connectMany(places, 'a', 6, true);
    expect(connect(places, 'a').place).toBeNull();
    expect(connect(places, 'b').place).not.toBeNull();
  });

  test('are taken from the longest idle of all when many clients have used them up', () => {
    const places = new ConnectionPlaces(8);
    const all = Array.from({ length: 8 }, (_, i) => connect(places, `10.0.0.${i}`, i === 0));
    expect(connect(places, 'late').place).not.toBeNull();
    expect(cutOf(all)).toEqual([1]);
  });

  test('count towards who is behind the connection once that is known', () => {
    const places = new ConnectionPlaces(8);
    const known = connect(places, 'a');
    known.place?.belongsTo('alice');
    connectMany(places, 'a', 50);
    expect(known.socket.isCut).toBe(false);
    expect(known.place?.client).toBe('alice');
  });

  test('come back when connections close, whatever became of them', () => {
    const places = new ConnectionPlaces(4);
    for (let round = 0; round < 10; round++) {
      const all = connectMany(places, 'a', 3, round % 2 === 0);
      all[1]?.place?.belongsTo('alice');
      for (const { socket, place } of all) {
        expect(place).not.toBeNull();
        socket.destroy();
        place?.setBusy(true);
        place?.belongsTo('bob');
      }
    }
  });
});
