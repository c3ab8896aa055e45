/** Downtime tracking and failure detector counters in one node's member table. */
import { describe, expect, test } from '@jest/globals';
import type { MonotonicMs } from '../../../../src/common/domain/instant.ts';
import { MemberTable } from '../../../../src/cluster/membership/member-table.ts';
import { NOOP_MEMBERSHIP_METRICS } from '../../../../src/cluster/membership/membership-metrics.ts';
import type { GossipEntry } from '../../../../src/rpc/protocol/message.ts';
import { buildStableLayout, toSortableNodeId } from '../ring/ring-fixture.ts';
import { buildMember } from '../../../support/builders.ts';

const [self, other, third] = ['a:1', 'b:1', 'c:1'].map((name, i) => buildMember(toSortableNodeId(name), name, [i]));
const toMonotonicMs = (ms: number): MonotonicMs => ms as MonotonicMs;

function createTable(): MemberTable {
  const table = new MemberTable(self as never, { suspicionBaseMs: 4_000, restartGraceMs: 60_000 });
  table.applyLayout(buildStableLayout([self, other, third] as never), toMonotonicMs(0));
  return table;
}

const createGossipEntry = (state: GossipEntry['state'], incarnation: number, downForMs: number): GossipEntry => ({
  ...(other as never as GossipEntry),
  state,
  incarnation,
  downForMs,
  accusers: [toSortableNodeId('c:1')],
});

function runTicks(table: MemberTable, fromMs: number, toMs: number): void {
  for (let ms = fromMs; ms <= toMs; ms += 50) table.accumulateDowntime(toMonotonicMs(ms));
}

describe('member downtime', () => {
  test('starts from the gossiped value and advances on each tick', () => {
    const table = createTable();
    table.accumulateDowntime(toMonotonicMs(0));
    table.merge(createGossipEntry('down', 7, 30_000), toMonotonicMs(0));
    runTicks(table, 50, 5_000);
    expect(table.downMembers.get(toSortableNodeId('b:1'))).toMatchObject({ downForMs: 35_000, observedForMs: 5_000 });
    table.merge(createGossipEntry('down', 7, 40_000), toMonotonicMs(5_000));
    expect(table.downMembers.get(toSortableNodeId('b:1'))).toMatchObject({ downForMs: 40_000, observedForMs: 5_000 });
  });

  test('excludes time during which the local node was suspended', () => {
    const table = createTable();
    table.accumulateDowntime(toMonotonicMs(0));
    table.merge(createGossipEntry('down', 7, 0), toMonotonicMs(0));
    runTicks(table, 50, 1_000);
    table.accumulateDowntime(toMonotonicMs(3_600_000));
    expect(table.downMembers.get(toSortableNodeId('b:1'))?.downForMs).toBe(2_000);
  });

  test('resets on a new incarnation and ignores gossip about older ones', () => {
    const table = createTable();
    table.merge(createGossipEntry('down', 7, 500_000), toMonotonicMs(0));
    table.merge(createGossipEntry('alive', 8, 0), toMonotonicMs(10));
    expect(table.downMembers.size).toBe(0);
    table.merge(createGossipEntry('down', 7, 600_000), toMonotonicMs(20));
    expect(table.downMembers.size).toBe(0);
    table.merge(createGossipEntry('down', 8, 100), toMonotonicMs(30));
    expect(table.downMembers.get(toSortableNodeId('b:1'))).toMatchObject({ downForMs: 100, observedForMs: 0 });
  });
});

describe('failure detector counters', () => {
  const INCARNATIONS_PER_BOOT = 2 ** 20;

  function createCountingTable(): {
    readonly members: MemberTable;
    readonly counts: { suspected: number; refuted: number; down: number };
  } {
    const counts = { suspected: 0, refuted: 0, down: 0 };
    const metrics = {
      ...NOOP_MEMBERSHIP_METRICS,
      recordSuspicion: () => {
        counts.suspected += 1;
      },
      recordRefutation: () => {
        counts.refuted += 1;
      },
      recordDown: () => {
        counts.down += 1;
      },
    };
    const table = new MemberTable(self as never, { suspicionBaseMs: 4_000, restartGraceMs: 60_000 }, metrics);
    table.applyLayout(buildStableLayout([self, other, third] as never), toMonotonicMs(0));
    table.merge(createGossipEntry('alive', INCARNATIONS_PER_BOOT, 0), toMonotonicMs(0));
    return { members: table, counts };
  }

  test('count a suspicion once, regardless of how many members report it', () => {
    const { members: table, counts } = createCountingTable();
    table.suspect(toSortableNodeId('b:1'), toMonotonicMs(10));
    table.merge(createGossipEntry('suspect', INCARNATIONS_PER_BOOT, 0), toMonotonicMs(20));
    expect(counts).toEqual({ suspected: 1, refuted: 0, down: 0 });
  });

  test('count a refutation by the suspected process, even after it was marked down', () => {
    const { members: table, counts } = createCountingTable();
    table.merge(createGossipEntry('suspect', INCARNATIONS_PER_BOOT, 0), toMonotonicMs(10));
    table.merge(createGossipEntry('alive', INCARNATIONS_PER_BOOT + 1, 0), toMonotonicMs(20));
    expect(counts).toEqual({ suspected: 1, refuted: 1, down: 0 });
    table.merge(createGossipEntry('down', INCARNATIONS_PER_BOOT + 1, 0), toMonotonicMs(30));
    table.merge(createGossipEntry('alive', INCARNATIONS_PER_BOOT + 2, 0), toMonotonicMs(40));
    expect(counts).toEqual({ suspected: 1, refuted: 2, down: 1 });
  });

  test('do not count a restart or a leave as a refutation', () => {
    const { members: table, counts } = createCountingTable();
    table.merge(createGossipEntry('down', INCARNATIONS_PER_BOOT, 0), toMonotonicMs(10));
    table.merge(createGossipEntry('alive', 2 * INCARNATIONS_PER_BOOT, 0), toMonotonicMs(20));
    table.merge(createGossipEntry('suspect', 2 * INCARNATIONS_PER_BOOT, 0), toMonotonicMs(30));
    table.merge(createGossipEntry('left', 2 * INCARNATIONS_PER_BOOT, 0), toMonotonicMs(40));
    expect(counts).toEqual({ suspected: 1, refuted: 0, down: 1 });
  });
});

describe('the start of an outage', () => {
  test('stays while the incarnation does, and moves even if the return in between was missed', () => {
    const table = createTable();
    const states = [
      ['restarting', 7],
      ['down', 7],
      ['down', 8],
      ['alive', 9],
      ['suspect', 9],
    ] as const;
    const starts = states.map(([state, incarnation], ms) => {
      table.merge(createGossipEntry(state, incarnation, 0), toMonotonicMs(ms));
      return table.getDownSince(toSortableNodeId('b:1'));
    });
    expect(starts).toEqual([0, 0, 2, null, 4]);
  });

  test.each([
    ['down', 10],
    ['alive', 20],
  ] as const)('outlasts the removal of a member that was %s', (state, expected) => {
    const table = createTable();
    table.merge(createGossipEntry(state, 7, 0), toMonotonicMs(10));
    expect(table.removedDownSince).toBeNull();
    table.applyLayout(buildStableLayout([self, third] as never), toMonotonicMs(20));
    expect(table.removedDownSince).toBe(expected);
  });
});
