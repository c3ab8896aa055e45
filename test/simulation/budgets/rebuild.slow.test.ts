/** A new drive commits its shards in batches. Source: docs/internals/erasure-coding/reads.md#rebuild. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { objectKey } from '../../../src/common/domain/cluster/hasher.ts';
import type { BodyId } from '../../../src/common/domain/ids.ts';
import { MAX_BATCH_DELAY_MS, MAX_BATCH_SHARDS } from '../../../src/kv/bodies/repair/shard-commits.ts';
import { NODE_TUNING, type NodeTuning } from '../../../src/node/lifecycle/node-tuning.ts';
import { CodedScenario, generateText } from '../../support/coded-scenario.ts';
import { watchDisk } from '../../support/disk-events.ts';
import { scaled } from '../../support/long-run.ts';
import { KEY_BITS } from '../../support/scenario.ts';
import type { SimNode } from '../harness/sim-node.ts';
import { peek } from '../../support/peek.ts';

interface Replacement {
  readonly scenario: CodedScenario;
  readonly node: SimNode;
  readonly names: readonly string[];
  /** Starts the node on an empty disk. */
  readonly replace: () => void;
  /** Waits until the node has this fraction of the objects. */
  readonly waitForShare: (share: number) => Promise<void>;
}

/** Runs the script, after which the node must end up with an intact shard of every object. */
async function run(
  count: number,
  script: (replacement: Replacement) => Promise<void>,
  tuning: Partial<NodeTuning> = {},
): Promise<void> {
  const scenario = new CodedScenario('2+1', { tuning });
  const violations = await scenario.runOnCluster(async (nodes) => {
    const [gateway, node] = [assertDefined(nodes[0], 'a node'), assertDefined(nodes[1], 'a node')];
    const names = Array.from({ length: count }, (_, i) => `object ${i}`);
    for (const name of names) await scenario.put(gateway, name, generateText(name, 9000));
    const replace = (): void => {
      node.wipe([gateway.name]);
      node.start();
    };
    const waitForShare = async (share: number): Promise<void> => {
      const isReached = (): boolean => listMissing(scenario, node, names).length <= names.length * (1 - share);
      // Each poll looks up every object, which is too slow for the interval of `Scenario.waitUntil`.
      expect(await scenario.sim.waitUntil(isReached, 60_000, 50)).toBe(true);
    };
    await script({ scenario, node, names, replace, waitForShare });
    await waitForShare(1);
    expect(names.filter((name) => scenario.findShard(node, name) === null)).toEqual([]);
  });
  expect(violations).toEqual([]);
}

function listMissing(scenario: CodedScenario, node: SimNode, names: readonly string[]): readonly string[] {
  return node.instance() === null ? names : names.filter((name) => !scenario.getSummary(node, name)?.bodyId);
}

test('shards are written in place, in the order of their IDs, and share their directory syncs and log writes', () =>
  run(200, async ({ scenario, node, names, replace }) => {
    const counts = new Map<string, number>();
    const written = new Set<string>();
    const opened = new Set<string>();
    let maxUnsynced = 0;
    const count = (event: string): number => counts.get(event) ?? 0;
    watchDisk(node, (event, path) => {
      if (event === 'open shard' && path.includes('/bodies/')) opened.add(path);
      if (event === 'write shard') written.add(path);
      if (written.size > 0 && count('sync shard') < names.length) counts.set(event, count(event) + 1);
      maxUnsynced = Math.max(maxUnsynced, written.size - count('sync shard'));
    });
    // The disk is slower than the sources.
    node.setDiskLatency(50);
    replace();
    await scenario.waitUntil(() => count('sync shard') >= names.length, 'every shard is synced');
    const created = [...opened];
    expect([written.size, count('sync shard'), count('rename shard')]).toEqual([names.length, names.length, 0]);
    expect(count('sync log')).toBeLessThan(names.length / 15);
    expect(count('sync-directory directory')).toBeLessThan(names.length / 15);
    expect(created.filter((path, i) => path < (created[i - 1] ?? '')).length).toBeLessThan(names.length / 15);
    expect(maxUnsynced).toBeLessThanOrEqual(2 * (MAX_BATCH_SHARDS + NODE_TUNING.downloads.downloadsMax));
  }));

test.each([
  ['write shard', 20],
  ['sync shard', 20],
  ['sync log', 1],
  ['sync log', 2],
])('a power cut at "%s" number %i of a rebuild leaves no logged shard that is incomplete', (crashEvent, number) =>
  run(30, async ({ scenario, node, replace }) => {
    let hasStarted = false;
    let seen = 0;
    watchDisk(node, (event) => {
      hasStarted ||= event === 'write shard';
      if (hasStarted && event === crashEvent && ++seen === number) node.crash();
    });
    replace();
    await scenario.waitUntil(() => seen >= number, 'the power is cut');
    node.start();
  }),
);

test('neither a stuck download nor a failed sync holds up the rest of its batch', () =>
  run(30, async ({ scenario, node, names, replace }) => {
    const stuckId = scenario.getSummary(node, 'object 0')?.bodyId;
    const hold = scenario.hold((message) => message.kind === 'chunk-fetch' && message.bodyId === stuckId);
    const written = new Set<BodyId>();
    watchDisk(node, (event, path) => event === 'write shard' && written.add(path.slice(-32) as BodyId));
    replace();
    node.disk.failNext('sync', 'DHT_ERR_OVERLOADED', 3, '/bodies/');
    await scenario.waitUntil(() => written.size > 0, 'the rebuild starts');
    await scenario.sleep(MAX_BATCH_DELAY_MS / 2);
    const batch = [...written];
    await scenario.sleep(MAX_BATCH_DELAY_MS / 2 + 200);
    expect(node.disk.faultCount()).toBe(1);
    expect(batch.length).toBeGreaterThan(NODE_TUNING.downloads.downloadsMax);
    const { store } = scenario.getInstance(node);
    const stored = batch.filter((id) => names.some((name) => peek(store).hasBody(objectKey(name, KEY_BITS), id)));
    expect(stored).toHaveLength(batch.length - 1);
    hold.release();
  }));

test('the status projects the duration while the ranges are incomplete', () =>
  run(
    90,
    async ({ scenario, node, replace, waitForShare }) => {
      node.disk.bodyWriteDelayMs = 200;
      replace();
      await waitForShare(0.2);
      const { coding } = await scenario.getStatus(node);
      const startedAt = scenario.sim.clock.monotonicNow();
      await waitForShare(1);
      const seconds = (scenario.sim.clock.monotonicNow() - startedAt) / 1000;
      expect(coding?.rebuild.estimatedSeconds).toBeGreaterThan(seconds / 2);
      expect(coding?.rebuild.estimatedSeconds).toBeLessThan(seconds * 2);
    },
    { pageEntriesMax: 3, downloads: { ...NODE_TUNING.downloads, downloadsMax: 2 } },
  ));

test('the projected duration does not shrink while the new drive is full', () =>
  run(
    90,
    async ({ scenario, node, replace, waitForShare }) => {
      node.disk.bodyWriteDelayMs = 200;
      replace();
      await waitForShare(0.4);
      node.disk.setCapacity(node.disk.usedBytes());
      const fullSeconds = scaled(20, 60);
      await scenario.sleep(1000 * fullSeconds);
      const { coding } = await scenario.getStatus(node);
      expect(coding?.rebuild.estimatedSeconds).toBeGreaterThan(fullSeconds / 2);
      node.disk.setCapacity(2 ** 40);
    },
    { pageEntriesMax: 3, downloads: { ...NODE_TUNING.downloads, downloadsMax: 2 } },
  ));
