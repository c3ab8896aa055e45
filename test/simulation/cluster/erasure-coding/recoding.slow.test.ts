/** Online conversion between copies and erasure codes, and the recoding of bodies written during an outage (C7). */
import { expect, jest, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { getNamePosition, objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { getLinkPrefix } from '../../../../src/common/domain/ids.ts';
import type { Registers } from '../../../../src/common/domain/registers/register-update.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { createAdminUser } from '../../../../src/iam/access/principal.ts';
import type { ObjectModel } from '../../../../src/model/object-model.ts';
import type { FoundObject } from '../../../../src/model/objects/object-reader.ts';
import type { OutboxEvent } from '../../../../src/model/records/records.ts';
import { formatRowName } from '../../../../src/model/records/row-names.ts';
import { KeyRegisters } from '../../../../src/model/transaction/key-registers.ts';
import { readAllBytes } from '../../../../src/model/uploads/upload-data.ts';
import type { NodeService } from '../../../../src/node/status/node-service.ts';
import { CodedScenario, generateText, isShardEnd } from '../../../support/coded-scenario.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { KEY_BITS, Scenario } from '../../../support/scenario.ts';
import { forgeShard } from '../../../support/shard-damage.ts';
import { BUCKET, buildPut, LEGAL_HOLD, PLAIN_OBJECT } from '../../../support/store-fixture.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';
import { flipEverywhere } from '../../harness/body-damage.ts';
import { findGarbage } from '../../harness/checkers/orphaned-files.ts';
import { runS3Cluster } from '../../harness/s3/s3-cluster-run.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { FAST_RECODER, FAST_SWEEPERS, SIM_BODIES } from '../../harness/sim-tuning.ts';
import { runOnNodes } from '../run-scenario.ts';
import { peek } from '../../../support/peek.ts';

const toBody = (label: string): string => generateText(label, 140_001);

/** Returns every k that some running node stores. */
function listDataShards(nodes: readonly SimNode[]): number[] {
  const totals = nodes.flatMap((node) => node.instance()?.store.totals() ?? []);
  return [...new Set(totals.flatMap(({ fileBodies }) => fileBodies.flatMap(({ count }, k) => (count > 0 ? k : []))))];
}

async function waitUntilConverted(scenario: Scenario, service: NodeService, k: number, n: number): Promise<void> {
  const describe = (): string => {
    const { replicationFactor, isSettled } = service.ring();
    return `k = ${listDataShards(scenario.cluster.nodes()).join()}, n = ${replicationFactor}, settled = ${isSettled}`;
  };
  if (!(await scenario.sim.waitUntil(() => describe() === `k = ${k}, n = ${n}, settled = true`, 60_000, 100)))
    throw new Error(`The conversion did not finish: ${describe()}`);
}

async function open(model: ObjectModel, key: string, versionId: string | null): Promise<FoundObject> {
  const options = { versionId, customerKey: null, wantBody: true } as const;
  const request = { principal: createAdminUser('anna'), action: 's3:GetObject', conditionValues: () => [] } as const;
  const authz = await model.authorizer.authorize(request, await model.buckets.get(BUCKET), key);
  const found = await model.reader.get(assertDefined(authz, 'an authorization'), options);
  if (found.kind === 'absent') throw new Error(`${key} is absent`);
  return found;
}

async function read(found: FoundObject): Promise<string> {
  return String(await readAllBytes(found.open({ offset: 0, length: found.version.content.size })));
}

/** Stores one object of each kind, and returns a function that describes all that a client can see of them. */
async function storeObjects(model: ObjectModel): Promise<() => Promise<unknown>> {
  const { objects, uploads } = model;
  const put = async (key: string, request = buildPut(toBody(key))): Promise<readonly [string, string]> => [
    key,
    (await objects.put(authorizeOwner(BUCKET, key), request)).version.id,
  ];
  const versions = [await put('versions', buildPut(toBody('first'))), await put('versions'), await put('shared')];
  for (let i = 0; i < 2; i++) {
    const request = { ...PLAIN_OBJECT, checksumAlgorithm: null };
    const copy = await objects.copy(authorizeOwner(BUCKET, 'shared'), await open(model, 'shared', null), request);
    versions.push(['shared', copy.version.id]);
  }
  versions.push(await put('locked', buildPut(toBody('locked'), LEGAL_HOLD)), await put('small', buildPut('small')));
  versions.push(await put('encrypted', { ...buildPut(toBody('encrypted')), encryption: { kind: 'sse-s3' } }));
  const authz = authorizeOwner(BUCKET, 'multipart');
  const upload = await uploads.create(authz, { ...PLAIN_OBJECT, owner: 'anna', checksum: null });
  const data = Buffer.from(generateText('part', 1_100_000));
  await uploads.putPart(upload, 1, { body: { data, checksumAlgorithm: null }, customerKey: null });
  const completed = await uploads.complete(authz, upload.id, { parts: [{ number: 1, etag: null, checksum: null }] });
  versions.push(['multipart', completed.id]);
  return () =>
    Promise.all(
      versions.map(async ([key, id]) => {
        const found = await open(model, key, id);
        return { version: found.version, revision: found.revision, text: await read(found) };
      }),
    );
}

/** Overwrites a key if its version token is unchanged, and deletes the new version, which promotes the old one. */
async function overwriteAndUndo(model: ObjectModel, label: string): Promise<void> {
  const authz = authorizeOwner(BUCKET, 'busy');
  const before = await open(model, 'busy', null);
  const precondition = { id: label, holds: (_: unknown, revision: string) => revision === before.revision };
  const { version } = await model.objects.put(authz, { ...buildPut(toBody(label)), precondition });
  await model.objects.deleteVersion(authz, version.id, { bypassesGovernance: false });
  expect(await read(await open(model, 'busy', null))).toBe(toBody('busy'));
}

/** No consumer is registered, so every event of these keys stays in their heads. */
function listEvents(registers: Registers): Promise<(readonly OutboxEvent[])[]> {
  const list = async (key: string): Promise<readonly OutboxEvent[]> =>
    (await new KeyRegisters(registers, `${BUCKET}/${key}`).readHead()).head.events;
  return Promise.all(['versions', 'shared', 'locked', 'encrypted', 'multipart'].map(list));
}

function countFiles(nodes: readonly SimNode[], key: string): number {
  const prefixes = nodes.flatMap((node) => {
    const store = assertDefined(node.instance(), 'a process').store;
    const entries = peek(store)
      .listNames()
      .filter(({ name }) => name.includes(`${BUCKET}/${key}`));
    const bodies = entries
      .filter(({ size }) => size > 0)
      .flatMap((entry) => peek(store).getSummary(entry.key)?.bodyId ?? []);
    return bodies.map(getLinkPrefix);
  });
  return new Set(prefixes).size;
}

test('converts three copies to 2+1, to 4+2 and back, under load and crashes, invisibly to clients', () =>
  runOnNodes(
    6,
    async (scenario, nodes) => {
      const { service } = scenario.getInstance(assertDefined(nodes[0], 'a node'));
      const { clock, random } = scenario.sim;
      const registers = service.objects;
      const { ciphers } = createTestEncryption(registers, { clock, random: random.fork('model') });
      const model = createTestObjectStore(new MemoryObjects(), 'node', clock, { registers, ciphers });
      const settings = { owner: 'anna', versioning: 'enabled', objectLock: { default: null } } as const;
      const subscriptions = [{ id: 'webhook', kind: 'events' }] as const;
      await model.buckets.create(BUCKET, { ...settings, subscriptions }, true);
      const describeObjects = await storeObjects(model);
      await model.objects.put(authorizeOwner(BUCKET, 'busy'), buildPut(toBody('busy')));
      const original = await describeObjects();
      const originalEvents = await listEvents(registers);
      expect(originalEvents.flat()).not.toEqual([]);
      const steps = [
        ['2+1', 2, 3],
        ['4+2', 4, 6],
        ['none', 1, 3],
      ] as const;
      for (const [i, [code, k, n]] of steps.entries()) {
        await scenario.waitUntilHealthy(scenario.getNode('node:1'));
        expect(await service.changeTopology({ code, acceptFewerReplicas: true })).toMatchObject({ outcome: 'applied' });
        const crash = async (): Promise<void> => {
          const victim = assertDefined(nodes[i + 1], 'a node');
          await scenario.waitUntil(() => listDataShards([victim]).includes(k), 'a body has the new code');
          victim.crash();
          await scenario.sleep(2_000);
          victim.start();
        };
        const load = async (): Promise<void> => {
          for (let round = 0; round < 12; round++) await overwriteAndUndo(model, `${code} ${round}`);
        };
        await Promise.all([crash(), load(), describeObjects()]);
        await waitUntilConverted(scenario, service, k, n);
        await scenario.waitUntilQuiescent();
        expect(await describeObjects()).toEqual(original);
        expect(await listEvents(registers)).toEqual(originalEvents);
        expect(['versions', 'shared'].map((key) => countFiles(nodes, key))).toEqual([2, 1]);
      }
      await scenario.sim.waitUntil(() => findGarbage(nodes).length === 0, 60_000, 500);
      expect(findGarbage(nodes)).toEqual([]);
    },
    new Scenario(ALL_RULES, { ...FAST_SWEEPERS, ...FAST_RECODER }),
  ));

test('the S3 history stays correct while the code changes under faults', async () => {
  const report = await runS3Cluster(3, {}, { dataShards: 2, parityShards: 2 }, true);
  expect(report.violation).toBeNull();
  expect(report.counts['conversions']).toBeGreaterThan(0);
});

test('a body written during an outage is recoded once the node returns', async () => {
  const scenario = new CodedScenario('2+1', { tuning: FAST_RECODER });
  const violations = await scenario.runOnCluster(async (nodes) => {
    const [a, , c] = nodes as [SimNode, SimNode, SimNode];
    c.crash();
    await scenario.sleep(12_000);
    await scenario.put(a, 'file', generateText('file'));
    await scenario.sleep(5_000);
    expect(listDataShards(nodes)).toEqual([1]);
    c.start();
    await waitUntilConverted(scenario, scenario.getInstance(a).service, 2, 3);
    expect(await scenario.get(c, 'file')).toBe(generateText('file'));
  });
  expect(violations).toEqual([]);
});

test('a download continues after its body was recoded and the old one was deleted', async () => {
  const scenario = new CodedScenario('2+1', { tuning: FAST_RECODER });
  const text = generateText('file', 100 * SIM_BODIES.chunkBytes);
  const violations = await scenario.runOnCluster(async (nodes) => {
    const node = assertDefined(nodes[0], 'a node');
    const { service } = scenario.getInstance(node);
    await scenario.put(node, 'file', text);
    for (const [code, k] of [
      ['none', 1],
      ['2+1', 2],
    ] as const) {
      const found = await service.objects.get({ name: 'file', wantBody: true });
      if (found.kind !== 'found') throw new Error(found.kind);
      const reader = found.open({ offset: 0, length: text.length });
      const start = String(await reader.next());
      await service.changeTopology({ code, acceptFewerReplicas: true });
      await waitUntilConverted(scenario, service, k, 3);
      await scenario.waitUntilSwept();
      // A deleted file stays open for 20 s after its last read.
      await scenario.sleep(30_000);
      expect(start + String(await readAllBytes(reader))).toBe(text);
    }
  });
  expect(violations).toEqual([]);
});

test('a lost body blocks no other, but keeps the replicas of its code until it is deleted', async () => {
  const scenario = new CodedScenario('3+2', { tuning: FAST_RECODER });
  const violations = await scenario.runOnCluster(async (nodes) => {
    const node = assertDefined(nodes[0], 'a node');
    const { service } = scenario.getInstance(node);
    const names = Array.from({ length: 10 }, (_, i) => `file ${i}`);
    for (const name of [...names, 'lost']) await scenario.put(node, name, generateText(name));
    await scenario.waitUntilComplete('lost');
    for (const each of nodes) each.expectLostBodies();
    flipEverywhere(nodes, assertDefined(scenario.getSummary(node, 'lost')?.bodyId, 'a body'), 1);
    await service.changeTopology({ code: '2+1', acceptFewerReplicas: true });
    await scenario.sleep(20_000);
    expect(names.map((name) => scenario.getSummary(node, name)?.dataShards)).toEqual(names.map(() => 2));
    expect(await scenario.getStatus(node)).toMatchObject({
      replicationFactor: 5,
      coding: { recoding: { objectsLeft: 1 } },
    });
    await scenario.remove(node, 'lost');
    await waitUntilConverted(scenario, service, 2, 3);
    for (const name of names) expect(await scenario.get(node, name)).toBe(generateText(name));
  });
  expect(violations).toEqual([]);
});

test('a body that the narrowing has overlooked is recoded while a dead replica is being replaced', async () => {
  const scenario = new CodedScenario('3+2', { tuning: FAST_RECODER });
  const violations = await scenario.runOnCluster(async () => {
    const [owner, node] = scenario.listReplicas('file') as [SimNode, SimNode];
    const { service } = scenario.getInstance(node);
    const commit = scenario.hold((message) => message.kind === 'prepare' && message.name === 'file');
    const put = scenario.put(node, 'file', generateText('file'));
    await scenario.waitUntil(() => commit.messages.length > 0, 'the body is uploaded');
    const uploads = scenario.hold(isShardEnd);
    const narrowing = scenario.hold((message) => message.kind === 'layout-accept' && message.value.replicas === 3);
    await service.changeTopology({ code: '2+1', acceptFewerReplicas: true });
    await scenario.waitUntil(() => narrowing.messages.length > 0, 'no member reports a wide body');
    commit.release();
    await put;
    narrowing.release();
    await scenario.waitUntil(() => scenario.cluster.newestLayout()?.phase === 'moving', 'the sets are shrinking');
    owner.wipe([node.name]);
    uploads.drop();
    owner.start();
    await waitUntilConverted(scenario, service, 2, 3);
    expect(await scenario.get(node, 'file')).toBe(generateText('file'));
  });
  expect(violations).toEqual([]);
});

test('an intact version is not linked to one that was lost since its recoding', async () => {
  const scenario = new CodedScenario('2+2', { tuning: FAST_RECODER });
  const violations = await scenario.runOnCluster(async (nodes) => {
    const node = assertDefined(nodes[0], 'a node');
    const { service } = scenario.getInstance(node);
    const [lost = '', slow = '', intact = ''] = ['1', '2', '3']
      .map((id) => formatRowName('file', { table: 'version', id }))
      .sort((a, b) => objectKey(a, KEY_BITS).localeCompare(objectKey(b, KEY_BITS)));
    for (const name of [lost, slow, intact]) await scenario.put(node, name, generateText(String(name === slow)));
    const upload = scenario.hold((message) => isShardEnd(message) && message.name === slow);
    await service.changeTopology({ code: '3+1', acceptFewerReplicas: true });
    await scenario.waitUntil(() => upload.messages.length > 0, 'the first version is recoded');
    for (const each of nodes) each.expectLostBodies();
    flipEverywhere(nodes, assertDefined(scenario.getSummary(node, lost)?.bodyId, 'a body'), 1);
    await expect(scenario.get(node, lost)).rejects.toThrow();
    await scenario.sleep(1_500);
    upload.release();
    await waitUntilConverted(scenario, service, 3, 4);
    expect(await scenario.get(node, intact)).toBe(generateText('false'));
  });
  expect(violations).toEqual([]);
});

test('a shard that is wrong despite its checksums is rebuilt, so that its body can be recoded', async () => {
  const scenario = new CodedScenario('2+2', { tuning: FAST_RECODER });
  const violations = await scenario.runOnCluster(async () => {
    const node = assertDefined(scenario.listReplicas('file')[0], 'a replica');
    const { service } = scenario.getInstance(node);
    await scenario.put(node, 'file', generateText('file'));
    await scenario.waitUntilComplete('file');
    forgeShard(node, assertDefined(scenario.findShard(node, 'file'), 'a shard'), 5);
    await service.changeTopology({ code: '3+1', acceptFewerReplicas: true });
    await waitUntilConverted(scenario, service, 3, 4);
    expect(await scenario.get(node, 'file')).toBe(generateText('file'));
  });
  expect(violations).toEqual([]);
});

test('a token range that ends at the system position is recoded too', async () => {
  const scenario = new Scenario(ALL_RULES, { ...FAST_SWEEPERS, ...FAST_RECODER }, { keyBits: 8, tokensPerNode: 16 });
  const violations = await scenario.run(async () => {
    const [node] = (await scenario.bootstrap(['b:1', 'b:2', 'b:3'])) as [SimNode];
    const { service, layout } = scenario.getInstance(node);
    expect([0, -1].map((i) => layout()?.ranges.at(i)?.end)).toEqual([0, 247]);
    const names = Array.from({ length: 1_000 }, (_, i) => `file ${i}`);
    const name = names.find((each) => getNamePosition(each, 8) > 247);
    await scenario.put(node, assertDefined(name, 'a name in the range'), toBody('file'));
    await service.changeTopology({ code: '2+1', acceptFewerReplicas: true });
    await waitUntilConverted(scenario, service, 2, 3);
  });
  expect(violations).toEqual([]);
});

test.each([0.93, 0.98])('recoding frees space on volumes that are %d full', async (usedFraction) => {
  const scenario = new CodedScenario('2+1', { tuning: FAST_RECODER });
  const violations = await scenario.runOnCluster(async (nodes) => {
    const [a, , c] = nodes as [SimNode, SimNode, SimNode];
    const { service } = scenario.getInstance(a);
    await service.changeTopology({ code: 'none' });
    await scenario.put(a, 'file', generateText('file'));
    await scenario.sleep(5_000);
    // Unlike `fillVolume`, this leaves more than the bytes that no body may use.
    const space = { ...a.disk.space(), totalBytes: 10e9, freeBytes: Math.round(10e9 * (1 - usedFraction)) };
    const spies = nodes.map(({ disk }) => jest.spyOn(disk, 'space').mockReturnValue(space));
    await scenario.sleep(5_000);
    await service.changeTopology({ code: '2+1', acceptFewerReplicas: true });
    await waitUntilConverted(scenario, service, 2, 3);
    expect(await scenario.get(c, 'file')).toBe(generateText('file'));
    for (const spy of spies) spy.mockRestore();
  });
  expect(violations).toEqual([]);
});

test('recoding waits for a full volume that lacks the body, and a link follows a recoded body', async () => {
  const scenario = new CodedScenario('2+1', { tuning: FAST_RECODER });
  const violations = await scenario.runOnCluster(async (nodes) => {
    const [a, , c] = nodes as [SimNode, SimNode, SimNode];
    const { service } = scenario.getInstance(a);
    c.fillVolume(0.98);
    await scenario.sleep(5_000);
    await scenario.put(a, 'file', generateText('file'));
    await scenario.sleep(5_000);
    expect(listDataShards(nodes)).toEqual([1]);
    const found = await service.objects.get({ name: 'file', wantBody: false });
    if (found.kind !== 'found') throw new Error(found.kind);
    c.fillVolume(null);
    await waitUntilConverted(scenario, service, 2, 3);
    await scenario.sleep(5_000);
    const request = { sourceName: 'file', source: found.record, bytes: null, name: 'file', freesSpace: false };
    expect(await service.objects.copyBody(request)).toMatchObject({ body: { descriptor: { dataShards: 2 } } });
  });
  expect(violations).toEqual([]);
});

test('a code is refused without enough nodes or a confirmation', () => {
  const scenario = new Scenario(ALL_RULES);
  return runOnNodes(
    4,
    async (_, nodes) => {
      const { service } = scenario.getInstance(assertDefined(nodes[0], 'a node'));
      await expect(service.changeTopology({ code: '4+2' })).rejects.toThrow('needs 6 nodes');
      expect(await service.changeTopology({ code: 'none' })).toMatchObject({ outcome: 'unchanged' });
      await expect(service.changeTopology({ code: '2+1' })).rejects.toThrow('--accept-fewer-replicas');
      expect(await service.changeTopology({ code: '2+1', dryRun: true })).toMatchObject({ needsConfirmation: true });
      expect(await service.changeTopology({ code: '2+2', dryRun: true })).toMatchObject({ needsConfirmation: false });
      expect(service.ring().coding).toBeUndefined();
      expect(await service.changeTopology({ code: '2+2' })).toMatchObject({ outcome: 'applied' });
      await expect(service.changeTopology({ replicationFactor: 3 })).rejects.toThrow('dht topology code');
    },
    scenario,
  );
});
