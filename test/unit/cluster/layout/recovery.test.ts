/** The layout that a recovery makes, what it says it costs, and which layouts follow which. */
import { describe, expect, test } from '@jest/globals';
import { fc } from '../../../support/property-testing.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout, RecoveryRecord } from '../../../../src/common/domain/layout.ts';
import { BinaryReader } from '../../../../src/common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../../../src/common/encoding/binary-writer.ts';
import { readLayout, writeLayout } from '../../../../src/common/encoding/layout-encoding.ts';
import { adoption } from '../../../../src/cluster/layout/adoption.ts';
import { descentOf } from '../../../../src/cluster/layout/descent.ts';
import { foundingLayout } from '../../../../src/cluster/layout/founding-layout.ts';
import { isMajority, nextLayout } from '../../../../src/cluster/layout/next-layout.ts';
import {
  assessRecovery,
  costInWords,
  recoveredLayout,
  servesWithout,
} from '../../../../src/cluster/layout/recovery.ts';
import { allReplicaSets, replicaSets } from '../../../../src/cluster/ring/placement.ts';
import { joinerOf, nodeIdOf, randomIdOf as id } from '../ring/ring-fixture.ts';

const RECORD: RecoveryRecord = { epoch: 1_000_001, fromEpoch: 1, atMs: 5, by: 'n0:1', lost: ['n1:1'] };
const OPTIONS = { abortAfterMs: 10_000, settleMs: 0 };

function ring(count: number, replicas: number): Layout {
  return foundingLayout({
    clusterId: nodeIdOf('cluster') as unknown as Layout['clusterId'],
    keyBits: 16,
    replicas,
    tokensPerNode: 2,
    candidatesPerToken: 2,
    members: Array.from({ length: count }, (_, i) => joinerOf(`n${i}:1`)),
  });
}

const members = (...numbers: readonly number[]): ReadonlySet<NodeId> => new Set(numbers.map((i) => id(`n${i}:1`)));
const cases = fc
  .record({
    count: fc.integer({ min: 1, max: 10 }),
    replicas: fc.integer({ min: 1, max: 7 }),
    lost: fc.uniqueArray(fc.nat(9), { minLength: 1, maxLength: 9 }),
  })
  .map(({ count, replicas, lost }) => ({
    layout: ring(count, replicas),
    gone: members(...lost.filter((i) => i < count).slice(0, count - 1)),
  }));

/** Everybody that is left is up, has the layout and has caught up everything. */
function settled(layout: Layout, gone: ReadonlySet<NodeId>, layoutAgeMs = 0): Layout | null {
  const left = layout.members.map((member) => member.nodeId).filter((nodeId) => !gone.has(nodeId));
  const caught = new Map(left.map((nodeId) => [nodeId, new Set(layout.arcs.map((arc) => arc.end))]));
  return nextLayout(
    layout,
    {
      joins: [],
      leaves: new Set(),
      outs: new Set(),
      live: new Set(left),
      seen: new Map(left.map((nodeId) => [nodeId, layout.epoch])),
      caught,
      layoutAgeMs,
      caughtForMs: 0,
    },
    OPTIONS,
  );
}

