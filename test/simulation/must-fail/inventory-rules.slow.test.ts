/** R17: a node has lost body files while it was down, and serves long before its inventory finds that out. */
import { describe, expect, test } from '@jest/globals';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { CodedScenario, generateText } from '../../support/coded-scenario.ts';
import type { SimNode } from '../harness/sim-node.ts';
import { SIM_BODIES } from '../harness/sim-tuning.ts';

const NAME = 'file';
const TEXT = generateText('x');
const { scrub, bodySweeper } = NODE_TUNING;
const TUNING = { bodies: { ...SIM_BODIES, inventoryPauseMs: 1_000 }, scrub, bodySweeper };

/** Resolves to whether the guarantee has held. */
type Script = (scenario: CodedScenario, replicas: [SimNode, SimNode, SimNode]) => Promise<boolean>;

function listFiles(node: SimNode): string[] {
  return node.disk.files().flatMap(([path]) => (path.includes('/bodies/') ? path : []));
}

/** After a crash, the scrub would find the loss at once, and the promise ceiling would make repair use an ACCEPT. */
async function restartWithoutFiles(node: SimNode): Promise<void> {
  await node.stop();
  node.expectLostBodies();
  for (const path of listFiles(node)) node.disk.loseFile(path);
  startAged(node);
}

function startAged(node: SimNode): void {
  for (let i = 10; i < 99; i++) node.disk.makeDirectory(`${node.disk.findNodeDirectory()}/bodies/00/${i}`);
  node.start();
}

const cleanup: Script = async (scenario, [a, , leaving]) => {
  await scenario.put(a, NAME, TEXT);
  const hold = scenario.hold(({ kind }) => kind === 'receipts');
  void scenario.getInstance(leaving).service.leave();
  await scenario.sleep(3_000);
  const others = scenario.cluster.nodes().filter((node) => node !== leaving);
  await Promise.all(others.map(restartWithoutFiles));
  hold.release();
  await scenario.waitUntil(() => leaving.isGone(), 'the node has left');
  return others.some((node) => listFiles(node).length > 0);
};

/** Only the given message can bring the record to a replica whose staged body is gone. */
function acceptThrough(source: 'accept' | 'records'): Script {
  return async (scenario, [a, b, c]) => {
    scenario.hold(({ kind }) => kind === 'records' && source === 'accept');
    const hold = scenario.hold(({ kind }, _from, to) => kind === 'accept' && to === b.name);
    await scenario.put(a, NAME, TEXT);
    await restartWithoutFiles(b);
    await scenario.sleep(2_000);
    if (source === 'accept') {
      hold.release();
      c.crash();
      await scenario.getInstance(a).service.objects.get({ name: NAME, wantBody: false });
    }
    await scenario.waitUntil(() => scenario.getSummary(b, NAME)?.kind === 'object', 'the record is accepted');
    return listFiles(b).length > 0;
  };
}

const status: Script = async (scenario, [a, b]) => {
  await scenario.put(a, NAME, TEXT);
  await scenario.sleep(1_000);
  await restartWithoutFiles(b);
  await scenario.sleep(1_000);
  while (!(await scenario.getStatus(a)).isSafe) await scenario.sleep(5_000);
  return listFiles(b).length > 0;
};

async function holds(script: Script, confirmBodies: boolean): Promise<boolean | undefined> {
  const options = { rules: { confirmBodies }, tuning: TUNING, nodeCount: 4, isReplicated: true };
  const scenario = new CodedScenario('2+1', options);
  let result: boolean | undefined;
  const violations = await scenario.runOnCluster(async () => {
    const replicas = scenario.listReplicas(NAME) as [SimNode, SimNode, SimNode];
    // The scrub reads the first key at once.
    for (let i = 0; i < 20; i++) await scenario.put(replicas[0], `small ${i}`, 'small');
    result = await script(scenario, replicas);
  });
  if (confirmBodies) expect(violations).toEqual([]);
  return result;
}

describe.each<[string, Script]>([
  ['a previous replica hands over the last copy', cleanup],
  ['ACCEPT stores the body again', acceptThrough('accept')],
  ['repair stores the body again', acceptThrough('records')],
  ['the status is safe only after the repair', status],
])('%s', (_title, script) => {
  test('with the rule', async () => expect(await holds(script, true)).toBe(true));
  test('but not without it', async () => expect(await holds(script, false)).toBe(false));
});

test('a rolling restart does not wait for the inventory of an intact node', async () => {
  const restart: Script = async (scenario, [a, b]) => {
    await scenario.put(a, NAME, TEXT);
    await b.stop();
    startAged(b);
    await scenario.sleep(1_000);
    while (!(await scenario.getStatus(a)).isSafe) await scenario.sleep(5_000);
    const { hosts, tolerance } = await scenario.getStatus(a);
    const checking = hosts
      .flatMap(({ drives }) => drives)
      .filter(({ inventoryProgress = 1 }) => inventoryProgress < 0.5);
    return checking.length === 1 && tolerance.drives.outages === 1;
  };
  expect(await holds(restart, true)).toBe(true);
});
