/** A key service holds the SSE key of a simulated cluster, through outages, moves and crashes. */
import { expect, jest, test } from '@jest/globals';
import { DEFAULT_SETTINGS } from '../../../../src/config/settings.ts';
import { createGatewayServices, type GatewayServices } from '../../../../src/app/program/gateway-services.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { TaskScope } from '../../../../src/common/pacing/task-scope.ts';
import { SETTINGS_CACHE } from '../../../../src/documents/document-cache.ts';
import { Documents } from '../../../../src/documents/documents.ts';
import { SSE_KEY_NAME } from '../../../../src/documents/reserved-names.ts';
import { getStatus, toProblem } from '../../../../src/maintenance/fsck/problems.ts';
import type { ManagedKey } from '../../../../src/model/encryption/object-cipher.ts';
import {
  changeSseKey,
  describeSseKey,
  findKeyServiceOutage,
  findKeyServiceProblem,
} from '../../../../src/model/encryption/sse-key-admin.ts';
import { EMPTY_SSE_KEY } from '../../../../src/model/encryption/sse-key.ts';
import type { FoundObject } from '../../../../src/model/objects/object-reader.ts';
import { readAllBytes } from '../../../../src/model/uploads/upload-data.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { parseClusterSecret } from '../../../../src/platform/runtime/secrets/cluster-secret.ts';
import { FakeKeyService } from '../../../support/fake-key-service.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { Scenario } from '../../../support/scenario.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { BUCKET, buildPut } from '../../../support/store-fixture.ts';
import { SIM_METER } from '../../harness/sim-meter.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { toCode } from '../model-fixture.ts';
import { runOnThreeNodes } from '../run-scenario.ts';

const CLUSTER_SECRET = parseClusterSecret('5f0c7a1e9b3d48c6a2e4f8071d6b93ca');
const CACHE_MS = 8_000;
const UNAVAILABLE = 'DHT_ERR_KEY_UNAVAILABLE';
const SSE_S3 = { kind: 'sse-s3' } as const;
const PAYROLL = { kind: 'sse-kms', keyId: 'payroll' } as const;

/** The services of one process, with empty caches. Each object contains its own name. */
class Gateway {
  readonly services: GatewayServices;

  constructor(scenario: Scenario, simNode: SimNode, service: FakeKeyService | null) {
    const { clock, random } = scenario.sim;
    const node = scenario.getInstance(simNode).service as DhtNode;
    this.services = createGatewayServices(DEFAULT_SETTINGS, {
      ...{ scope: new TaskScope(clock, silentLog), clock, log: silentLog, meter: SIM_METER, audit: null },
      random: random.fork(`services ${random.hex(4)}`),
      node: () => node,
      isInMaintenance: () => false,
      clusterSecret: () => CLUSTER_SECRET,
      keyService: service && { service, cacheMs: CACHE_MS },
    });
  }

  /** Returns the ETag, or the error code. */
  put(key: string, encryption: ManagedKey | null): Promise<string> {
    const result = this.services.store.objects.put(authorizeOwner(BUCKET, key), { ...buildPut(key), encryption });
    return result.then(({ version }) => version.content.etag, toCode);
  }

  async open(key: string): Promise<FoundObject> {
    const { buckets, reader } = this.services.store;
    const authz = Object.assign(authorizeOwner(BUCKET, key), { bucketId: (await buckets.get(BUCKET)).id });
    const options = { wantBody: true, versionId: null, customerKey: null } as const;
    const found = await reader.get(authz, options);
    if (found.kind === 'absent') throw new Error(`${key} is absent`);
    return found;
  }

  /** Returns each body, or the error code. */
  read(...keys: readonly string[]): Promise<string[]> {
    const readBody = async (found: FoundObject): Promise<string> =>
      String(await readAllBytes(found.open({ offset: 0, length: found.version.content.size })));
    return Promise.all(keys.map((key) => this.open(key).then(readBody).catch(toCode)));
  }

  /** Returns the holder, or the error code. */
  change(change: Parameters<typeof changeSseKey>[1]): Promise<string> {
    return changeSseKey(this.services.kmsKeys, change).then(({ holder }) => holder, toCode);
  }
}

interface Fixture {
  readonly scenario: Scenario;
  readonly nodes: readonly [SimNode, SimNode, SimNode];
  readonly vault: FakeKeyService;
  readonly start: (service?: FakeKeyService | null, node?: SimNode) => Gateway;
}

