/** Starts a temporary cluster of local processes for one run. */
import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';
import { RealCluster, waitUntil, type RealNode } from '../../test/support/real-cluster.ts';
import { fetchBuildInfo, describeMachine, type Target } from './target.ts';

const STABLE_TIMEOUT_MS = 60_000;
/** Number of nodes that the `scale-out` scenario adds. */
const SCALE_OUT_NODES = 2;

export async function startLocalTarget(size: number): Promise<Target> {
  const cluster = await RealCluster.create();
  try {
    const token = `root:${randomBytes(24).toString('hex')}`;
    const rootKeyFile = path.join(cluster.directory, 'root-key');
    await writeFile(rootKeyFile, token, { mode: 0o600 });
    const start = async (node: RealNode, seed: RealNode | null): Promise<RealNode> => {
      node.authorization = `Bearer ${token}`;
      cluster.start(node, ['--root-key-file', rootKeyFile, ...(seed === null ? [] : ['--join', seed.name])]);
      await cluster.waitUntilReady(node);
      return node;
    };
    const bootstrapNode = await start(await cluster.add(), null);
    for (let i = 1; i < size; i++) await start(await cluster.add(), bootstrapNode);
    await waitUntil(
      async () =>
        (await Promise.all(cluster.nodes.map((node) => node.ring()))).every(
          ({ phase, members }) => phase === 'stable' && members.length === size,
        ),
      STABLE_TIMEOUT_MS,
      'the cluster is stable',
    );
    // Never kill the bootstrap node, because restarted nodes rejoin through it.
    const victim = cluster.nodes.at(-1) ?? bootstrapNode;
    const build = await fetchBuildInfo(bootstrapNode.adminUrl);
    return {
      baseUrls: cluster.nodes.map(({ url }) => url),
      adminUrls: cluster.nodes.map(({ adminUrl }) => adminUrl),
      token,
      environment: {
        target: `local cluster of ${size} processes`,
        replicas: size,
        machine: describeMachine(),
        ...build,
      },
      faults: {
        async kill() {
          victim.kill('SIGKILL');
          await victim.exited;
          return `${victim.name} was killed`;
        },
        async restart() {
          await start(victim, bootstrapNode);
          return `${victim.name} was restarted`;
        },
        async scaleOut() {
          for (let i = 0; i < SCALE_OUT_NODES; i++) await start(await cluster.add(), bootstrapNode);
          return `${SCALE_OUT_NODES} nodes joined`;
        },
      },
      stop: () => cluster.stop(),
    };
  } catch (error) {
    await cluster.stop();
    throw error;
  }
}
