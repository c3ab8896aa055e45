/** A node whose index build outlasts --out-after stays a member. */
import assert from 'node:assert/strict';
import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { readIdentity, writeIdentity, type Identity } from '../../../../src/storage/directory/identity-file.ts';
import { Scenario } from '../../../support/scenario.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes } from '../run-scenario.ts';

const DIRECTORY = '/data/node_4';
const OUT_AFTER_MS = 4_000;
const BUILD_MS = 20_000;

interface Build {
  /** Whether the disk counts as stalled during the build. */
  readonly isStalled?: boolean;
  readonly identity?: Partial<Identity>;
}

/** Restarts the last of four nodes with a corrupt index, and calls `check` shortly before the build ends. */
async function runSlowBuild(
  { isStalled = false, identity }: Build,
  check: (scenario: Scenario, peer: SimNode, node: SimNode) => Promise<void> | void,
): Promise<void> {
  const diskMonitor = { ...NODE_TUNING.diskMonitor, ...(!isStalled && { stallMs: 2 * BUILD_MS }) };
  const steps = async (scenario: Scenario, [peer, , , node]: readonly SimNode[]): Promise<void> => {
    assert(peer !== undefined && node !== undefined);
    // The identity file names the members only a moment after the layout.
    await scenario.sleep(100);
    node.kill();
    const disk = node.disk.boot();
    const outcome = await readIdentity(disk, DIRECTORY);
    assert(outcome.kind === 'identity');
    await writeIdentity(disk, DIRECTORY, { ...outcome.identity, ...identity });
    await disk.makeDirectory(`${DIRECTORY}/log/index`);
    for (const name of ['manifest.a', 'manifest.b']) {
      const manifest = await disk.open(`${DIRECTORY}/log/index/${name}`, 'create');
      await manifest.writeDurably(0, [Buffer.from('corrupt')]);
    }
    await disk.syncDirectory(`${DIRECTORY}/log/index`);
    const finished = scenario.sleep(BUILD_MS);
    scenario.wrapDisk = (slow) => {
      const open = slow.open.bind(slow);
      return Object.assign(slow, {
        open: (path: string, mode: 'create' | 'read' | 'update') =>
          mode === 'create' && path.includes('/index/') ? finished.then(() => open(path, mode)) : open(path, mode),
      });
    };
    node.start();
    await scenario.sleep(BUILD_MS - 1_000);
    expect(node.instance()).toBeNull();
    await check(scenario, peer, node);
  };
  await runOnNodes(4, steps, new Scenario(ALL_RULES, { diskMonitor }, {}, OUT_AFTER_MS));
}

const findMember = (scenario: Scenario, peer: SimNode) =>
  scenario
    .getInstance(peer)
    .service.ring()
    .members.find(({ name }) => name === 'node:4');

test('a node that builds its index is down, but returns without a layout change', async () => {
  await runSlowBuild({}, async (scenario, peer, node) => {
    const member = findMember(scenario, peer);
    expect(member).toMatchObject({ state: 'member', liveness: 'down' });
    const { epoch } = scenario.getInstance(peer).status();
    await scenario.waitUntil(() => node.instance() !== null, 'the node has started');
    await scenario.waitUntilHealthy(peer);
    expect(scenario.getInstance(node).status()).toMatchObject({ nodeId: member?.nodeId, epoch });
  });
});

test.each<[string, Build]>([
  ['its disk hangs', { isStalled: true }],
  ['its directory has moved', { identity: { members: ['node:1', 'node:2', 'node:3', 'node:5'] } }],
  ['its directory is older than its last boot', { identity: { bootCount: 0 } }],
])('it is removed if %s', async (_, build) => {
  await runSlowBuild(build, (scenario, peer) => expect(findMember(scenario, peer)).toBeUndefined());
});
