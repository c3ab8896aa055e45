/** Availability of the system records, and the non-voting copy of them that every node keeps. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { decodeMessage } from '../../../../src/rpc/protocol/codec.ts';
import { MESSAGES } from '../../../../src/rpc/protocol/message.ts';
import { parseFrame } from '../../../support/parse-frame.ts';
import type { Scenario } from '../../../support/scenario.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes } from '../run-scenario.ts';
import { findCopyPath, read, recoverFrom, REFRESH_MS, splitByRole, write } from '../system-fixture.ts';

const at = (nodes: readonly SimNode[], index: number): SimNode => assertDefined(nodes[index], 'a node');
const readCopy = (node: SimNode): Buffer | undefined => node.disk.snapshot().get(findCopyPath(node) ?? '');

/** Counts what the node receives in order to refresh its copy. */
function watchRefreshes(scenario: Scenario, node: SimNode): { largestReply: number; listed: number; fetched: number } {
  const counts = { largestReply: 0, listed: 0, fetched: 0 };
  const replyKinds = ['system-digests-reply', 'system-slice-reply', 'system-records-reply'] as const;
  scenario.network.watchFrames((_, to, bytes) => {
    const frame = parseFrame(bytes);
    if (to !== node.name || !replyKinds.some((kind) => MESSAGES[kind].type === frame.type)) return;
    const outcome = decodeMessage(frame);
    const message = outcome.kind === 'message' ? outcome.message : null;
    counts.largestReply = Math.max(counts.largestReply, bytes.length);
    if (message?.kind === 'system-slice-reply') counts.listed += message.entries.length;
    if (message?.kind === 'system-records-reply') counts.fetched += message.records.length;
  });
  return counts;
}

test('system records can be read and written with any two of six nodes down', async () => {
  await runOnNodes(6, async (scenario, nodes) => {
    for (const [i, first] of nodes.entries()) {
      for (const second of nodes.slice(i + 1)) {
        const up = nodes.filter((node) => node !== first && node !== second);
        for (const node of [first, second]) node.crash();
        await write(scenario, at(up, 0), 'bucket', first.name + second.name);
        expect(await read(scenario, at(up, 3), 'bucket')).toBe(first.name + second.name);
        for (const node of [first, second]) node.start();
        await scenario.waitUntilQuiescent();
      }
    }
  });
});

describe('the copy of the system records', () => {
  test('costs a few bytes while nothing changes, and one record and its slice after a change', async () => {
    await runOnNodes(1, async (scenario, nodes) => {
      const replica = at(nodes, 0);
      await Promise.all(Array.from({ length: 512 }, (_, i) => write(scenario, replica, `bucket/${i}`, i)));
      const joiner = scenario.addNode('node:2', ['node:1'], 1);
      const counts = watchRefreshes(scenario, joiner);
      await scenario.waitUntil(() => findCopyPath(joiner) !== undefined, 'the new node has a copy');
      await scenario.waitUntilQuiescent();
      await scenario.sleep(REFRESH_MS);

      const copy = readCopy(joiner);
      Object.assign(counts, { largestReply: 0, listed: 0, fetched: 0 });
      await scenario.restartAll([joiner]);
      await scenario.sleep(2 * REFRESH_MS);
      expect(counts).toMatchObject({ listed: 0, fetched: 0 });
      expect(counts.largestReply).toBeGreaterThan(0);
      expect(counts.largestReply).toBeLessThan(100);
      expect(readCopy(joiner)).toEqual(copy);

      await write(scenario, replica, 'bucket/7', 'changed');
      await scenario.sleep(REFRESH_MS);
      expect(readCopy(joiner)?.includes('changed')).toBe(true);
      expect(counts.fetched).toBeLessThanOrEqual(1);
      expect(counts.listed).toBeLessThan(10);
    });
  });

  test('reaches a new node that is not a replica by the time it has joined', async () => {
    await runOnNodes(3, async (scenario, nodes) => {
      await write(scenario, at(nodes, 0), 'keyring', 'key');
      const joiner = scenario.addNode('node:4', ['node:1'], 1);
      await scenario.waitUntilQuiescent();
      await scenario.sleep(200);
      expect(readCopy(joiner)?.includes('keyring')).toBe(true);
    });
  });

  test('stays intact while the volume is full, and is refreshed once there is space', async () => {
    await runOnNodes(4, async (scenario, nodes) => {
      const { replicas, others } = splitByRole(scenario, nodes);
      const node = at(others, 0);
      await write(scenario, at(replicas, 0), 'user', 'first');
      await scenario.sleep(REFRESH_MS);
      const copy = assertDefined(readCopy(node), 'a copy');
      node.disk.setCapacity(node.disk.usedBytes() + 20_000);
      await write(scenario, at(replicas, 0), 'user', 'second'.repeat(5_000));
      await scenario.sleep(2 * REFRESH_MS);
      expect(readCopy(node)).toEqual(copy);
      expect(node.disk.files().filter(([path]) => path.endsWith('system-copy.tmp'))).toEqual([]);
      node.fillVolume(null);
      await scenario.sleep(REFRESH_MS);
      expect(readCopy(node)?.includes('second')).toBe(true);
    });
  });

  test.each([
    ['a record', () => 100],
    ['its table', (size: number) => size - 20],
  ])('is fetched again after %s was corrupted', async (_, getPosition) => {
    await runOnNodes(4, async (scenario, nodes) => {
      const node = at(splitByRole(scenario, nodes).others, 0);
      await write(scenario, node, 'keyring', 'key');
      await scenario.sleep(REFRESH_MS);
      node.disk.flipBit(findCopyPath(node) ?? '', getPosition(readCopy(node)?.length ?? 0), 0);
      await scenario.restartAll([node]);
      await scenario.sleep(2 * REFRESH_MS);
      await recoverFrom(scenario, [node]);
      expect(await read(scenario, node, 'keyring')).toBe('key');
    });
  });

  test.each(['write', 'sync', 'rename'] as const)('survives a failed %s', async (operation) => {
    await runOnNodes(4, async (scenario, nodes) => {
      const node = at(splitByRole(scenario, nodes).others, 0);
      node.disk.failNext(operation, 'ENOSPC', 0, 'system-copy');
      await write(scenario, node, 'keyring', 'key');
      await scenario.sleep(2 * REFRESH_MS);
      expect(node.disk.faultCount()).toBe(1);
      expect(readCopy(node)?.includes('keyring')).toBe(true);
    });
  });
});
