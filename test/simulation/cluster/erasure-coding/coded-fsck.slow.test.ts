/** `dht fsck`, `dht explain` and `dht lost` on an erasure-coded cluster. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { BodySource } from '../../../../src/common/domain/registers/object-operation.ts';
import { adoptCopy, createCheckedCopies } from '../../../../src/maintenance/fsck/adopt.ts';
import { discardLost } from '../../../../src/maintenance/fsck/discard.ts';
import { checkPage, FSCK_LIMITS } from '../../../../src/maintenance/fsck/fsck.ts';
import { readAllBytes } from '../../../../src/model/uploads/upload-data.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { corruptCell, displaceShard, forgeShard } from '../../../support/shard-damage.ts';
import { BUCKET, buildPut } from '../../../support/store-fixture.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';
import { findBodyFiles } from '../../harness/body-damage.ts';
import type { ShardFile } from '../../harness/shard-files.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { SIM_BODIES } from '../../harness/sim-tuning.ts';

const { chunkBytes } = SIM_BODIES;
const NAME = `${BUCKET}/x`;
/** Six stripes with 2+1, and three with 4+2. */
const BODY = Buffer.from(generateText('body', 11 * chunkBytes + 7));
/** Windows that are not aligned with stripes, and several pages. */
const LIMITS = { ...FSCK_LIMITS, windowBytes: 3 * chunkBytes + 1, steps: 3 };
const REQUEST = { name: NAME, versionId: null, assumesLost: false, isDryRun: false };
const CONFLICT = { code: 'DHT_ERR_CONFLICT' };
/** Longer than the time for which fsck lets a replica catch up with a write. */
const SETTLE_MS = 6_000;

function openCopy(): BodySource {
  const chunks = [Buffer.from(BODY)];
  return { size: BODY.length, next: () => Promise.resolve(chunks.shift() ?? null) };
}

async function setUp(scenario: CodedScenario, coordinator: SimNode) {
  const { service } = scenario.getInstance(coordinator);
  const { clock, random } = scenario.sim;
  const registers = service.objects;
  const { ciphers } = createTestEncryption(registers, { clock, random: random.fork('model') });
  const model = createTestObjectStore(new MemoryObjects(), 'node', clock, { registers, ciphers });
  const { buckets, quotas, transactions, uploadData } = model;
  const state = { lostNames: new Set<string>(), checkedCopies: createCheckedCopies() };
  const deps = { registers, ciphers, clock, buckets, quotas, transactions, uploadData, ...state };
  await buckets.create(BUCKET, { owner: 'anna' }, true);
  await model.objects.put(authorizeOwner(BUCKET, 'x'), buildPut(Buffer.from(BODY)));
  await scenario.waitUntilComplete(NAME);
  await clock.sleep(SETTLE_MS);
  const shards = scenario
    .listReplicas(NAME)
    .map((node) => [node, scenario.findShard(node, NAME) as ShardFile] as const);
  /** @param servers - The nodes that serve the pages in turn. */
  const fsck = async (isDeep: boolean, servers = [coordinator]): Promise<string[]> => {
    const findings: string[] = [];
    for (let cursor: string | null = null, count = 0; count === 0 || cursor !== null; count++) {
      const replicas = scenario.getInstance(servers[count % servers.length] as SimNode).service;
      const page: Awaited<ReturnType<typeof checkPage>> = await checkPage(
        { ...deps, replicas },
        { prefix: '', isDeep, cursor },
        LIMITS,
      );
      findings.push(...page.findings.map(({ status, cause, detail }) => `${status} ${cause}: ${detail}`));
      ({ cursor } = page);
    }
    return findings;
  };
  const read = async (): Promise<boolean | null> => {
    const found = await registers.get({ name: NAME, wantBody: true });
    if (found.kind === 'unavailable') throw new Error(found.code);
    return found.kind === 'found'
      ? (await readAllBytes(found.open({ offset: 0, length: BODY.length }))).equals(BODY)
      : null;
  };
  const get = (index: number): readonly [SimNode, ShardFile] => assertDefined(shards[index], 'a shard');
  return { scenario, service, coordinator, model, deps, fsck, read, get, nodes: shards.map(([node]) => node) };
}

async function run(code: string, steps: (cluster: Awaited<ReturnType<typeof setUp>>) => Promise<void>): Promise<void> {
  // The usual scrub would find the damage first.
  const scenario = new CodedScenario(code, { tuning: { scrub: NODE_TUNING.scrub } });
  const violations = await scenario.runOnCluster(async ([node]) => steps(await setUp(scenario, node as SimNode)));
  expect(violations).toEqual([]);
}

