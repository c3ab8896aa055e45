import { beforeEach, describe, expect, test } from '@jest/globals';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { MonotonicMs } from '../../../../src/common/domain/instant.ts';
import { PingDetector } from '../../../../src/cluster/liveness/ping-detector.ts';

const a = 'a'.repeat(32) as NodeId;
const b = 'b'.repeat(32) as NodeId;
const toMonotonicMs = (ms: number): MonotonicMs => ms as MonotonicMs;

// A node is `unconfirmed` when it has missed too many pings but no indirect probe has a result yet.
describe('ping detector', () => {
  let detector: PingDetector;
  beforeEach(() => {
    detector = new PingDetector({ periodMs: 500, missesMax: 3, probeAfterMisses: 2 });
    detector.setTargets([a, b]);
  });

  /**
   * Simulates `count` missed pings to `a`, one per period from `fromMs`. For each miss, returns the number of the
   * indirect probe round that it started, or null.
   */
  function missPings(count: number, fromMs = 0): (number | null)[] {
    return Array.from({ length: count }, (_, i) => {
      const sentAt = toMonotonicMs(fromMs + 500 * i);
      expect(detector.takeDueTargets(sentAt)).toContain(a);
      return detector.recordMiss(a, sentAt);
    });
  }

  test('pings each monitored node once per period, with at most one ping in flight', () => {
    expect(detector.takeDueTargets(toMonotonicMs(0))).toEqual([a, b]);
    detector.recordAck(a);
    expect(detector.takeDueTargets(toMonotonicMs(400))).toEqual([]);
    expect(detector.takeDueTargets(toMonotonicMs(500))).toEqual([a]);
  });

  test('when one ping is due, also sends every ping whose period is at least half over', () => {
    detector.setTargets([a]);
    expect(detector.takeDueTargets(toMonotonicMs(0))).toEqual([a]);
    detector.setTargets([a, b]);
    expect(detector.getMsUntilNextPing(toMonotonicMs(200))).toBe(0);
    expect(detector.takeDueTargets(toMonotonicMs(200))).toEqual([b]);
    detector.recordAck(a);
    detector.recordAck(b);
    expect(detector.getMsUntilNextPing(toMonotonicMs(200))).toBe(300);
    expect(detector.takeDueTargets(toMonotonicMs(499))).toEqual([a, b]);
    detector.recordAck(a);
    detector.recordAck(b);
    expect(detector.getMsUntilNextPing(toMonotonicMs(499))).toBe(500);
    expect(detector.takeDueTargets(toMonotonicMs(990))).toEqual([]);
  });

  test('discards misses and in-flight pings from before a node restarted', () => {
    missPings(4);
    expect(detector.getStatus(a)).toBe('unconfirmed');
    expect(detector.takeDueTargets(toMonotonicMs(2000))).toContain(a);
    detector.recordRestart(a);
    expect(detector.getStatus(a)).toBe('up');
    expect(detector.recordMiss(a, toMonotonicMs(2000))).toBeNull();
    missPings(2, 2100);
    expect(detector.getStatus(a)).toBe('up');
  });

  test('a node that refutes a suspicion stays unconfirmed until it replies or a new indirect probe fails', () => {
    const [, oldProbeRound] = missPings(3);
    detector.recordProbeResult(a, oldProbeRound ?? 0, false);
    expect(detector.getStatus(a)).toBe('unresponsive');
    detector.recordRefutation(a);
    expect(detector.getStatus(a)).toBe('unconfirmed');
    // Indirect probes that started before the refutation are ignored.
    detector.recordProbeResult(a, oldProbeRound ?? 0, false);
    expect(detector.getStatus(a)).toBe('unconfirmed');
    const [, newProbeRound] = missPings(2, 1_500);
    detector.recordProbeResult(a, newProbeRound ?? 0, false);
    expect(detector.getStatus(a)).toBe('unresponsive');
  });

  test('a refutation does not change the status of a node that is up or indirectly reachable', () => {
    const [, round] = missPings(3);
    detector.recordProbeResult(a, round ?? 0, true);
    detector.recordRefutation(a);
    expect(detector.getStatus(a)).toBe('indirectly-reachable');
    detector.recordAck(a);
    detector.recordRefutation(a);
    expect(detector.getStatus(a)).toBe('up');
  });

  test('a node stays up after two missed pings and becomes unconfirmed on the third', () => {
    missPings(2);
    expect(detector.getStatus(a)).toBe('up');
    missPings(1, 1000);
    expect(detector.getStatus(a)).toBe('unconfirmed');
    expect(detector.getStatus(b)).toBe('up');
  });

  test('a reply resets the miss count', () => {
    missPings(2);
    detector.takeDueTargets(toMonotonicMs(1000));
    detector.recordAck(a);
    missPings(2, 1500);
    expect(detector.getStatus(a)).toBe('up');
  });

  test('indirect probes start after the second miss and repeat every three misses', () => {
    expect(missPings(5)).toEqual([null, 1, null, null, 2]);
  });

  test('a node is indirectly reachable if an indirect probe succeeds and unresponsive if it fails', () => {
    missPings(3);
    detector.recordProbeResult(a, 1, true);
    expect(detector.getStatus(a)).toBe('indirectly-reachable');
    missPings(2, 1500);
    expect(detector.getStatus(a)).toBe('indirectly-reachable');
    detector.recordProbeResult(a, 2, false);
    expect(detector.getStatus(a)).toBe('unresponsive');
  });

  test('ignores the result of an earlier probe round', () => {
    missPings(5);
    detector.recordProbeResult(a, 1, true);
    expect(detector.getStatus(a)).toBe('unconfirmed');
  });

  test('a reply marks an unresponsive node up', () => {
    missPings(3);
    detector.recordProbeResult(a, 1, false);
    detector.recordAck(a);
    expect(detector.getStatus(a)).toBe('up');
  });

  test('ignores pings missed while the local process was stalled', () => {
    missPings(2);
    detector.takeDueTargets(toMonotonicMs(1000));
    detector.recordStall(toMonotonicMs(3000));
    expect(detector.recordMiss(a, toMonotonicMs(1000))).toBeNull();
    expect(detector.getStatus(a)).toBe('up');
    missPings(1, 3000);
    expect(detector.getStatus(a)).toBe('unconfirmed');
  });

  test("keeps a node's state for as long as it is monitored", () => {
    missPings(3);
    detector.setTargets([a]);
    expect(detector.getStatus(a)).not.toBe('up');
    detector.setTargets([b]);
    expect(detector.getStatus(a)).toBe('up');
  });
});
