import { describe, expect, test } from '@jest/globals';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import { GossipQueue } from '../../../../src/cluster/membership/gossip-queue.ts';

const a = 'a'.repeat(32) as NodeId;
const b = 'b'.repeat(32) as NodeId;

describe('gossip queue', () => {
  test('transmits an update multiplier * ceil(log10(members + 1)) times', () => {
    for (const [members, expectedCount] of [
      [3, 4],
      [10, 8],
      [1000, 16],
    ] as const) {
      const queue = new GossipQueue(4);
      queue.push(a);
      let transmitCount = 0;
      while (queue.size > 0) transmitCount += queue.take(5, members).length;
      expect(transmitCount).toBe(expectedCount);
    }
  });

  test('sends the least-transmitted update first', () => {
    const queue = new GossipQueue(4);
    queue.push(a);
    queue.take(1, 10);
    queue.push(b);
    expect(queue.take(1, 10)).toEqual([b]);
    expect(queue.take(2, 10)).toEqual([a, b]);
  });

  test('a new update for a node resets its transmit count', () => {
    const queue = new GossipQueue(1);
    queue.push(a);
    queue.take(1, 3);
    expect(queue.size).toBe(0);
    queue.push(a);
    expect(queue.take(1, 3)).toEqual([a]);
  });
});
