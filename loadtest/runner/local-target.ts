/** A ring of real processes on this machine, made for one run. */
import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';
import { RealRing, until, type RealNode } from '../../test/support/real-ring.ts';
import { buildOf, machine, type Target } from './target.ts';

const STABLE_MS_MAX = 60_000;
/** Nodes that `scale-out` adds. */
const ADDED = 2;

export async function localTarget(size: number): Promise<Target> {
  const ring = await RealRing.create();
  try {
    // The same kind of credential as the chart generates.
    const secretKey = randomBytes(24).toString('hex');
    const token = `first:${secretKey}`;
    const tokensFile = path.join(ring.directory, 'tokens');
    await writeFile(tokensFile, token, { mode: 0o600 });
    const start = async (node: RealNode, seed: RealNode | null): Promise<RealNode> => {
      node.authorization = `Bearer ${secretKey}`;
      ring.start(node, ['--gateway-tokens-file', tokensFile, ...(seed === null ? [] : ['--join', seed.name])]);
      await ring.untilReady(node);
      return node;
    };
    const founder = await start(await ring.add(), null);
    for (let i = 1; i < size; i++) await start(await ring.add(), founder);
    await until(
      async () =>
        (await Promise.all(ring.nodes.map((node) => node.ring()))).every(
          ({ phase, members }) => phase === 'stable' && members.length === size,
        ),
      STABLE_MS_MAX,
      'the ring is stable',
    );
    // Not the founder: whom the others know must not matter.
    const victim = ring.nodes.at(-1) ?? founder;
    const build = await buildOf(founder.adminUrl);
    return {
      baseUrls: ring.nodes.map(({ url }) => url),
      adminUrls: ring.nodes.map(({ adminUrl }) => adminUrl),
      token,
      environment: {
        target: `a ring of ${size} processes on this machine`,
        replicas: size,
        machine: machine(),
        ...build,
      },
      faults: {
        async kill() {
          victim.kill('SIGKILL');
          await victim.exited;
          return `${victim.name} was killed`;
        },
        async bringBack() {
          await start(victim, founder);
          return `${victim.name} is back`;
        },
        async grow() {
          for (let i = 0; i < ADDED; i++) await start(await ring.add(), founder);
          return `${ADDED} nodes joined`;
        },
      },
      stop: () => ring.stop(),
    };
  } catch (error) {
    await ring.stop();
    throw error;
  }
}