test('names a replica without its shard, and one that is down', () =>
  run('2+1', async ({ scenario, service, coordinator, fsck, get, nodes }) => {
    expect([await fsck(false), await fsck(true)]).toEqual([[], []]);
    const explanation = await service.explainPlacement(NAME);
    const states = nodes.map(({ name }) => explanation.preferenceList.find(({ node }) => node === name)?.holds);
    const size = Math.ceil(BODY.length / 2);
    expect(states).toMatchObject(
      [0, 1, 2].map((index) => ({ size: BODY.length, sha256: expect.any(String), shard: { index, size } })),
    );

    const [node, shard] = get(nodes.findIndex((candidate) => candidate !== coordinator));
    node.disk.flipBit(shard.path, shard.length - 1, 0);
    expect(await fsck(false)).toEqual([
      `under-replicated replica-missing: No intact shard of the object on ${node.name}. Intact shards: 2, needed: 2.`,
    ]);
    await scenario.waitUntilComplete(NAME);
    node.crash();
    expect(await fsck(true)).toEqual([
      `under-replicated replica-unreachable: No reply from ${node.name} for the object. Intact shards: 2, needed: 2.`,
    ]);
  }));

test('counts a displaced shard, although its slot is empty', () =>
  run('2+1', async ({ scenario, coordinator, fsck, get, nodes }) => {
    const [displaced = 0, damaged = 0] = [0, 1, 2].filter((index) => nodes[index] !== coordinator);
    const [node, shard] = get(displaced);
    scenario.hold(({ kind }, from) => kind === 'chunk-fetch' && from !== coordinator.name);
    node.crash();
    await displaceShard(node, shard);
    node.start();
    await scenario.sleep(5_000);
    corruptCell(...get(damaged), 1);
    expect(await fsck(true)).toEqual([expect.stringMatching(/^under-replicated replica-missing.*Intact shards: 2,/)]);
  }));

test('after a recovery, names an object with fewer than k shards until a lost node returns', () =>
  run('2+1', async ({ scenario, service, coordinator, fsck, read, nodes }) => {
    const [returning, lost] = nodes.filter((node) => node !== coordinator) as [SimNode, SimNode];
    returning.crash();
    lost.destroyPermanently();
    await scenario.sleep(12_000);
    expect(await service.recover(true)).toMatchObject({ kind: 'recovered' });
    await scenario.waitUntil(() => coordinator.instance()?.layout()?.phase === 'stable', 'the recovery');
    const finding = expect.stringMatching(/^damaged data-missing.*Intact shards: 1, needed: 2/);
    for (const isDeep of [false, true]) expect(await fsck(isDeep)).toEqual([finding]);
    returning.start();
    await scenario.waitUntilQuiescent();
    await scenario.waitUntilComplete(NAME);
    expect([await fsck(false), await fsck(true), await read()]).toEqual([[], [], true]);
  }));

test.each([false, true])('finds a deleted or truncated shard that a read has left open (deep: %s)', (isDeep) =>
  run('2+1', async ({ scenario, fsck, read, get }) => {
    for (const damage of ['delete', 'truncate']) {
      const [node, { path }] = get(0);
      expect(await read()).toBe(true);
      if (damage === 'delete') node.disk.loseFile(path);
      else node.disk.truncateFile(path, node.disk.open(path, 'read').size - 1);
      expect((await fsck(isDeep)).join()).toContain(`No intact shard of the object on ${node.name}`);
      await scenario.waitUntilComplete(NAME);
    }
  }),
);

test.each([false, true])('finds a deleted full copy that a read has left open (deep: %s)', (isDeep) =>
  run('2+1', async ({ scenario, service, model, fsck, get }) => {
    const [node] = get(0);
    await service.changeTopology({ code: 'none' });
    await model.objects.put(authorizeOwner(BUCKET, 'x'), buildPut(Buffer.from(BODY)));
    await scenario.sleep(SETTLE_MS);
    expect(await fsck(isDeep)).toEqual([]);
    for (const path of findBodyFiles(node, assertDefined(scenario.getSummary(node, NAME)?.bodyId, 'a body')))
      node.disk.loseFile(path);
    expect((await fsck(isDeep)).join()).toContain('under-replicated replica-missing');
  }),
);