describe('the layout of a recovery', () => {
  test('reads every record that a survivor holds, and gives each arc its copies among the survivors (property)', () => {
    fc.assert(
      fc.property(cases, ({ layout, gone }) => {
        const recovered = recoveredLayout(layout, gone, RECORD);
        const isLeft = (nodeId: NodeId): boolean => !gone.has(nodeId);
        const leftCount = layout.members.filter((member) => isLeft(member.nodeId)).length;
        for (const { end } of [...layout.arcs, ...recovered.arcs]) {
          const sets = replicaSets(recovered, end);
          const before = replicaSets(layout, sets.end).old;
          const left = before.filter(isLeft);
          expect(sets.new.every(isLeft)).toBe(true);
          expect(sets.new).toHaveLength(Math.min(layout.replicas, leftCount));
          const majority = Math.floor(sets.old.length / 2) + 1;
          const answering = sets.old.filter(isLeft);
          // The move can end: those that are left are a majority of old.
          expect(answering.length).toBeGreaterThanOrEqual(majority);
          if (isMajority(before, isLeft)) expect(sets.old).toEqual(before);
          else {
            // No majority leaves out anyone: any one of them may hold the only copy of a record.
            expect(answering.length).toBe(left.length === 0 ? leftCount : left.length);
            for (const nodeId of left) expect(answering).toContain(nodeId);
            if (left.length > 0) expect(answering.length).toBe(majority);
          }
        }
      }),
      { numRuns: 300 },
    );
  });

  test('ends in a stable ring of the survivors, and is never given up (property)', () => {
    fc.assert(
      fc.property(cases, ({ layout, gone }) => {
        const recovered = recoveredLayout(layout, gone, RECORD);
        expect(readLayout(new BinaryReader(Buffer.from(written(recovered))))).toEqual(recovered);
        const stable = settled(recovered, gone);
        expect(stable?.members.map((member) => member.nodeId)).toEqual(
          layout.members.map((member) => member.nodeId).filter((nodeId) => !gone.has(nodeId)),
        );
        expect(stable).toMatchObject({ phase: 'stable', epoch: RECORD.epoch + 1, recoveries: [RECORD] });
        const everybody = new Set(layout.members.map((member) => member.nodeId));
        expect(
          settled(
            { ...recovered, arcs: recovered.arcs.map((arc) => ({ ...arc, new: [...arc.new] })) },
            everybody,
            60_000,
          ),
        ).toBeNull();
      }),
      { numRuns: 100 },
    );
  });

  test('discards nothing that a replica of the arc holds, and nothing at all where no replica is left', () => {
    const layout = ring(6, 3);
    const gone = members(1, 2, 3, 4);
    const recovered = recoveredLayout(layout, gone, RECORD);
    for (const self of members(0, 5)) {
      const { discards } = adoption(layout, recovered, self);
      for (const arc of discards) {
        const { old } = replicaSets(layout, arc.to);
        expect(old).not.toContain(self);
        expect(old.some((nodeId) => !gone.has(nodeId))).toBe(true);
      }
    }
  });

  test('discards what a survivor has of an earlier time where it was no replica', () => {
    const layout = ring(6, 3);
    const recovered = recoveredLayout(layout, members(1), RECORD);
    let comes = 0;
    for (const { end, new: next, since } of recovered.arcs) {
      for (const nodeId of next.filter((other) => !replicaSets(layout, end).old.includes(other))) {
        comes++;
        expect(since.get(nodeId)).toBe(RECORD.epoch);
      }
    }
    expect(comes).toBeGreaterThan(0);
  });

  test('that a second recovery starts from keeps what the first one was reading', () => {
    const layout = ring(5, 3);
    const first = recoveredLayout(layout, members(3, 4), RECORD);
    const second = recoveredLayout(first, members(2, 3, 4), {
      ...RECORD,
      fromEpoch: RECORD.epoch,
      epoch: 2 * RECORD.epoch,
    });
    expect(second.recoveries).toHaveLength(2);
    for (const sets of allReplicaSets(second)) {
      for (const nodeId of replicaSets(layout, sets.end).old)
        if (members(0, 1).has(nodeId)) expect(sets.old).toContain(nodeId);
    }
  });
});

describe('the cost of a recovery', () => {
  test("is none, and it isn't needed, while voters and arcs have a majority (property)", () => {
    fc.assert(
      fc.property(cases, ({ layout, gone }) => {
        const isLeft = (nodeId: NodeId): boolean => !gone.has(nodeId);
        const lives =
          isMajority(layout.voters, isLeft) && allReplicaSets(layout).every((sets) => isMajority(sets.old, isLeft));
        const { isNeeded, lostShare, doubtfulShare, startInstead } = assessRecovery(layout, gone);
        expect(isNeeded).toBe(!lives);
        if (lives) expect([lostShare, doubtfulShare, startInstead.length]).toEqual([0, 0, 0]);
        expect(lostShare + doubtfulShare).toBeLessThan(1.000_001);
        const back = new Set([...gone].filter((nodeId) => !startInstead.includes(nodeId)));
        expect(assessRecovery(layout, back).isNeeded).toBe(false);
      }),
      { numRuns: 300 },
    );
  });

  test('is told in words', () => {
    expect(costInWords(ring(3, 3), members(1, 2))).toMatch(
      /^Members to remove permanently: n1:1, n2:1\. Only a minority of replicas survives for 100\.0 % /,
    );
    expect(costInWords(ring(3, 3), members(1, 2))).toMatch(
      / To avoid data loss, start n[12]:1 with its disk instead\.$/,
    );
    const thin = ring(2, 1);
    const other = new Set(thin.members.map(({ nodeId }) => nodeId).filter((nodeId) => !thin.voters.includes(nodeId)));
    expect(costInWords(thin, other)).toMatch(
      new RegExp(
        /^Members to remove permanently: n\d:1\. No replica survives for \d+\.\d+ % of the key space; /.source +
          /those objects are lost\. To avoid/.source,
      ),
    );
    const layout = ring(7, 7);
    const text = costInWords(layout, new Set(layout.voters.slice(0, 3)));
    expect(text).toMatch(
      / No object is lost: every token range has a majority of its replicas\. The voters have no majority, /,
    );
  });
});

