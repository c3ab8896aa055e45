import { beforeEach, describe, expect, test } from '@jest/globals';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { MonotonicMs } from '../../../../src/common/domain/instant.ts';
import { PingDetector } from '../../../../src/cluster/liveness/ping-detector.ts';

const a = 'a'.repeat(32) as NodeId;
const b = 'b'.repeat(32) as NodeId;
const at = (ms: number): MonotonicMs => ms as MonotonicMs;

describe('ping detector', () => {
  let detector: PingDetector;
  beforeEach(() => {
    detector = new PingDetector({ periodMs: 500, missesMax: 3, probeAfterMisses: 2 });
    detector.watch([a, b]);
  });

  /** Simulates `count` missed pings to `a`, one per period from `fromMs`. Returns the indirect probe rounds started. */
  function miss(count: number, fromMs = 0): (number | null)[] {
    return Array.from({ length: count }, (_, i) => {
      const sentAt = at(fromMs + 500 * i);
      expect(detector.takeDue(sentAt)).toContain(a);
      return detector.recordMiss(a, sentAt);
    });
  }

  test('pings each monitored node once per period, with at most one ping in flight', () => {
    expect(detector.takeDue(at(0))).toEqual([a, b]);
    detector.recordAck(a);
    expect(detector.takeDue(at(400))).toEqual([]);
    expect(detector.takeDue(at(500))).toEqual([a]);
  });

  test('when a ping is due, also sends those at least halfway through their period', () => {
    detector.watch([a]);
    expect(detector.takeDue(at(0))).toEqual([a]);
    detector.watch([a, b]);
    expect(detector.nextDueMs(at(200))).toBe(0);
    expect(detector.takeDue(at(200))).toEqual([b]);
    detector.recordAck(a);
    detector.recordAck(b);
    expect(detector.nextDueMs(at(200))).toBe(300);
    expect(detector.takeDue(at(499))).toEqual([a, b]);
    detector.recordAck(a);
    detector.recordAck(b);
    expect(detector.nextDueMs(at(499))).toBe(500);
    expect(detector.takeDue(at(990))).toEqual([]);
  });

  test('discards misses and in-flight pings from before a node restarted', () => {
    miss(4);
    expect(detector.getStatus(a)).toBe('unconfirmed');
    expect(detector.takeDue(at(2000))).toContain(a);
    detector.recordRestart(a);
    expect(detector.getStatus(a)).toBe('up');
    expect(detector.recordMiss(a, at(2000))).toBeNull();
    miss(2, 2100);
    expect(detector.getStatus(a)).toBe('up');
  });

  test('after refuting a suspicion, a node stays unconfirmed until it replies or a new indirect probe fails', () => {
    const [, before] = miss(3);
    detector.recordProbeResult(a, before ?? 0, false);
    expect(detector.getStatus(a)).toBe('unresponsive');
    detector.recordRefutation(a);
    expect(detector.getStatus(a)).toBe('unconfirmed');
    // Indirect probes that started before the refutation are ignored.
    detector.recordProbeResult(a, before ?? 0, false);
    expect(detector.getStatus(a)).toBe('unconfirmed');
    const [, after] = miss(2, 1_500);
    detector.recordProbeResult(a, after ?? 0, false);
    expect(detector.getStatus(a)).toBe('unresponsive');
  });

  test('a refutation does not change the status of a node that is up or indirectly reachable', () => {
    const [, round] = miss(3);
    detector.recordProbeResult(a, round ?? 0, true);
    detector.recordRefutation(a);
    expect(detector.getStatus(a)).toBe('indirectly-reachable');
    detector.recordAck(a);
    detector.recordRefutation(a);
    expect(detector.getStatus(a)).toBe('up');
  });

  test('a node stays up after two misses and becomes unconfirmed on the third', () => {
    miss(2);
    expect(detector.getStatus(a)).toBe('up');
    miss(1, 1000);
    expect(detector.getStatus(a)).toBe('unconfirmed');
    expect(detector.getStatus(b)).toBe('up');
  });

  test('a reply resets the miss count', () => {
    miss(2);
    detector.takeDue(at(1000));
    detector.recordAck(a);
    miss(2, 1500);
    expect(detector.getStatus(a)).toBe('up');
  });

  test('indirect probes start after the second miss and repeat every three misses', () => {
    expect(miss(5)).toEqual([null, 1, null, null, 2]);
  });

  test('a node is indirectly reachable if an indirect probe succeeds and unresponsive if it fails', () => {
    miss(3);
    detector.recordProbeResult(a, 1, true);
    expect(detector.getStatus(a)).toBe('indirectly-reachable');
    miss(2, 1500);
    expect(detector.getStatus(a)).toBe('indirectly-reachable');
    detector.recordProbeResult(a, 2, false);
    expect(detector.getStatus(a)).toBe('unresponsive');
  });

  test('ignores the result of an earlier probe round', () => {
    miss(5);
    detector.recordProbeResult(a, 1, true);
    expect(detector.getStatus(a)).toBe('unconfirmed');
  });

  test('a reply marks an unresponsive node up', () => {
    miss(3);
    detector.recordProbeResult(a, 1, false);
    detector.recordAck(a);
    expect(detector.getStatus(a)).toBe('up');
  });

  test('ignores pings missed during a local stall', () => {
    miss(2);
    detector.takeDue(at(1000));
    detector.recordStall(at(3000));
    expect(detector.recordMiss(a, at(1000))).toBeNull();
    expect(detector.getStatus(a)).toBe('up');
    miss(1, 3000);
    expect(detector.getStatus(a)).toBe('unconfirmed');
  });

  test("keeps a node's state for as long as it is monitored", () => {
    miss(3);
    detector.watch([a]);
    expect(detector.getStatus(a)).not.toBe('up');
    detector.watch([b]);
    expect(detector.getStatus(a)).toBe('up');
  });
});