/** An `existing` cluster has the objects "old-s3" and "old-kms" from before it had a key service. */
function run(age: 'new' | 'existing', steps: (fixture: Fixture) => Promise<void>, base?: Scenario): Promise<void> {
  return runOnThreeNodes(async (scenario, nodes) => {
    const vault = new FakeKeyService(scenario.sim.clock);
    const start: Fixture['start'] = (service = vault, node = nodes[0]) => new Gateway(scenario, node, service);
    const first = start(null);
    await first.services.store.buckets.create(BUCKET, { owner: 'anna' }, true);
    if (age === 'existing') {
      await first.services.kmsKeys.create('payroll');
      await Promise.all([first.put('old-s3', SSE_S3), first.put('old-kms', PAYROLL)]);
    }
    await steps({ scenario, nodes, vault, start });
  }, base);
}

test('a new cluster uses the service, and an outage fails only encrypted data, after the cache time', () =>
  run('new', async ({ scenario, nodes, vault, start }) => {
    const gateway = start();
    const { identities, kmsKeys, store } = gateway.services;
    vault.isDown = true;
    await identities.saveUser({ name: 'anna', grants: [], mayCreateBuckets: false, roles: [] }, 'create');
    const { id, secret } = await identities.createKey('anna', { credential: null, expiresMs: null });
    expect(await gateway.put('early', SSE_S3)).toBe(UNAVAILABLE);
    vault.isDown = false;
    const [etag] = await Promise.all(nodes.map((node, i) => start(vault, node).put(`s3-${i}`, SSE_S3)));
    expect(await findKeyServiceProblem(kmsKeys.sseKey)).toBeNull();
    await kmsKeys.create('payroll');
    await gateway.put('kms', PAYROLL);
    await kmsKeys.setEnabled('aws/s3', true);
    expect(await describeSseKey(kmsKeys)).toMatchObject({ holder: 'vault', versions: [{}], warnings: [] });

    vault.isDown = true;
    await scenario.sleep(CACHE_MS * 0.75);
    expect(await gateway.read('s3-0', 'kms')).toEqual(['s3-0', 'kms']);
    await scenario.sleep(CACHE_MS * 0.25);
    for (const each of [gateway, start(), start(null)]) {
      expect(await each.read('s3-0', 'kms')).toEqual([UNAVAILABLE, UNAVAILABLE]);
      expect([await each.put('x', SSE_S3), await each.put('x', PAYROLL)]).toEqual([UNAVAILABLE, UNAVAILABLE]);
      await each.put('plain', null);
      expect(await each.read('plain')).toEqual(['plain']);
      expect(await each.services.findAccessKey(id)).toMatchObject({ secret });
      const authz = Object.assign(authorizeOwner(BUCKET, ''), { bucketId: (await store.buckets.get(BUCKET)).id });
      const request = { prefix: 's3-0', delimiter: null, limit: 1, after: null };
      expect((await each.services.store.listings.listKeys(authz, request)).objects[0]?.version.content.etag).toBe(etag);
    }
    expect(await kmsKeys.setEnabled('aws/s3', false)).toMatchObject({ isEnabled: false });
    await expect(gateway.open('x')).rejects.toThrow('absent');
    expect(getStatus(toProblem(await gateway.open('kms').catch((error: unknown) => error)))).toBe('unverifiable');
    expect(await findKeyServiceOutage(kmsKeys.sseKey)).toContain('sealed');
    vault.isDown = false;
    expect(await findKeyServiceOutage(kmsKeys.sseKey)).toBeNull();
    expect(await gateway.read('s3-1', 's3-2', 'kms')).toEqual(['s3-1', 's3-2', 'kms']);
  }));

test('requests share one unwrap, and wait neither for a refresh nor for a service that has just failed', () =>
  run('new', async ({ scenario, vault, start }) => {
    await start().put('a', SSE_S3);
    const gateway = start();
    const { clock } = scenario.sim;
    const expectQuick = async (result: string): Promise<void> => {
      const startMs = clock.nowMs();
      expect(await gateway.read('a')).toEqual([result]);
      expect(clock.nowMs() - startMs).toBeLessThan(vault.latencyMs);
    };
    [vault.unwrapCount, vault.latencyMs] = [0, 1_000];
    expect(await gateway.read('a', 'a', 'a')).toEqual(['a', 'a', 'a']);
    expect(vault.unwrapCount).toBe(1);
    for (let i = 0; i < 3; i++) await scenario.sleep(CACHE_MS * 0.6).then(() => expectQuick('a'));
    vault.isDown = true;
    await scenario.sleep(CACHE_MS);
    await gateway.read('a');
    await expectQuick(UNAVAILABLE);
  }));