test('--deep judges each stripe on its own', () =>
  run('2+1', async ({ scenario, fsck, read, get }) => {
    for (const index of [0, 1, 2]) corruptCell(...get(index), index);
    expect(await fsck(false)).toEqual([]);
    expect(await fsck(true)).toEqual([expect.stringMatching(/^under-replicated replica-missing/)]);
    await scenario.waitUntilComplete(NAME);
    expect([await fsck(true), await read()]).toEqual([[], true]);
  }));

test.each([
  { code: '2+1', wrong: [0] },
  { code: '2+1', wrong: [2] },
  { code: '4+2', wrong: [1, 5] },
])('--deep has the shards $wrong of $code rebuilt, which are wrong despite their checksums', ({ code, wrong }) =>
  run(code, async ({ scenario, fsck, read, get, nodes }) => {
    for (const index of wrong) forgeShard(...get(index), 100);

    const findings = await fsck(true, nodes);

    expect(findings).toEqual([expect.stringMatching(/^under-replicated shard-mismatch.*is being rebuilt/)]);
    expect(new Set(findings[0]?.match(/node:\d/g))).toEqual(new Set(wrong.map((index) => get(index)[0].name)));
    await scenario.waitUntilComplete(NAME);
    expect([await fsck(true), await read()]).toEqual([[], true]);
  }),
);

test('--deep keeps a wrong shard that has a cell which the others need', () =>
  run('2+1', async ({ fsck, get }) => {
    forgeShard(...get(0), 100);
    corruptCell(...get(1), 5);

    expect(await fsck(true)).toEqual([expect.stringMatching(`^damaged data-corrupt.* on ${get(0)[0].name} .*cannot`)]);
    expect(get(0)[0].instance()?.store.totals().missingShards).toBe(0);
  }));

test('--deep reports shards that do not decode to the SHA-256, and a copy can replace them', () =>
  run('2+1', async ({ deps, fsck, read, get }) => {
    await expect(adoptCopy(deps, REQUEST, openCopy())).rejects.toMatchObject(CONFLICT);
    forgeShard(...get(0), 100);
    forgeShard(...get(1), 200);
    expect(await fsck(true)).toEqual(['damaged data-corrupt: The shards of the object do not match its digest.']);
    await expect(discardLost(deps, REQUEST)).rejects.toMatchObject(CONFLICT);

    await adoptCopy(deps, REQUEST, openCopy());

    expect([await fsck(true), await read()]).toEqual([[], true]);
  }));

test.each(['adopt', 'discard'])('an object with fewer than k shards is reported, and %s resolves it', (remedy) =>
  run('2+1', async ({ scenario, service, coordinator, deps, fsck, read, get, nodes }) => {
    await expect(discardLost(deps, REQUEST)).rejects.toMatchObject(CONFLICT);
    for (const node of nodes) node.expectLostBodies();
    for (const index of [0, 2]) corruptCell(...get(index), 1);
    expect(await fsck(true)).toEqual([expect.stringMatching(/^damaged data-missing.*Intact shards: 1, needed: 2/)]);
    await scenario.sleep(15_000);
    await service.refreshReports();
    expect(service.ring().lostItems).toBe(1);
    // The end of every shard is intact, but the replicas now know of the damage.
    expect(await fsck(false)).toEqual([expect.stringMatching('replica-missing')]);

    await (remedy === 'adopt' ? adoptCopy(deps, REQUEST, openCopy()) : discardLost(deps, REQUEST));

    await scenario.waitUntilHealthy(coordinator);
    if (remedy === 'adopt') await scenario.waitUntilComplete(NAME);
    expect([await fsck(true), await read()]).toEqual([[], remedy === 'adopt' ? true : null]);
    await scenario.waitUntilSwept();
  }),
);

test('an object is not discarded while a node that is down may have the missing shard', () =>
  run('2+1', async ({ scenario, coordinator, deps, fsck, read, get, nodes }) => {
    const [down = 0, damaged = 0] = [0, 1, 2].filter((index) => nodes[index] !== coordinator);
    get(down)[0].crash();
    corruptCell(...get(damaged), 1);

    expect(await fsck(true)).toEqual([expect.stringMatching(/^unavailable no-quorum/)]);
    await expect(discardLost(deps, REQUEST)).rejects.toMatchObject({ code: 'DHT_ERR_NO_QUORUM' });

    get(down)[0].start();
    await scenario.waitUntilComplete(NAME);
    expect(await read()).toBe(true);
  }));
