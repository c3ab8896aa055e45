/** C1, and the links of C4. Each scenario must pass with all rules, and fail without the one that it names. */
import { describe, expect, test } from '@jest/globals';
import { objectKey } from '../../../src/common/domain/cluster/hasher.ts';
import type { Registers, StagedBody } from '../../../src/common/domain/registers/register-update.ts';
import type { Rules } from '../../../src/common/domain/rules.ts';
import { CodedScenario, generateText } from '../../support/coded-scenario.ts';
import { KEY_BITS } from '../../support/scenario.ts';
import { commitBody, copyToRow, getRowName, readText, requireStaged, stageText } from '../../support/staged-writes.ts';
import type { SimNode } from '../harness/sim-node.ts';

interface Cast {
  readonly scenario: CodedScenario;
  /** On node a. */
  readonly registers: Registers;
  readonly a: SimNode;
  readonly b: SimNode;
  readonly c: SimNode;
}

const TEXT = generateText('body');

function isolate({ scenario, a, b, c }: Cast): void {
  for (const other of [a, b]) scenario.partition(other, c);
}

/** Has the effect of the expiry or eviction of a staged body. */
function evict({ scenario, c }: Cast, { name, descriptor }: StagedBody): Promise<void> {
  return scenario.getInstance(c).store.bodies.discardBody(objectKey(name, KEY_BITS), descriptor.bodyId);
}

async function commit({ registers }: Cast, body: StagedBody): Promise<void> {
  expect((await commitBody(registers, body)).kind).toBe('written');
}

async function writeWithoutOneReplica(cast: Cast): Promise<void> {
  isolate(cast);
  await commit(cast, await stageText(cast.registers, 'x', TEXT));
}

async function evictBeforeCommit(cast: Cast): Promise<void> {
  const body = await stageText(cast.registers, 'x', TEXT);
  await evict(cast, body);
  isolate(cast);
  await commit(cast, body);
}

async function losePowerAfterPromise(cast: Cast): Promise<void> {
  const { scenario, registers, a, c } = cast;
  const body = await stageText(registers, 'x', TEXT);
  // This raises the promise ceiling, below which a promise needs no fsync.
  await scenario.put(a, 'other', 'small');
  await scenario.sleep(20);
  c.setDiskLatency(400);
  scenario.hold((message, _, to) => message.kind === 'accept' && to === c.name);
  await commit(cast, body);
  c.crash();
  c.setDiskLatency(null);
  isolate(cast);
  c.start();
  await scenario.waitUntil(() => c.instance() !== null, 'c has restarted');
  await evict(cast, body);
  await scenario.sleep(100);
}

async function commitAfterCatchUp(cast: Cast): Promise<void> {
  const { scenario, registers } = cast;
  const bodies = await Promise.all(['w', 'x', 'y', 'z'].map((name) => stageText(registers, name, TEXT)));
  const isMoving = (): boolean => scenario.cluster.newestLayout()?.phase === 'moving';
  const completion = scenario.hold(({ kind }) => kind === 'layout-accept' && isMoving());
  const d = scenario.join('node:4');
  await scenario.waitUntil(() => completion.messages.length > 0, 'the new replica has caught up');
  scenario.hold(({ kind }, from) => kind === 'chunk-fetch' && from === d.name);
  await Promise.all(bodies.map((body) => commit(cast, body)));
  completion.release();
  await scenario.waitUntil(() => !isMoving(), 'the rebalance is complete');
  await scenario.sleep(1_000);
}

async function linkWithoutOneReplica(cast: Cast): Promise<void> {
  const { scenario, registers, a } = cast;
  await scenario.put(a, 'x', TEXT);
  await scenario.waitUntilComplete('x');
  isolate(cast);
  await commit(cast, requireStaged(await copyToRow(registers, 'x')));
}

async function deleteSourceOfLink(cast: Cast): Promise<void> {
  const { scenario, registers, a } = cast;
  await scenario.put(a, 'x', TEXT);
  await scenario.waitUntilComplete('x');
  await commit(cast, requireStaged(await copyToRow(registers, 'x')));
  await scenario.remove(a, 'x');
  await scenario.waitUntilSwept();
  scenario.cluster.checkShards();
  expect(await readText(registers, getRowName('x'))).toEqual({ text: TEXT, dataShards: 2 });
}

function run(script: (cast: Cast) => Promise<void>, rules: Partial<Rules>): Promise<readonly string[]> {
  const scenario = new CodedScenario('2+1', { rules });
  return scenario.runOnCluster((nodes) => {
    const [a, b, c] = nodes as [SimNode, SimNode, SimNode];
    return script({ scenario, registers: scenario.getInstance(a).service.objects, a, b, c });
  });
}

describe.each([
  ['spareShard', 'a replica misses the upload', writeWithoutOneReplica],
  ['countInPromise', 'a staged shard is evicted before the commit', evictBeforeCommit],
  ['durablePromise', 'a replica loses power after its promise', losePowerAfterPromise],
  ['jointCount', 'a body staged before a rebalance is committed after the catch-up', commitAfterCatchUp],
  ['countLinks', 'a replica misses a link', linkWithoutOneReplica],
  ['ownLink', 'the source of a link is deleted and swept', deleteSourceOfLink],
] as const)('%s: %s', (rule, _title, script) => {
  test('is safe with all rules', async () => {
    expect(await run(script, {})).toEqual([]);
  });

  test('loses a shard without the rule', async () => {
    expect((await run(script, { [rule]: false }))[0]).toMatch(/^I33/);
  });
});
