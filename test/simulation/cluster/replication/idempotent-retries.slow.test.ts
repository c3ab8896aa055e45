/**
 * Tests the Idempotency-Key guarantees. Replicas keep a bounded history of each object's recent writes. While a write
 * is in that history, a retry returns the original result. After the write is evicted, a retry returns "unknown" if the
 * idempotency key contains a timestamp. Without a timestamp, the retry is applied as a new write.
 */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { OpId } from '../../../../src/common/domain/ids.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { NODE_TUNING, type NodeTuning } from '../../../../src/node/lifecycle/node-tuning.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { Scenario } from '../../../support/scenario.ts';
import { buildPut } from '../../../support/builders.ts';
import { runOnNodes } from '../run-scenario.ts';
import type { DeleteOutcome, PutOutcome, WriteCondition } from '../../../support/conditional-writes.ts';

const NODE_NAMES = ['node:1', 'node:2', 'node:3'];
const RETRIED_OP_ID = 'a'.repeat(32) as OpId;
/** Number of recent writes persisted with each object. Replicas keep a longer history in memory until they restart. */
const RECORD_HISTORY_LENGTH = 8;
const UNCONDITIONAL: WriteCondition = { kind: 'none' };
const IF_ABSENT: WriteCondition = { kind: 'absent' };

/** Issues operations on a single object key. */
class Clients {
  readonly scenario: Scenario;
  readonly nodes: readonly SimNode[];
  #otherWriteCount = 0;

  constructor(scenario: Scenario, nodes: readonly SimNode[]) {
    this.scenario = scenario;
    this.nodes = nodes;
  }

  node(index: number): SimNode {
    return assertDefined(this.nodes[index % this.nodes.length], 'a node');
  }

  put(
    coordinator: SimNode,
    opId: OpId,
    text: string,
    condition = UNCONDITIONAL,
    firstSentMs: number | null = null,
  ): Promise<PutOutcome> {
    const { objects } = this.scenario.getInstance(coordinator);
    return objects.put(buildPut('file', text, { contentType: 'text/plain', condition, opId, firstSentMs }));
  }

  remove(coordinator: SimNode, opId: OpId): Promise<DeleteOutcome> {
    return this.scenario.getInstance(coordinator).objects.delete({ name: 'file', condition: UNCONDITIONAL, opId });
  }

  /** Performs `count` unrelated writes, rotating the coordinator. */
  async writeOthers(count: number): Promise<void> {
    for (let i = 0; i < count; i++) {
      const number = this.#otherWriteCount++;
      expect(
        await this.put(
          this.node(number),
          number.toString(16).padStart(8, '0').padEnd(32, '0') as OpId,
          `other ${number}`,
        ),
      ).toMatchObject({ kind: 'stored' });
    }
  }

  async readText(): Promise<string | null> {
    const outcome = await this.scenario.getInstance(this.node(0)).service.objects.get({ name: 'file', wantBody: true });
    if (outcome.kind === 'found') return String(outcome.body);
    expect(outcome.kind).toBe('absent');
    return null;
  }
}

async function runScenario(
  steps: (clients: Clients) => Promise<void>,
  tuning: Partial<NodeTuning> = {},
): Promise<void> {
  await runOnNodes(3, (scenario, nodes) => steps(new Clients(scenario, nodes)), new Scenario(ALL_RULES, tuning));
}

function getVersion(outcome: PutOutcome): string {
  if (outcome.kind !== 'stored') throw new Error(outcome.kind);
  return outcome.receipt.version;
}

