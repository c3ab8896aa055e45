/** Downtime tracking and failure detector counters in one node's member table. */
import { describe, expect, test } from '@jest/globals';
import type { MonotonicMs } from '../../../../src/common/domain/instant.ts';
import { MemberTable } from '../../../../src/cluster/membership/member-table.ts';
import { NOOP_MEMBERSHIP_METRICS } from '../../../../src/cluster/membership/membership-metrics.ts';
import type { GossipEntry } from '../../../../src/rpc/protocol/message.ts';
import { buildStableLayout, toSortableNodeId } from '../ring/ring-fixture.ts';
import { buildMember } from '../../../support/builders.ts';

const [self, other, third] = ['a:1', 'b:1', 'c:1'].map((name, i) => buildMember(toSortableNodeId(name), name, [i]));
const at = (ms: number): MonotonicMs => ms as MonotonicMs;

function createTable(): MemberTable {
  const members = new MemberTable(self as never, { suspicionBaseMs: 4_000, restartGraceMs: 60_000 });
  members.applyLayout(buildStableLayout([self, other, third] as never), at(0));
  return members;
}

const gossipEntry = (state: GossipEntry['state'], incarnation: number, downForMs: number): GossipEntry => ({
  ...(other as never as GossipEntry),
  state,
  incarnation,
  downForMs,
  accusers: [toSortableNodeId('c:1')],
});

function runTicks(members: MemberTable, fromMs: number, toMs: number): void {
  for (let ms = fromMs; ms <= toMs; ms += 50) members.accumulateDowntime(at(ms));
}

describe('member downtime', () => {
  test('starts from the gossiped value and advances on each tick', () => {
    const members = createTable();
    members.accumulateDowntime(at(0));
    members.merge(gossipEntry('down', 7, 30_000), at(0));
    runTicks(members, 50, 5_000);
    expect(members.down.get(toSortableNodeId('b:1'))).toMatchObject({ downForMs: 35_000, observedForMs: 5_000 });
    members.merge(gossipEntry('down', 7, 40_000), at(5_000));
    expect(members.down.get(toSortableNodeId('b:1'))).toMatchObject({ downForMs: 40_000, observedForMs: 5_000 });
  });

  test('excludes time during which the local node was suspended', () => {
    const members = createTable();
    members.accumulateDowntime(at(0));
    members.merge(gossipEntry('down', 7, 0), at(0));
    runTicks(members, 50, 1_000);
    members.accumulateDowntime(at(3_600_000));
    expect(members.down.get(toSortableNodeId('b:1'))?.downForMs).toBe(2_000);
  });

  test('resets on a new incarnation and ignores gossip about older ones', () => {
    const members = createTable();
    members.merge(gossipEntry('down', 7, 500_000), at(0));
    members.merge(gossipEntry('alive', 8, 0), at(10));
    expect(members.down.size).toBe(0);
    members.merge(gossipEntry('down', 7, 600_000), at(20));
    expect(members.down.size).toBe(0);
    members.merge(gossipEntry('down', 8, 100), at(30));
    expect(members.down.get(toSortableNodeId('b:1'))).toMatchObject({ downForMs: 100, observedForMs: 0 });
  });
});

describe('failure detector counters', () => {
  const BOOT = 2 ** 20;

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
    const members = new MemberTable(self as never, { suspicionBaseMs: 4_000, restartGraceMs: 60_000 }, metrics);
    members.applyLayout(buildStableLayout([self, other, third] as never), at(0));
    members.merge(gossipEntry('alive', BOOT, 0), at(0));
    return { members, counts };
  }

  test('count a suspicion once, regardless of the number of accusers', () => {
    const { members, counts } = createCountingTable();
    members.suspect(toSortableNodeId('b:1'), at(10));
    members.merge(gossipEntry('suspect', BOOT, 0), at(20));
    expect(counts).toEqual({ suspected: 1, refuted: 0, down: 0 });
  });

  test('count a refutation by the suspected process, even after it was marked down', () => {
    const { members, counts } = createCountingTable();
    members.merge(gossipEntry('suspect', BOOT, 0), at(10));
    members.merge(gossipEntry('alive', BOOT + 1, 0), at(20));
    expect(counts).toEqual({ suspected: 1, refuted: 1, down: 0 });
    members.merge(gossipEntry('down', BOOT + 1, 0), at(30));
    members.merge(gossipEntry('alive', BOOT + 2, 0), at(40));
    expect(counts).toEqual({ suspected: 1, refuted: 2, down: 1 });
  });

  test('do not count a restart or a leave as a refutation', () => {
    const { members, counts } = createCountingTable();
    members.merge(gossipEntry('down', BOOT, 0), at(10));
    members.merge(gossipEntry('alive', 2 * BOOT, 0), at(20));
    members.merge(gossipEntry('suspect', 2 * BOOT, 0), at(30));
    members.merge(gossipEntry('left', 2 * BOOT, 0), at(40));
    expect(counts).toEqual({ suspected: 1, refuted: 0, down: 1 });
  });
});
