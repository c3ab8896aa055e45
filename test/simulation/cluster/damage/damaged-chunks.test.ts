/** Export and repair use the intact chunks of every copy. Source: protocol#salvage, protocol#corruption. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import { renewIdentity } from '../../../../src/storage/directory/identity-renewal.ts';
import type { Scenario } from '../../../support/scenario.ts';
import { forgeShard } from '../../../support/shard-damage.ts';
import { exportCopy } from '../../harness/offline-copy.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnThreeNodes } from '../run-scenario.ts';

const DATA = 'x'.repeat(BODY_LIMITS.chunkBytes + 100);

const findFile = ({ disk }: SimNode): readonly [path: string, bytes: number] =>
  assertDefined(
    disk.files().find(([path]) => path.includes('/bodies/')),
    'a body file',
  );

/** Stores an object and stops the nodes. Its first chunk is then intact only on the last node. */
async function storeAndDamage(scenario: Scenario, nodes: readonly [SimNode, SimNode, SimNode]): Promise<void> {
  await scenario.put(nodes[0], 'a', DATA);
  await scenario.sleep(500);
  for (const node of nodes) node.crash();
  for (const node of nodes.slice(0, 2)) node.disk.flipBit(findFile(node)[0], 5, 0);
}

async function isExported({ sim }: Scenario, nodes: readonly SimNode[]): Promise<boolean> {
  return String((await exportCopy(sim, nodes, '')).bodies.get('a')) === DATA;
}

test('prefers a truncated file to a chunk that fails the checksum in a damaged trailer', () =>
  runOnThreeNodes(async (scenario, nodes) => {
    await storeAndDamage(scenario, nodes);
    const [path, bytes] = findFile(nodes[0]);
    nodes[0].disk.flipBit(path, bytes - 1, 0);
    nodes[2].disk.truncateFile(findFile(nodes[2])[0], BODY_LIMITS.chunkBytes);
    expect(await isExported(scenario, nodes)).toBe(true);
  }));

test('exports beside copies whose bytes are wrong although their checksums match', () =>
  runOnThreeNodes(async (scenario, nodes) => {
    await scenario.put(nodes[0], 'a', DATA);
    await scenario.sleep(500);
    for (const node of nodes) node.crash();
    // A second call restores the bytes.
    const forge = (forged: readonly SimNode[], offset: number): void => {
      for (const node of forged) forgeShard(node, { path: findFile(node)[0] }, offset);
    };
    for (const node of nodes)
      for (const forged of [[node], nodes.filter((other) => other !== node)]) {
        forge(forged, 5);
        expect(await isExported(scenario, nodes)).toBe(true);
        forge(forged, 5);
      }

    forge(nodes.slice(0, 2), 5);
    forge(nodes.slice(2), BODY_LIMITS.chunkBytes + 5);
    expect(await isExported(scenario, nodes)).toBe(true);

    forge(nodes.slice(2), 5);
    expect((await exportCopy(scenario.sim, nodes, '')).reasons.get('a')).toBe('its data does not match its digest');
  }));

test('reads the body files of a node that has a new identity and has not rejoined', () =>
  runOnThreeNodes(async (scenario, nodes) => {
    await storeAndDamage(scenario, nodes);
    const [path] = findFile(nodes[2]);
    const deps = { disk: nodes[2].disk.boot(), random: scenario.sim.random };
    await renewIdentity(deps, path.slice(0, path.indexOf('/bodies/')), []);
    expect(await isExported(scenario, nodes)).toBe(true);
  }));

describe("a truncated file's chunks are verified by the checksums of another replica", () => {
  /** Each truncated file then has one of the two intact chunks, and the file with checksums has neither. */
  async function storeAndTruncate(scenario: Scenario, nodes: readonly [SimNode, SimNode, SimNode]): Promise<void> {
    await storeAndDamage(scenario, nodes);
    for (const node of nodes) node.expectLostBodies();
    const [path, bytes] = findFile(nodes[0]);
    nodes[0].disk.flipBit(path, bytes - 1, 0);
    for (const node of [nodes[0], nodes[2]]) node.disk.flipBit(findFile(node)[0], DATA.length - 1, 0);
    for (const node of nodes.slice(1)) node.disk.truncateFile(findFile(node)[0], DATA.length);
  }

  test('in an export', () =>
    runOnThreeNodes(async (scenario, nodes) => {
      await storeAndTruncate(scenario, nodes);
      expect(await isExported(scenario, nodes)).toBe(true);
    }));

  test('in a repair', () =>
    runOnThreeNodes(async (scenario, nodes) => {
      await storeAndTruncate(scenario, nodes);
      await scenario.restartAll(nodes);
      await scenario.get(nodes[0], 'a').catch(() => null);
      const isRepaired = (node: SimNode): boolean =>
        String(node.disk.snapshot().get(findFile(node)[0])).startsWith(DATA);
      await scenario.waitUntil(() => nodes.every(isRepaired), 'every replica is repaired');
    }));
});
