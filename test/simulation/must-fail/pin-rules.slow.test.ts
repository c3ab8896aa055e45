/** Scenarios in which a shard that may still be needed is lost unless C3 and C4 hold. Each runs both ways. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { objectKey } from '../../../src/common/domain/cluster/hasher.ts';
import type { Rules } from '../../../src/common/domain/rules.ts';
import { CodedScenario, generateText } from '../../support/coded-scenario.ts';
import { KEY_BITS } from '../../support/scenario.ts';
import type { SimNode } from '../harness/sim-node.ts';
import { SIM_BODIES } from '../harness/sim-tuning.ts';

const NAME = 'x';
const STAGING_TTL_MS = 4_000;
const SWEEPER = { intervalMs: 500, ageMinMs: 1_000, retentionMs: 1_000, retryMaxMs: 2_000 };

interface Script {
  readonly hasOldValue: boolean;
  /** The write whose coordinator crashes after its ACCEPT has reached one replica. */
  readonly write: 'put' | 'delete';
  readonly isSweeping: boolean;
  /** Keeps the proposal on that replica, from which a later round could adopt it. */
  readonly proceed: (scenario: CodedScenario, acceptor: SimNode, others: readonly SimNode[]) => Promise<void>;
}

const blockRounds: Script['proceed'] = async (s) => {
  s.hold(({ kind }) => kind === 'prepare');
  await s.sleep(3_000);
};

const isolateUntilExpiry: Script['proceed'] = async (s, acceptor, others) => {
  for (const other of others) s.partition(acceptor, other);
  await s.sleep(4 * STAGING_TTL_MS);
};

const discardOnOthers: Script['proceed'] = async (s, acceptor, others) => {
  const bodyId = assertDefined(s.getSummary(acceptor, NAME)?.bodyId ?? null, 'the proposed body');
  for (const other of others) await s.getInstance(other).store.bodies.discardBody(objectKey(NAME, KEY_BITS), bodyId);
  await s.sleep(100);
};

const SCRIPTS: readonly (readonly [keyof Rules, Script])[] = [
  ['retainShard', { hasOldValue: true, write: 'delete', isSweeping: false, proceed: blockRounds }],
  ['noExpiry', { hasOldValue: false, write: 'put', isSweeping: false, proceed: isolateUntilExpiry }],
  ['abortUnproposed', { hasOldValue: false, write: 'put', isSweeping: false, proceed: discardOnOthers }],
  ['sweepChosen', { hasOldValue: true, write: 'delete', isSweeping: true, proceed: blockRounds }],
  ['sweepPromise', { hasOldValue: true, write: 'put', isSweeping: true, proceed: isolateUntilExpiry }],
  ['sweepTombstone', { hasOldValue: false, write: 'put', isSweeping: true, proceed: isolateUntilExpiry }],
];

function run(script: Script, rules: Partial<Rules>): Promise<readonly string[]> {
  const tuning = {
    bodies: { ...SIM_BODIES, stagingTtlMs: STAGING_TTL_MS },
    shardSweeper: script.isSweeping ? SWEEPER : { ...SWEEPER, ageMinMs: Infinity },
  };
  const s = new CodedScenario('2+1', { rules, tuning, nodeCount: 4 });
  return s.runOnCluster(async (nodes) => {
    const replicas = s.listReplicas(NAME);
    const [acceptor, ...others] = replicas as [SimNode, ...SimNode[]];
    const coordinator = assertDefined(
      nodes.find((node) => !replicas.includes(node)),
      'a node that is no replica',
    );
    if (script.hasOldValue) {
      await s.put(coordinator, NAME, generateText('old'));
      await s.waitUntilComplete(NAME);
    }
    const getAccepted = (): number => s.getSummary(acceptor, NAME)?.accepted.hlc ?? 0;
    const before = getAccepted();
    s.hold(({ kind }, from, to) => kind === 'accept' && from === coordinator.name && to !== acceptor.name);
    void (script.write === 'put' ? s.put(coordinator, NAME, generateText('new')) : s.remove(coordinator, NAME));
    await s.waitUntil(() => getAccepted() > before, 'one replica has accepted the write');
    coordinator.crash();
    await script.proceed(s, acceptor, others);
  });
}

test.each(SCRIPTS)('without %s, a body that can be adopted loses a shard', async (rule, script) => {
  expect(await run(script, {})).toEqual([]);
  expect((await run(script, { [rule]: false }))[0]).toMatch(/^I33/);
});