describe('a write retried with the same idempotency key', () => {
  test('returns the original result through any node after seven other writes', async () => {
    await runScenario(async (clients) => {
      const first = await clients.put(clients.node(0), RETRIED_OP_ID, 'original', IF_ABSENT);
      await clients.writeOthers(RECORD_HISTORY_LENGTH - 1);
      for (const node of clients.nodes) {
        const retry = await clients.put(node, RETRIED_OP_ID, 'original', IF_ABSENT);
        expect(retry).toMatchObject({ kind: 'stored', isCreated: true });
        expect(getVersion(retry)).toBe(getVersion(first));
      }
      expect(await clients.readText()).toBe('other 6');
    });
  });

  test('returns the original result after 100 other writes, even through a restarted node', async () => {
    await runScenario(async (clients) => {
      const { scenario, nodes } = clients;
      const first = await clients.put(clients.node(0), RETRIED_OP_ID, 'original', IF_ABSENT);
      await clients.writeOthers(100);
      clients.node(2).crash();
      clients.node(2).start();
      await scenario.waitUntilQuiescent();
      for (const node of nodes)
        expect(getVersion(await clients.put(node, RETRIED_OP_ID, 'original', IF_ABSENT))).toBe(getVersion(first));
      expect(await clients.readText()).toBe('other 99');
    });
  });

  test('returns unknown once every replica has evicted the original write from its history', async () => {
    await runScenario(async (clients) => {
      const { scenario, nodes } = clients;
      const sentAt = scenario.sim.clock.wallNow();
      await clients.put(clients.node(0), RETRIED_OP_ID, 'original', UNCONDITIONAL, sentAt);
      await clients.writeOthers(RECORD_HISTORY_LENGTH + 1);
      await scenario.restartAll(nodes);
      expect(await clients.put(clients.node(1), RETRIED_OP_ID, 'original', UNCONDITIONAL, sentAt)).toMatchObject({
        kind: 'unknown',
      });
      expect(await clients.readText()).toBe('other 8');
      expect(
        await clients.put(clients.node(1), 'b'.repeat(32) as OpId, 'new', UNCONDITIONAL, scenario.sim.clock.wallNow()),
      ).toMatchObject({ kind: 'stored' });
    });
  });

  test('is applied again if the idempotency key has no timestamp and the original write was evicted', async () => {
    await runScenario(async (clients) => {
      const { scenario, nodes } = clients;
      const first = await clients.put(clients.node(0), RETRIED_OP_ID, 'original');
      await clients.writeOthers(RECORD_HISTORY_LENGTH);
      await scenario.restartAll(nodes);
      expect(getVersion(await clients.put(clients.node(1), RETRIED_OP_ID, 'original'))).not.toBe(getVersion(first));
      expect(await clients.readText()).toBe('original');
    });
  });

  test('is rejected if the request differs', async () => {
    await runScenario(async (clients) => {
      await clients.put(clients.node(0), RETRIED_OP_ID, 'original');
      const rejection = { kind: 'not-applied', code: 'DHT_ERR_KEY_REUSED' };
      expect(await clients.put(clients.node(1), RETRIED_OP_ID, 'other')).toMatchObject(rejection);
      expect(await clients.put(clients.node(1), RETRIED_OP_ID, 'original', IF_ABSENT)).toMatchObject(rejection);
      expect(await clients.remove(clients.node(2), RETRIED_OP_ID)).toMatchObject(rejection);
      expect(await clients.readText()).toBe('original');
    });
  });

  test('does not delete an object that was written after the original delete', async () => {
    await runScenario(async (clients) => {
      await clients.writeOthers(1);
      expect(await clients.remove(clients.node(0), RETRIED_OP_ID)).toEqual({ kind: 'deleted', wasPresent: true });
      await clients.writeOthers(RECORD_HISTORY_LENGTH - 1);
      expect(await clients.remove(clients.node(1), RETRIED_OP_ID)).toEqual({ kind: 'deleted', wasPresent: true });
      expect(await clients.readText()).toBe('other 7');
    });
  });

  test('does not resurrect a deleted object while the tombstone exists', async () => {
    await runScenario(async (clients) => {
      const first = await clients.put(clients.node(0), RETRIED_OP_ID, 'original');
      await clients.remove(clients.node(1), 'b'.repeat(32) as OpId);
      expect(getVersion(await clients.put(clients.node(2), RETRIED_OP_ID, 'original'))).toBe(getVersion(first));
      expect(await clients.readText()).toBe(null);
    });
  });

  test('returns unknown once the tombstone has been purged', async () => {
    const tombstoneGc = {
      ...NODE_TUNING.tombstoneGc,
      ageMs: 2_000,
      minSinceAcceptMs: 500,
      staggerMs: 1_000,
      passDurationMs: 300,
      stepMs: 5,
    };
    await runScenario(
      async (clients) => {
        const { scenario, nodes } = clients;
        const sentAt = scenario.sim.clock.wallNow();
        await clients.put(clients.node(0), RETRIED_OP_ID, 'original', IF_ABSENT, sentAt);
        await clients.remove(clients.node(1), 'b'.repeat(32) as OpId);
        await scenario.waitUntil(
          () => nodes.every((node) => scenario.getInstance(node).store.totals().tombstones === 0),
          'the tombstone is purged',
        );
        expect(await clients.put(clients.node(2), RETRIED_OP_ID, 'original', IF_ABSENT, sentAt)).toMatchObject({
          kind: 'unknown',
        });
        expect(await clients.readText()).toBe(null);
      },
      { tombstoneGc },
    );
  });

  test('is deduplicated after all of the original replicas have been replaced', async () => {
    await runScenario(async (clients) => {
      const { scenario, nodes } = clients;
      const first = await clients.put(clients.node(0), RETRIED_OP_ID, 'original', IF_ABSENT);
      await clients.writeOthers(2);
      const newNodes = ['node:4', 'node:5', 'node:6'].map((name) => scenario.addNode(name, NODE_NAMES, 3));
      await scenario.waitUntil(
        () => newNodes.every((node) => (node.instance()?.layout()?.members.length ?? 0) === 6),
        'the new nodes have joined',
      );
      await scenario.waitUntilQuiescent();
      for (const node of nodes) {
        await scenario.getInstance(node).service.leave();
        await scenario.waitUntil(() => node.isGone() && !node.isUp(), 'the node has left');
        await scenario.waitUntilQuiescent();
      }
      const newClients = new Clients(scenario, newNodes);
      for (const node of newNodes)
        expect(getVersion(await newClients.put(node, RETRIED_OP_ID, 'original', IF_ABSENT))).toBe(getVersion(first));
      expect(await newClients.readText()).toBe('other 1');
    });
  });
});
