/** Tests that unreferenced bodies are deleted on evidence from every member, and only then. */
import { describe, expect, test } from '@jest/globals';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import { KEEP, type RegisterChange, type StagedBody } from '../../../../src/common/domain/registers/register-update.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import { KEY_BITS, Scenario } from '../../../support/scenario.ts';
import { buildLiveRecord } from '../../../unit/storage/store-fixture.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes, runOnThreeNodes } from '../run-scenario.ts';
import { peek } from '../../../support/peek.ts';

const NAME = 'file';
const BYTES = Buffer.alloc(300_000, 'x');
/** The documented bound for a body whose write lost its race. */
const SWEEP_MS = 30_000;
const WRITE: RegisterChange = {
  kind: 'write',
  body: 'staged',
  value: '',
  contentType: 'text/plain',
  meta: [],
  hasWork: false,
  isHidden: false,
};

const countFiles = (nodes: readonly SimNode[]): number[] =>
  nodes.map(({ disk }) => disk.files().filter(([path]) => /\/(bodies|staging)\//.test(path)).length);

async function stage(scenario: Scenario, node: SimNode): Promise<StagedBody> {
  const outcome = await scenario.getInstance(node).service.objects.stage(NAME, Buffer.from(BYTES));
  if (outcome.kind !== 'staged') throw new Error(outcome.detail);
  await scenario.sleep(100);
  return outcome.body;
}

/** Leaves a staged body on every replica that no coordinator knows of. */
async function leakBody(scenario: Scenario, node: SimNode): Promise<StagedBody> {
  const body = await stage(scenario, node);
  await scenario.restartAll([node]);
  return body;
}

/** Makes the node load its staged bodies from a checkpoint, which does not name their registers. */
async function restartFromCheckpoint(scenario: Scenario, node: SimNode): Promise<void> {
  (scenario.getInstance(node).store as LocalStore).maintenance.requestCheckpoint();
  await scenario.sleep(500);
  await scenario.restartAll([node]);
}

describe('the body sweeper', () => {
  test('deletes the body of a write that lost its race, while the key stays hot', async () => {
    await runOnThreeNodes(async (scenario, nodes) => {
      const body = await stage(scenario, nodes[0]);
      const request = { name: NAME, opId: null, isIdempotent: true, body, change: () => KEEP };
      expect((await scenario.getInstance(nodes[0]).service.objects.update(request)).kind).toBe('kept');
      for (let ms = 0; ms < 0.6 * SWEEP_MS; ms += 1000)
        await Promise.all([scenario.sleep(1000), scenario.put(nodes[1], NAME, 'small')]);
      expect(countFiles(nodes)).toEqual([0, 0, 0]);
    });
  });

  test('keeps a body for as long as its coordinator may commit it', async () => {
    await runOnThreeNodes(async (scenario, nodes) => {
      const body = await stage(scenario, nodes[0]);
      const { objects } = scenario.getInstance(nodes[0]).service;
      await scenario.sleep(SWEEP_MS);
      expect((await objects.update({ name: NAME, opId: null, body, change: () => KEEP })).kind).toBe('kept');
      await scenario.sleep(SWEEP_MS);
      expect(countFiles(nodes)).toEqual([1, 1, 1]);
      expect((await objects.update({ name: NAME, opId: null, body, change: () => WRITE })).kind).toBe('written');
    });
  });

  test('deletes nothing while the coordinator is unreachable', async () => {
    await runOnThreeNodes(async (scenario, [a, b, c]) => {
      await stage(scenario, a);
      for (const other of [b, c]) scenario.partition(a, other);
      await scenario.sleep(SWEEP_MS);
      expect(countFiles([a, b, c])).toEqual([1, 1, 1]);
    });
  });

  test.each([1, 3])('deletes what a crashed coordinator left, also from a checkpoint (%d nodes)', async (count) => {
    await runOnNodes(count, async (scenario, nodes) => {
      expect(await scenario.put(scenario.getNode('node:1'), 'other', BYTES.toString())).toBe('stored');
      await leakBody(scenario, scenario.getNode('node:1'));
      await restartFromCheckpoint(scenario, scenario.getNode(`node:${count}`));
      await scenario.sleep(SWEEP_MS);
      expect(countFiles(nodes)).toEqual(nodes.map(() => 1));
      for (const node of nodes) await scenario.checkBodies(node);
    });
  });

  test('reports unreferenced bytes until it deletes them, and never deletes what was set aside', async () => {
    await runOnNodes(1, async (scenario) => {
      const node = scenario.getNode('node:1');
      await stage(scenario, node);
      node.kill();
      const disk = node.disk.boot();
      for (const path of ['salvaged/bodies', 'staging']) {
        await disk.makeDirectory(`/data/node_1/${path}`);
        const file = await disk.open(`/data/node_1/${path}/${'a'.repeat(32)}`, 'create');
        await file.write(0, [Buffer.alloc(100)]).finally(() => file.close());
      }
      node.disk.kill();
      node.start();
      await scenario.waitUntilQuiescent();
      const { service } = scenario.getInstance(node);
      const space = { unreferencedBytes: BYTES.length + 100, setAsideBytes: 100, missingNodes: [] };
      expect(await service.fetchUnusedSpace()).toEqual(space);
      await scenario.sleep(SWEEP_MS);
      expect(await service.fetchUnusedSpace()).toEqual({ ...space, unreferencedBytes: 0 });
    });
  });

  test('deletes the partial files of an upload whose coordinator crashed', async () => {
    await runOnThreeNodes(async (scenario, nodes) => {
      const chunks = [Buffer.alloc(600_000)];
      const next = (): Promise<Buffer> =>
        chunks.length > 0 ? Promise.resolve(chunks.pop() as Buffer) : new Promise(() => {});
      void scenario.getInstance(nodes[0]).service.objects.stage(NAME, { next });
      await scenario.sleep(1000);
      expect(countFiles(nodes)).not.toContain(0);
      await scenario.restartAll(nodes);
      await scenario.sleep(SWEEP_MS);
      expect(countFiles(nodes)).toEqual([0, 0, 0]);
    });
  });

  test.each([false, true])('keeps a body that only a peer references (from a checkpoint: %s)', async (isKeyless) => {
    const noRepair = { intervalMs: 1e9, retryMs: 500, retryMaxMs: 500 };
    await runOnThreeNodes(
      async (scenario, [a, b, c]) => {
        const { descriptor } = await leakBody(scenario, a);
        if (isKeyless) await restartFromCheckpoint(scenario, c);
        await scenario.sleep(1000);
        const { store, layout, status } = scenario.getInstance(b);
        const version = { epoch: layout()?.epoch ?? 0, hlc: 1, nodeId: status().nodeId as NodeId };
        const record = { ...buildLiveRecord(version, descriptor.bodyId, descriptor.size), body: descriptor };
        await store.registers.accept(objectKey(NAME, KEY_BITS), NAME, version, record);
        await scenario.sleep(SWEEP_MS);
        expect(peek(scenario.getInstance(c).store).getSummary(objectKey(NAME, KEY_BITS))).toBeNull();
        expect(countFiles([a, b, c])).toEqual([1, 1, 1]);
      },
      new Scenario(ALL_RULES, { antiEntropy: noRepair }),
    );
  });
});
