/**
 * Regression scenarios, found by randomized simulation, in which a crash interrupts a rebalance. The layout phase
 * `moving` means that a rebalance is in progress.
 */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { Scenario } from '../../../support/scenario.ts';
import { MessageFilter } from '../../harness/message-filter.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes } from '../run-scenario.ts';

const NODE_NAMES = ['node:1', 'node:2', 'node:3', 'node:4'];
/** Exceeds the timeout after which a rebalance to an unreachable joining node is aborted. */
const REBALANCE_ABORT_WAIT_MS = 12_000;
/** Makes an aborted node repeat its join request only after the leader could have started the next rebalance. */
const JOIN_DELAY_MS = 500;

function getLayout(node: SimNode): Layout | null {
  return node.instance()?.layout() ?? null;
}

function listMemberNames(node: SimNode): readonly string[] {
  return (getLayout(node)?.members ?? []).map(({ name }) => name).sort();
}

describe('an interrupted rebalance', () => {
  test('a leaving node resumes leaving after a crash, then exits', async () => {
    await runOnNodes(4, async (scenario, nodes) => {
      const leavingNode = assertDefined(nodes[3], 'a node');
      const otherNode = assertDefined(nodes[0], 'a node');
      await scenario.put(otherNode, 'file', 'content');
      await scenario.getInstance(leavingNode).service.leave();
      await scenario.waitUntil(() => getLayout(otherNode)?.phase === 'moving', 'the rebalance starts');
      leavingNode.crash();
      leavingNode.start();
      await scenario.waitUntil(() => leavingNode.isGone() && !leavingNode.isUp(), 'the leaving node exits');
      await scenario.waitUntilQuiescent();
      expect(listMemberNames(otherNode)).toEqual(NODE_NAMES.slice(0, 3));
      expect(await scenario.get(otherNode, 'file')).toBe('content');
    });
  });

  test('a wiped node retries an aborted join and replaces its old identity', async () => {
    await runOnNodes(4, async (scenario, nodes) => {
      const wipedNode = assertDefined(nodes[3], 'a node');
      const otherNode = assertDefined(nodes[0], 'a node');
      const oldNodeId = scenario.getInstance(wipedNode).service.view().nodeId;
      wipedNode.wipe(NODE_NAMES.slice(0, 3));
      wipedNode.start();
      await scenario.waitUntil(() => getLayout(wipedNode)?.phase === 'moving', 'the rebalance starts');
      wipedNode.crash();
      await scenario.sleep(REBALANCE_ABORT_WAIT_MS);
      expect(getLayout(otherNode)?.members.map(({ nodeId }) => nodeId)).toContain(oldNodeId);
      wipedNode.start();
      await scenario.waitUntilQuiescent();
      expect(listMemberNames(otherNode)).toEqual(NODE_NAMES);
      expect(getLayout(otherNode)?.members.map(({ nodeId }) => nodeId)).not.toContain(oldNodeId);
    });
  });

  test('two slow replacements do not abort each other forever', async () => {
    const scenario = new Scenario(ALL_RULES, {}, { replicas: 5 });
    const filter = new MessageFilter(scenario.network);
    scenario.wrapNetwork = (endpoint, name) => filter.wrap(endpoint, name);
    const steps = async (_: Scenario, nodes: readonly SimNode[]): Promise<void> => {
      const [first, second, other] = nodes as [SimNode, SimNode, SimNode];
      const startedAt = new Map<number, number>();
      const getEpochAgeMs = (epoch: number): number => {
        const nowMs = scenario.sim.clock.nowMs();
        if (!startedAt.has(epoch)) startedAt.set(epoch, nowMs);
        return nowMs - (startedAt.get(epoch) ?? 0);
      };
      filter.hold((message) => {
        if (message.kind === 'join') return getEpochAgeMs(getLayout(other)?.epoch ?? 0) < JOIN_DELAY_MS;
        return message.kind === 'page' && getEpochAgeMs(message.epoch) < REBALANCE_ABORT_WAIT_MS;
      });
      for (const node of [first, second]) node.wipe([other.name]);
      first.start();
      await scenario.waitUntil(() => getLayout(first)?.phase === 'moving', 'the first rebalance starts');
      second.start();
      await scenario.waitUntilQuiescent();
      expect(getLayout(other)?.members.map(({ nodeId }) => nodeId)).toEqual(
        nodes.map((node) => node.currentId()).sort((a, b) => String(a).localeCompare(String(b))),
      );
    };
    await runOnNodes(5, steps, scenario);
  });

  test('a joining node cannot leave until it is a member', async () => {
    await runOnNodes(4, async (scenario, nodes) => {
      const joiningNode = scenario.addNode('node:5', NODE_NAMES, 1);
      await scenario.waitUntil(() => getLayout(joiningNode)?.phase === 'moving', 'the rebalance starts');
      expect(await scenario.getInstance(joiningNode).service.leave()).toMatchObject({
        kind: 'failed',
        code: 'DHT_ERR_CONFLICT',
      });
      await scenario.waitUntilQuiescent();
      expect(listMemberNames(assertDefined(nodes[0], 'a node'))).toContain('node:5');
    });
  });

  test('two members that leave in quick succession both exit without data loss', async () => {
    await runOnNodes(4, async (scenario, nodes) => {
      const [a, b, c, d] = nodes.map((node) => assertDefined(node, 'a node'));
      for (let i = 0; i < 8; i++) await scenario.put(assertDefined(a, 'a'), `file ${i}`, `content ${i}`);
      await scenario.getInstance(assertDefined(c, 'c')).service.leave();
      await scenario.sleep(300);
      await scenario.getInstance(assertDefined(d, 'd')).service.leave();
      await scenario.waitUntil(
        () => [c, d].every((node) => node?.isGone() === true && !node.isUp()),
        'both leaving nodes exit',
      );
      await scenario.waitUntilQuiescent();
      for (let i = 0; i < 8; i++) expect(await scenario.get(assertDefined(b, 'b'), `file ${i}`)).toBe(`content ${i}`);
    });
  });
});
