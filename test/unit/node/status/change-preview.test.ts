/** What operators are told before a node comes or goes. */
import { describe, expect, test } from '@jest/globals';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../src/common/domain/layout.ts';
import { foundingLayout } from '../../../../src/cluster/layout/founding-layout.ts';
import { shares } from '../../../../src/cluster/ring/shares.ts';
import { COPY_BYTES_PER_SECOND, plannedChange, previewChange } from '../../../../src/node/status/change-preview.ts';
import type { ChangePreview, MemberCapacity } from '../../../../src/node/status/node-service.ts';
import { joinerOf, nodeIdOf, randomIdOf } from '../../cluster/ring/ring-fixture.ts';

const GIB = 2 ** 30;
/** Of all files, once. */
const STORED = 100 * GIB;

function ringOf(memberCount: number): Layout {
  return foundingLayout({
    clusterId: nodeIdOf('cluster') as unknown as Layout['clusterId'],
    keyBits: 32,
    replicas: 3,
    tokensPerNode: 16,
    candidatesPerToken: 8,
    members: Array.from({ length: memberCount }, (_, i) => joinerOf(`n${i}:1`)),
  });
}

interface Situation {
  readonly down?: readonly string[];
  readonly volume?: Partial<MemberCapacity>;
}

/** Each member holds what its share of the ring says. */
function preview(
  layout: Layout,
  kind: 'add' | 'remove',
  name: string,
  { down = [], volume = {} }: Situation = {},
): ChangePreview {
  const isUp = (nodeId: NodeId): boolean => !down.map((one) => randomIdOf(one)).includes(nodeId);
  const capacity = new Map(
    [...shares(layout)]
      .filter(([nodeId]) => isUp(nodeId))
      .map(([nodeId, { heldShare }]): [NodeId, MemberCapacity] => [
        nodeId,
        {
          totalBytes: 1000 * GIB,
          freeBytes: 900 * GIB,
          bodyBytes: heldShare * STORED,
          arcsLeft: 0,
          bytesLeft: 0,
          copyBytesPerSecond: 0,
          ...volume,
        },
      ]),
  );
  return previewChange(plannedChange({ kind, name }, layout), { layout, isUp, capacity });
}

describe('adding a node', () => {
  test('gives it its share of all copies, and nothing to others', () => {
    const { refusal, receivers, bytes, seconds, isPaceMeasured, risks } = preview(ringOf(5), 'add', 'new:1');
    expect(refusal).toBeNull();
    expect(receivers).toMatchObject([{ name: 'new:1' }]);
    // Three copies on six nodes.
    expect(bytes / (STORED / 2)).toBeGreaterThan(0.85);
    expect(bytes / (STORED / 2)).toBeLessThan(1.15);
    expect(seconds).toBeCloseTo(bytes / COPY_BYTES_PER_SECOND);
    expect(isPaceMeasured).toBe(false);
    expect(risks).toEqual([
      'Until it is done each file keeps 3 copies.',
      'If one more node fails meanwhile, all files stay within reach.',
    ]);
  });

  test('goes by the pace that a member has measured', () => {
    const volume = { copyBytesPerSecond: GIB };
    const { bytes, seconds, isPaceMeasured } = preview(ringOf(5), 'add', 'new:1', { volume });
    expect([isPaceMeasured, seconds]).toEqual([true, bytes / GIB]);
  });

  test('says that files may be out of reach when a second node fails', () => {
    const { risks } = preview(ringOf(3), 'add', 'new:1', { down: ['n0:1'] });
    expect(risks[0]).toBe('Until it is done each file keeps 2 copies at least, fewer than it should have.');
    expect(risks[1]).toMatch(/^If one more node fails meanwhile, up to \d+ % of the files are out of reach/);
  });

  test('is refused under the name of a member, and while data moves', () => {
    const layout = ringOf(4);
    expect(preview(layout, 'add', 'n1:1').refusal).toBe('n1:1 is a member already.');
    expect(preview({ ...layout, phase: 'moving' }, 'add', 'new:1').refusal).toContain('Data is moving');
    expect(() => plannedChange({ kind: 'add', name: 'nowhere' }, layout)).toThrow('no host:port');
  });
});

describe('removing a node', () => {
  test('moves what it holds to the others', () => {
    const layout = ringOf(5);
    const held = shares(layout).get(randomIdOf('n1:1'))?.heldShare ?? 0;
    const { refusal, bytes, receivers, arcs } = preview(layout, 'remove', 'n1:1');
    expect(refusal).toBeNull();
    expect(bytes).toBeCloseTo(held * STORED, -3);
    expect(receivers.map(({ name }) => name).sort()).toEqual(['n0:1', 'n2:1', 'n3:1', 'n4:1']);
    expect(arcs).toBeGreaterThan(0);
  });

  test('of four says that the next failure can not be made good', () => {
    const { risks } = preview(ringOf(4), 'remove', 'n1:1');
    expect(risks.at(-1)).toBe('Afterwards 3 nodes hold 3 copies: when one fails, no other can take over its copies.');
  });

  test('that is down says how many copies there are without it', () => {
    const { refusal, risks } = preview(ringOf(5), 'remove', 'n1:1', { down: ['n1:1'] });
    expect([refusal, risks[0]]).toEqual([
      null,
      'Until it is done each file keeps 2 copies at least, fewer than it should have.',
    ]);
  });

  test.each<[string, number, Situation, string]>([
    ['leaves too few for all copies', 3, {}, 'Only 2 nodes would remain for 3 copies of each file. Add a node first.'],
    ['fills the others', 4, { volume: { freeBytes: 100 * GIB } }, 'would be full'],
    ['meets another that is down', 5, { down: ['n2:1'] }, 'n2:1 is down: bring back or remove what is down first.'],
    ['meets a majority that is down', 4, { down: ['n1:1', 'n2:1', 'n3:1'] }, 'Too many replicas'],
  ])('is refused where it %s', (_title, memberCount, situation, refusal) => {
    const found = preview(ringOf(memberCount), 'remove', 'n1:1', situation);
    expect(found.refusal).toContain(refusal);
    expect(found.receivers).toEqual([]);
  });

  test('needs a member', () => {
    expect(() => plannedChange({ kind: 'remove', name: 'n9:1' }, ringOf(4))).toThrow('no member "n9:1"');
  });
});

test('a large ring is judged before its node seems to be dead', () => {
  const layout = ringOf(200);
  const begun = performance.now();
  expect(preview(layout, 'remove', 'n7:1').refusal).toBeNull();
  expect(performance.now() - begun).toBeLessThan(1500);
});
