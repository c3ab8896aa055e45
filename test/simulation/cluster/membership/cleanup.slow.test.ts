/**
 * A leaving node holds a record with a higher ballot than any new replica has. The node must still delete its data and
 * exit, and no committed value may be lost.
 */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { KEY_BITS, Scenario, SYNC_MS, NETWORK_LATENCY_MS } from '../../../support/scenario.ts';
import { peek } from '../../../support/peek.ts';

const NODE_NAMES = ['node:1', 'node:2', 'node:3', 'node:4'];
/** Time from the start of a put until its Paxos ACCEPT is halfway to the other replicas. */
const ACCEPT_IN_FLIGHT_MS = 2 * NETWORK_LATENCY_MS + SYNC_MS + NETWORK_LATENCY_MS / 2;

interface Fixture {
  readonly scenario: Scenario;
  /** The only replica that accepts the last put. */
  readonly leavingNode: SimNode;
  readonly others: readonly [SimNode, SimNode];
  readonly name: string;
}

/** Starts a put that only the leaving node accepts, then crashes that node before it can retry. */
async function putOnLeavingNodeOnly({ scenario, leavingNode, others, name }: Fixture): Promise<void> {
  void scenario.put(leavingNode, name, 'accepted by one');
  await scenario.sleep(ACCEPT_IN_FLIGHT_MS);
  for (const other of others) scenario.partition(leavingNode, other);
  await scenario.sleep(50);
  leavingNode.crash();
  leavingNode.start();
  await scenario.waitUntil(() => leavingNode.instance() !== null, 'the leaving node is up');
}

/** Keeps the leaving node down during the rebalance, so that the new replicas cannot stream its record. */
async function leaveWithoutCatchUp({ scenario, leavingNode, others: [other] }: Fixture): Promise<void> {
  const indexEntry = assertDefined(
    peek(scenario.getInstance(leavingNode).store).getSummary(objectKey('the name', KEY_BITS)),
    'the record',
  );
  expect(indexEntry.kind).toBe('object');
  for (const node of scenario.cluster.nodes()) if (node !== leavingNode) scenario.heal(leavingNode, node);
  await scenario.waitUntil(
    () => leavingNode.instance()?.service.view().state === 'serving',
    'the leaving node is serving',
  );
  await scenario.getInstance(leavingNode).service.leave();
  await scenario.waitUntil(() => other.instance()?.layout()?.phase === 'moving', 'the rebalance starts');
  leavingNode.crash();
  await scenario.waitUntil(() => other.instance()?.layout()?.phase === 'stable', 'the rebalance completes');
  leavingNode.start();
}

async function runScenario(steps: (fixture: Fixture) => Promise<void>): Promise<void> {
  const scenario = new Scenario(ALL_RULES);
  const name = 'the name';
  expect(
    await scenario.run(async () => {
      const nodes = await scenario.bootstrap(NODE_NAMES);
      for (const node of nodes) await scenario.put(node, 'something else', 'to warm up');
      const [first, second, last] = scenario
        .findReplicas(name, assertDefined(nodes[0], 'a node'))
        .map((replica) => scenario.getNode(replica));
      await steps({
        scenario,
        name,
        leavingNode: assertDefined(last, 'a replica'),
        others: [assertDefined(first, 'a replica'), assertDefined(second, 'a replica')],
      });
    }),
  ).toEqual([]);
}

describe('a leaving node that is the only replica to have accepted a write', () => {
  test.each([
    ['exits after the last committed value is rewritten at a higher ballot', 'acknowledged'],
    ['exits if no new replica has the key, and the key remains absent', null],
  ])('%s', async (_title, committed) => {
    await runScenario(async (fixture) => {
      const { scenario, name, others, leavingNode } = fixture;
      if (committed !== null) {
        await scenario.put(others[0], name, committed);
        await scenario.sleep(100);
      }
      await putOnLeavingNodeOnly(fixture);
      await leaveWithoutCatchUp(fixture);
      await scenario.waitUntil(() => leavingNode.isGone() && !leavingNode.isUp(), 'the leaving node exits');
      await scenario.waitUntilQuiescent();
      expect(await scenario.get(others[0], name)).toBe(committed);
    });
  });
});
