/** Permanent node loss: real processes are killed and their data directories deleted. */
import { execFile } from 'node:child_process';
import { rm } from 'node:fs/promises';
import path from 'node:path';
import { afterEach, describe, expect, test } from '@jest/globals';
import { IS_LONG_RUN } from '../../support/long-run.ts';
import { RealCluster, waitUntil, type RealNode } from '../../support/real-cluster.ts';
import { MAIN } from '../../support/main-module.ts';

const TEST_TIMEOUT_MS = 120_000;
const KEYS = Array.from({ length: 30 }, (_, i) => `file ${i}`);

let cluster: RealCluster;
afterEach(() => cluster.stop(), 30_000);

async function startCluster(count: number, flags: readonly string[] = []): Promise<RealNode[]> {
  cluster = await RealCluster.create({ flags: ['--tokens', '4', '--candidates', '2', ...flags] });
  const nodes: RealNode[] = [];
  for (let i = 0; i < count; i++) nodes.push(await cluster.startNew(nodes.slice(0, 1)));
  await waitUntil(async () => (await (nodes[0] as RealNode).ring()).phase === 'stable', 20_000, 'the ring is stable');
  return nodes;
}

async function putObjects(node: RealNode): Promise<void> {
  for (const name of KEYS)
    expect((await fetch(node.objectUrl(name), { method: 'PUT', body: `body of ${name}` })).ok).toBe(true);
}

async function expectAllObjects(node: RealNode): Promise<void> {
  for (const name of KEYS) expect(await (await fetch(node.objectUrl(name))).text()).toBe(`body of ${name}`);
}

async function destroyNode(node: RealNode): Promise<void> {
  node.kill('SIGKILL');
  await node.exited;
  await rm(path.join(cluster.directory, 'data', `localhost_${node.port}`), { recursive: true });
}

function runCli(
  node: RealNode,
  ...args: readonly string[]
): Promise<{ readonly exitCode: number; readonly text: string }> {
  return new Promise((resolve) => {
    execFile(process.execPath, [MAIN, ...args, '--admin-url', node.adminUrl], (error, stdout, stderr) => {
      resolve({ exitCode: typeof error?.code === 'number' ? error.code : 0, text: `${stdout}${stderr}` });
    });
  });
}

async function isDown(observer: RealNode, node: RealNode): Promise<boolean> {
  return (await observer.ring()).members.some((member) => member.name === node.name && member.liveness === 'down');
}

describe('permanent node loss', () => {
  test.each(IS_LONG_RUN ? [2, 3] : [3])(
    'the sole survivor of %i nodes recovers with every object and accepts new nodes',
    async (count) => {
      const nodes = await startCluster(count);
      const survivor = nodes.at(-1) as RealNode;
      const lostNodes = nodes.slice(0, -1);
      await putObjects(nodes[0] as RealNode);
      const rejection = await runCli(survivor, 'recover', '--accept-data-loss');
      expect(rejection.exitCode).toBe(3);
      expect(rejection.text).toContain('nothing to recover');
      for (const node of lostNodes) await destroyNode(node);
      await waitUntil(
        async () => (await Promise.all(lostNodes.map((node) => isDown(survivor, node)))).every(Boolean),
        30_000,
        'the lost nodes are marked down',
      );

      const dryRun = await runCli(survivor, 'recover');
      expect(dryRun.exitCode).toBe(3);
      expect(dryRun.text).toContain(
        `Members to remove permanently: ${lostNodes
          .map((node) => node.name)
          .sort()
          .join(', ')}.`,
      );
      expect((await fetch(survivor.objectUrl(KEYS[0] as string))).status).toBe(503);
      const recovery = await runCli(survivor, 'recover', '--accept-data-loss');
      expect(recovery).toMatchObject({ exitCode: 0 });
      expect(recovery.text).toMatch(/Checked 30 versions .*: 0 damaged, 0 unavailable/);
      await waitUntil(async () => (await survivor.ring()).members.length === 1, 20_000, 'the cluster has one member');
      await expectAllObjects(survivor);
      expect((await runCli(survivor, 'status')).text).toContain('recovered with possible data loss');

      const newNode = await cluster.startNew([survivor]);
      await waitUntil(
        async () => (await survivor.ring()).members.length === 2 && (await survivor.ring()).phase === 'stable',
        20_000,
        'the cluster has two members',
      );
      await expectAllObjects(newNode);
    },
    TEST_TIMEOUT_MS,
  );

  if (IS_LONG_RUN)
    test(
      'when one of four nodes is lost, the cluster warns, removes the node and re-replicates its data',
      async () => {
        const nodes = await startCluster(4, ['--out-after', '4']);
        const [first, lostNode] = [nodes[0] as RealNode, nodes[3] as RealNode];
        await putObjects(first);
        await destroyNode(lostNode);
        await waitUntil(
          // `trouble` is the API's field name for the description of a down member.
          async () =>
            (await first.ring()).members.some((member) => member.trouble?.includes('will be removed in') === true),
          30_000,
          'the pending removal is reported',
        );
        await waitUntil(
          async () => (await first.ring()).members.length === 3 && (await first.ring()).phase === 'stable',
          40_000,
          'the lost node is removed',
        );
        await waitUntil(async () => (await first.ring()).isSafe, 20_000, 'the cluster is healthy');
        const metrics = await (await fetch(`${first.adminUrl}/metrics`)).text();
        expect(metrics).toMatch(/dht_ring_changes_total\{change="remove"\} 1/);
        for (const node of nodes.slice(0, 3)) await expectAllObjects(node);
      },
      TEST_TIMEOUT_MS,
    );
});