test('a move needs a service that unwraps what it wrapped', () =>
  run('existing', async ({ vault, start }) => {
    const gateway = start();
    vault.isFaulty = true;
    expect(await gateway.change({ isExternal: true })).toBe(UNAVAILABLE);
    expect(await findKeyServiceProblem(gateway.services.kmsKeys.sseKey)).toContain('dht sse-key move vault');
    expect(await start(null).read('old-s3', 'old-kms')).toEqual(['old-s3', 'old-kms']);
  }));

test('the key moves to the service, is rotated and rewrapped, and moves back', () =>
  run('existing', async ({ vault, start }) => {
    const gateway = start();
    const isNewest = async (key: string) => (await gateway.open(key)).cipher?.satisfies(SSE_S3);
    const all = ['old-s3', 'old-kms', 'first', 'second'];
    expect(await gateway.change({ isExternal: true })).toBe('vault');
    await gateway.put('first', SSE_S3);
    expect([await isNewest('old-s3'), await isNewest('first')]).toEqual([false, true]);
    // A copy through a node without the service must not keep the old key either.
    expect(await (await start(null).open('old-s3')).cipher?.satisfies(SSE_S3)).toBe(false);
    await gateway.change({ addsVersion: true });
    await gateway.put('second', SSE_S3);
    expect(await isNewest('first')).toBe(false);
    expect(await start(null).read(...all)).toEqual(['old-s3', UNAVAILABLE, UNAVAILABLE, UNAVAILABLE]);
    vault.version = 2;
    await gateway.change({});
    vault.minVersion = 2;
    expect(await start().read(...all)).toEqual(all);

    vault.isDown = true;
    expect(await gateway.change({ isExternal: false })).toBe(UNAVAILABLE);
    vault.isDown = false;
    expect(await gateway.change({ isExternal: false })).toBe('cluster');
    expect(await start(null).read(...all)).toEqual(all);
    await gateway.change({ isExternal: true });
    expect(await isNewest('second')).toBe(false);

    // The service has lost its key.
    vault.minVersion = vault.version = 3;
    expect(await gateway.change({ isExternal: false, force: true })).toBe('cluster');
    await start(null).put('third', SSE_S3);
    expect(await start(null).read('second', 'third')).toEqual([UNAVAILABLE, 'third']);
    vault.minVersion = 2;
    expect(await start().read(...all)).toEqual(all);
  }));

test('after a forced move back, the status says that versions still need the service', () =>
  run('new', async ({ start }) => {
    await start().put('a', SSE_S3);
    await start(null).change({ isExternal: false, force: true });
    const stillHeld = expect.stringContaining('Vault still holds');
    for (const { services } of [start(), start(null)])
      expect((await describeSseKey(services.kmsKeys)).warnings).toEqual([stillHeld]);
    expect(await findKeyServiceProblem(start().services.kmsKeys.sseKey)).toEqual(stillHeld);
    await start().change({ isExternal: false });
    expect((await describeSseKey(start(null).services.kmsKeys)).warnings).toEqual([]);
  }));

test('a node with another key name is told which one wrapped the key', () =>
  run('new', async ({ scenario, vault, start }) => {
    await start().put('a', SSE_S3);
    const other = Object.assign(new FakeKeyService(scenario.sim.clock), { id: 'transit/other', isDown: true });
    expect(await findKeyServiceOutage(start(other).services.kmsKeys.sseKey)).toContain(
      `wrapped by ${vault.id}, but this node uses transit/other`,
    );
  }));

test('the time in the warning about older objects covers the nodes that have yet to see the move', () =>
  run('existing', async ({ scenario, nodes, vault, start }) => {
    const [late, mover] = [start(vault, nodes[1]), start()];
    await late.put('before', SSE_S3);
    await mover.change({ isExternal: true });
    const writtenMs = scenario.sim.clock.wallNow();
    await late.put('after', SSE_S3);
    expect(await start(null).read('after')).toEqual(['after']);
    expect((await mover.services.kmsKeys.sseKey.read())?.movedMs).toBeGreaterThan(writtenMs);
  }));

test('reading an object that is not under the SSE key does not wait for its record', () =>
  run('existing', async ({ start }) => {
    const read = jest.spyOn(Documents.prototype, 'read');
    expect(await start(null).read('old-s3', 'old-kms')).toEqual(['old-s3', 'old-kms']);
    const names = read.mock.calls.map(([name]) => name);
    read.mockRestore();
    expect(names).not.toContain(SSE_KEY_NAME);
  }));

