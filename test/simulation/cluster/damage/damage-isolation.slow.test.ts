/** Export, salvage and repair continue past damage. Source: protocol#salvage, protocol#lost-bodies. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { PARTITION_KEY_END, ROW_PREFIX } from '../../../../src/common/domain/registers/partition.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { salvageNode } from '../../../../src/kv/offline/salvage.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { CEILING_LEAD_MS } from '../../../../src/storage/index/promise-ceiling.ts';
import { decidePut } from '../../../support/conditional-writes.ts';
import { KEY_BITS, Scenario } from '../../../support/scenario.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { findBodyFiles, findBodyPaths } from '../../harness/body-damage.ts';
import { exportCopy } from '../../harness/offline-copy.ts';
import { SEGMENT_SUFFIX } from '../../harness/sim-disk.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes, runOnThreeNodes } from '../run-scenario.ts';
import { peek } from '../../../support/peek.ts';

const NAMES = Array.from({ length: 12 }, (_, i) => `object ${String(i).padStart(2, '0')}`);
const VICTIM = 'object 05';
const OTHERS = NAMES.filter((name) => name !== VICTIM);

const getBody = (name: string): Buffer => Buffer.alloc(2048, `${name.toUpperCase()};`);

/** Stores every body in a file, and repairs one record at a time. */
function createScenario(): Scenario {
  return new Scenario(ALL_RULES, {
    bodies: { ...BODY_LIMITS, inlineBytesMax: 1024, loggedBodies: 'small', lingerMs: 50 },
    recordKeysMax: 1,
    antiEntropy: { ...NODE_TUNING.antiEntropy, intervalMs: 5_000 },
  });
}

async function writeObjects(scenario: Scenario, node: SimNode, names = NAMES): Promise<void> {
  const { objects } = scenario.getInstance(node).service;
  const change = () => decidePut({ condition: { kind: 'none' }, contentType: '', meta: [] }, null);
  for (const name of names) {
    const staged = await objects.stage(name, getBody(name));
    if (staged.kind !== 'staged') throw new Error(staged.detail);
    expect((await objects.update({ name, opId: null, body: staged.body, change })).kind).toBe('written');
    await scenario.sleep(100);
  }
}

function getBodyId(node: SimNode, name: string) {
  return assertDefined(peek(node.instance()?.store)?.getSummary(objectKey(name, KEY_BITS))?.bodyId, 'a body');
}

/** Stops the node, and corrupts its log from the first mention of the victim to the last. */
async function destroyRecord(node: SimNode): Promise<string> {
  await node.stop();
  const segment = [...node.disk.snapshot(SEGMENT_SUFFIX)].find(([, bytes]) => bytes.includes(VICTIM));
  const [path, bytes] = assertDefined(segment, 'a segment');
  for (let at = bytes.indexOf(VICTIM) - 100; at < bytes.lastIndexOf(VICTIM) + 100; at++) node.disk.flipBit(path, at, 0);
  return path.slice(0, path.indexOf('/log/'));
}

test.each([1, 3])('an export of %i nodes skips a record that is destroyed in every log', async (count) => {
  const steps = async (scenario: Scenario, nodes: readonly SimNode[]): Promise<void> => {
    await writeObjects(scenario, assertDefined(nodes[0], 'a node'));
    for (const node of nodes) await destroyRecord(node);
    const { bodies, hasGap } = await exportCopy(scenario.sim, nodes, 'object');
    expect([...bodies]).toEqual(OTHERS.map((name) => [name, getBody(name)]));
    expect(hasGap).toBe(true);
  };
  await runOnNodes(count, steps, createScenario());
});

test('a body file whose record is destroyed survives a salvage and garbage collection', async () => {
  const steps = async (scenario: Scenario, [first]: readonly SimNode[]): Promise<void> => {
    const node = assertDefined(first, 'a node');
    await writeObjects(scenario, node);
    const bodyId = getBodyId(node, VICTIM);
    const directory = await destroyRecord(node);
    const { clock, random } = scenario.sim;
    const deps = { disk: node.disk.boot(), clock, log: silentLog, random: random.fork('salvage') };
    await salvageNode(deps, directory, { isDryRun: false, onFinding: () => undefined });
    node.expectStateLoss();
    node.start();
    await scenario.waitUntilQuiescent();
    await scenario.sleep(60_000);
    const files = [...node.disk.snapshot(bodyId).values()];
    expect(files.filter((bytes) => bytes.includes(getBody(VICTIM)))).toHaveLength(1);
    expect(findBodyPaths(node, bodyId)).toEqual([]);
  };
  await runOnNodes(1, steps, createScenario());
});

test('a stale replica repairs the intact objects while other bodies are unavailable', async () => {
  await runOnThreeNodes(async (scenario, [source, down, stale]) => {
    stale.crash();
    // Below the promise ceiling of the crashed node, repair would need a write-back.
    await scenario.sleep(2 * CEILING_LEAD_MS);
    // The rows of a partition are in one token range, which repair copies in key order.
    const sorted = NAMES.map((name) => `${ROW_PREFIX}vkey${PARTITION_KEY_END}${name}`).sort((a, b) =>
      objectKey(a, KEY_BITS) < objectKey(b, KEY_BITS) ? -1 : 1,
    );
    await writeObjects(scenario, source, sorted);
    const intact = sorted.slice(4);
    for (const node of [source, stale]) node.expectLostBodies();
    for (const name of sorted.slice(0, 4))
      for (const path of findBodyFiles(source, getBodyId(source, name))) source.disk.flipBit(path, 0, 0);
    // The crash discards the hints.
    for (const node of [source, down]) node.crash();
    for (const node of [source, stale]) node.start();
    await scenario.sleep(30_000);
    const { store } = scenario.getInstance(stale);
    expect(intact.filter((name) => !peek(store).hasBody(objectKey(name, KEY_BITS), getBodyId(source, name)))).toEqual(
      [],
    );
  }, createScenario());
});