describe('a ring', () => {
  const layout = ring(3, 3);

  test('lives without some members while others have a majority of old and of new somewhere', () => {
    const moving: Layout = {
      ...layout,
      phase: 'moving',
      arcs: layout.arcs.map((arc) => ({ ...arc, new: [...members(2)] })),
    };
    expect(servesWithout(layout, members(0, 1, 2), members(2))).toBe(true);
    expect(servesWithout(layout, members(0, 2), members(2))).toBe(false);
    expect(servesWithout(moving, members(0, 1, 2), members(2))).toBe(false);
    expect(servesWithout(moving, members(0, 2), members(0))).toBe(false);
  });

  test('in a move that can be given up needs no majority of new; in the move of a recovery it does', () => {
    const moving: Layout = {
      ...layout,
      epoch: RECORD.epoch,
      phase: 'moving',
      arcs: layout.arcs.map((arc) => ({ ...arc, new: [...members(2)] })),
    };
    const gone = new Set([...members(2)].filter((nodeId) => !isMajority(layout.voters, (voter) => voter === nodeId)));
    expect(assessRecovery(moving, gone).isNeeded).toBe(false);
    expect(assessRecovery({ ...moving, recoveries: [RECORD] }, gone).isNeeded).toBe(true);
    expect(assessRecovery({ ...moving, recoveries: [RECORD] }, new Set()).isNeeded).toBe(false);
  });
});

describe('a layout', () => {
  const base: Layout = { ...ring(3, 3), epoch: 9 };
  const at = (epoch: number, ...recoveries: readonly RecoveryRecord[]): Layout => ({ ...base, epoch, recoveries });
  const one: RecoveryRecord = { ...RECORD, fromEpoch: 9, epoch: 100 };
  const other: RecoveryRecord = { ...RECORD, fromEpoch: 9, epoch: 200, by: 'n2:1' };

  test('follows another by votes, or by a recovery that began at its epoch or later', () => {
    expect(descentOf(at(10), base)).toBe('follows');
    expect(descentOf(base, base)).toBe('older');
    expect(descentOf(at(8), base)).toBe('older');
    expect(descentOf(at(101, one), base)).toBe('recovered');
    expect(descentOf(at(101, one), at(3))).toBe('recovered');
    expect(descentOf(at(3), at(101, one))).toBe('older');
    expect(descentOf(base, at(101, one))).toBe('older');
    expect(descentOf(at(101, one), at(100, one))).toBe('follows');
    expect(descentOf({ ...base, clusterId: nodeIdOf('another') as unknown as Layout['clusterId'] }, base)).toBe(
      'foreign',
    );
  });

  test('is forked from one that went on without the recovery, or was recovered by itself', () => {
    expect(descentOf(at(101, one), at(10))).toBe('forked');
    expect(descentOf(at(10), at(101, one))).toBe('forked');
    expect(descentOf(at(201, other), at(101, one))).toBe('forked');
    expect(descentOf(at(101, one), at(201, other))).toBe('forked');
    for (const change of [{ epoch: 99 }, { fromEpoch: 8 }, { by: 'n2:1' }, { atMs: 6 }]) {
      expect(descentOf(at(201, { ...one, ...change }), at(101, one))).toBe('forked');
    }
  });
});

function written(layout: Layout): Uint8Array {
  const writer = new BinaryWriter();
  writeLayout(writer, layout);
  return writer.finish();
}