test('an export needs no service, reveals no key without it, and restores a lost SSE key', () =>
  run('existing', async ({ scenario, nodes, vault, start }) => {
    const { configBackup, kmsKeys } = start().services;
    const importFile = async (file: Awaited<ReturnType<typeof configBackup.export>>): Promise<string[]> => {
      const request = { file, secrets: [], dryRun: false, offset: 0 };
      const { entries } = await start().services.configBackup.import(request, () => undefined);
      return entries.filter(({ outcome }) => outcome !== 'unchanged').map(({ outcome, name }) => `${outcome} ${name}`);
    };
    const before = await configBackup.export();
    await start().change({ isExternal: true });
    await start().put('new', SSE_S3);
    expect(await importFile(before)).toEqual([]);
    const { key } = await kmsKeys.getMaterial('payroll', 1);
    expect(JSON.stringify(await kmsKeys.exportAll())).not.toContain(key.toString('hex'));
    vault.isDown = true;
    const file = await configBackup.export();
    await new Documents(scenario.getInstance(nodes[0]).service.objects).remove(SSE_KEY_NAME, { kind: 'none' });
    expect(await importFile(file)).toEqual(['created SSE key']);
    expect(await start().read('new', 'old-kms')).toEqual([UNAVAILABLE, UNAVAILABLE]);
    vault.isDown = false;
    expect(await start().read('new', 'old-kms')).toEqual(['new', 'old-kms']);
  }));

test('a node without the service does not use the master key before the first version exists', () =>
  run('new', async ({ vault, start }) => {
    vault.isDown = true;
    expect(await start().put('a', SSE_S3)).toBe(UNAVAILABLE);
    expect(await start(null).put('a', SSE_S3)).toBe(UNAVAILABLE);
    await expect(start(null).services.kmsKeys.create('payroll')).rejects.toMatchObject({ code: UNAVAILABLE });
  }));

test('a wrong key from the service is an outage, and encrypts nothing', () =>
  run('new', async ({ vault, start }) => {
    await start().put('a', SSE_S3);
    vault.isFaulty = true;
    expect([await start().put('b', SSE_S3), ...(await start().read('a'))]).toEqual([UNAVAILABLE, UNAVAILABLE]);
    expect(await start().change({ isExternal: false })).toBe(UNAVAILABLE);
    vault.isFaulty = false;
    expect(await start().read('a')).toEqual(['a']);
  }));

test('an imported SSE key does not claim the objects that the cluster already has', () =>
  run('existing', async ({ start }) => {
    const { kmsKeys } = start().services;
    await kmsKeys.sseKey.import(EMPTY_SSE_KEY);
    expect((await describeSseKey(kmsKeys)).warnings).toContainEqual(expect.stringContaining('objects from before'));
  }));

test('no acknowledged object is lost to moves under load, crashes and outages', () =>
  run('existing', async ({ scenario, nodes, vault, start }) => {
    const [a, b, c] = nodes;
    const acknowledged = ['old-s3', 'old-kms'];
    const state = { isRunning: true };
    const write = async (gateway: Gateway, encryption: ManagedKey): Promise<void> => {
      for (let i = 0; state.isRunning; i++) {
        const key = `${encryption.kind}-${i}`;
        if (!(await gateway.put(key, encryption)).startsWith('DHT_ERR')) acknowledged.push(key);
        if (i % 8 === 0) await gateway.services.kmsKeys.rotate('payroll').catch(toCode);
        await scenario.sleep(300);
      }
    };
    await start().services.kmsKeys.create('other');
    const writers = [write(start(vault, b), SSE_S3), write(start(vault, c), PAYROLL)];
    const changes = [{ isExternal: true }, { addsVersion: true }, { isExternal: false }];
    for (let round = 0; round < 12; round++) {
      // The crash comes later in each round, so that it interrupts another step.
      void start()
        .change(assertDefined(changes[round % changes.length], 'a change'))
        .catch(() => undefined);
      await scenario.sleep(20 + round * 30);
      vault.isDown = round % 4 === 3;
      await scenario.restartAll([a]);
      vault.isDown = false;
    }
    expect(await start().change({ isExternal: true })).toBe('vault');
    await scenario.sleep(SETTINGS_CACHE.maxAgeMs);
    const earlierCount = acknowledged.length + writers.length;
    await scenario.sleep(2_000);
    state.isRunning = false;
    await Promise.all(writers);
    expect(await start().read(...acknowledged)).toEqual(acknowledged);
    expect(new Set(await start(null).read('old-kms', ...acknowledged.slice(earlierCount)))).toEqual(
      new Set([UNAVAILABLE]),
    );
    expect(acknowledged.length).toBeGreaterThan(earlierCount + 4);
  }));
