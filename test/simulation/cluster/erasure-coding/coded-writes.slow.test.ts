/** Uploads, links and restaging on coded clusters. Source: docs/internals/erasure-coding/writes.md#writes. */
import { describe, expect, jest, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { Registers, StagedBody, StageOutcome } from '../../../../src/common/domain/registers/register-update.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { forgeShard } from '../../../support/shard-damage.ts';
import {
  commitBody,
  copyToRow,
  createModel,
  getRowName,
  readRegister,
  readText,
  requireStaged,
  stageText,
} from '../../../support/staged-writes.ts';
import { BUCKET, buildPut } from '../../../support/store-fixture.ts';
import { flipEverywhere } from '../../harness/body-damage.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { SIM_BODIES } from '../../harness/sim-tuning.ts';

const { chunkBytes } = SIM_BODIES;
const TEXT = generateText('body', 20 * chunkBytes + 5);
/** Time for every node to suspect a peer, or to learn that its volume is full. */
const PROPAGATION_MS = 6_000;

interface Cast {
  readonly scenario: CodedScenario;
  readonly nodes: readonly SimNode[];
  readonly coordinator: SimNode;
  readonly registers: Registers;
  /** Two replicas other than the coordinator. */
  readonly victim: SimNode;
  readonly other: SimNode;
}

async function run(code: string, script: (cast: Cast) => Promise<void>): Promise<void> {
  const scenario = new CodedScenario(code);
  const violations = await scenario.runOnCluster((nodes) => {
    const [coordinator, victim, other] = nodes as [SimNode, SimNode, SimNode];
    const registers = scenario.getInstance(coordinator).service.objects;
    return script({ scenario, nodes, coordinator, registers, victim, other });
  });
  expect(violations).toEqual([]);
}

/** Stages TEXT as "x", and runs `interrupt` when half of it has been read. */
function stageInterrupted(registers: Registers, interrupt: () => unknown): Promise<StageOutcome> {
  let offset = 0;
  return registers.stage('x', {
    next: async () => {
      if (offset === 10 * chunkBytes) await interrupt();
      const chunk = Buffer.from(TEXT.slice(offset, (offset += chunkBytes)));
      return chunk.length === 0 ? null : chunk;
    },
  });
}

async function expectCommit({ registers }: Cast, body: StagedBody, dataShards: number): Promise<void> {
  expect((await commitBody(registers, body)).kind).toBe('written');
  const stored = await readText(registers, body.name);
  expect([stored.text === TEXT, stored.dataShards]).toEqual([true, dataShards]);
  expect((await readRegister(registers, body.name)).record.body).toEqual(body.descriptor);
}

/** Reports large volumes, whose remaining space is too little for clients but exceeds the store's fixed reserve. */
async function fillVolumes({ scenario }: Cast, nodes: readonly SimNode[]): Promise<void> {
  for (const { disk } of nodes)
    jest.spyOn(disk, 'space').mockReturnValue({ ...disk.space(), totalBytes: 2 ** 32, freeBytes: 2 ** 27 });
  await scenario.sleep(PROPAGATION_MS);
}

describe('a coded upload', () => {
  test.each(['2+1', '4+2'])('gives each replica of %s its shard, at sizes around stripe boundaries', async (code) => {
    await run(code, async ({ scenario, coordinator, victim }) => {
      const stripeBytes = scenario.code.dataShards * chunkBytes;
      const fetches = scenario.hold(({ kind }) => kind === 'chunk-fetch');
      const sizes = [SIM_BODIES.inlineBytesMax + 1, chunkBytes + 1, stripeBytes - 1, stripeBytes, 2 * stripeBytes + 1];
      for (const size of sizes) {
        expect(await scenario.put(coordinator, `${size}`, generateText('v', size))).toBe('stored');
        await scenario.waitUntilComplete(`${size}`);
        expect(scenario.findShard(victim, `${size}`)?.length).toBe(Math.ceil(size / scenario.code.dataShards));
      }
      expect(fetches.messages).toEqual([]);
      fetches.drop();
      for (const size of sizes) expect(await scenario.get(victim, `${size}`)).toBe(generateText('v', size));
    });
  });

  test.each([
    ['2+1', 1],
    ['4+2', 3],
  ])('on %s lowers k to %d without delay if a replica is known to be down', async (code, dataShards) => {
    await run(code, async (cast) => {
      const { scenario, registers, victim } = cast;
      victim.crash();
      await scenario.sleep(PROPAGATION_MS);
      const startMs = scenario.sim.clock.nowMs();
      await expectCommit(cast, await stageText(registers, 'x', TEXT), dataShards);
      expect(scenario.sim.clock.nowMs() - startMs).toBeLessThan(1_500);
    });
  });

  test.each(['2+1', '2+2'])('on %s does not wait for a replica that refuses connections', async (code) => {
    await run(code, async ({ scenario, registers, victim }) => {
      const startMs = scenario.sim.clock.nowMs();
      requireStaged(await stageInterrupted(registers, () => victim.crash()));
      expect(scenario.sim.clock.nowMs() - startMs).toBeLessThan(1_500);
    });
  });

  test('waits for a replica that stalls briefly, so that it needs no rebuild', async () => {
    await run('2+2', async (cast) => {
      const { scenario, registers, victim } = cast;
      const stall = (): void => {
        victim.pause();
        void scenario.sleep(1_000).then(() => victim.resume());
      };
      const body = requireStaged(await stageInterrupted(registers, stall));
      await scenario.sleep(500);
      expect(scenario.listShards(victim).map(({ bodyId }) => bodyId)).toEqual([body.descriptor.bodyId]);
    });
  });

  test.each([
    ['2+1', 1, 'crash', 1],
    ['2+1', 1, 'pause', 1],
    ['4+2', 1, 'crash', 4],
    ['4+2', 2, 'crash', 2],
  ] as const)('on %s survives when %d replicas %s midway, with k = %d', async (code, count, fault, dataShards) => {
    await run(code, async (cast) => {
      const victims = cast.nodes.slice(1, 1 + count);
      const outcome = await stageInterrupted(cast.registers, () => victims.forEach((node) => node[fault]()));
      await expectCommit(cast, requireStaged(outcome), dataShards);
      for (const node of victims) node[fault === 'pause' ? 'resume' : 'start']();
      await cast.scenario.waitUntilQuiescent();
      await cast.scenario.waitUntilSwept();
    });
  });

  test('is not applied if a replica has died and the others have no space to restage it', async () => {
    await run('2+1', async (cast) => {
      const { registers, victim, other } = cast;
      const body = await stageText(registers, 'x', TEXT);
      await fillVolumes(cast, [other]);
      victim.crash();
      expect(await commitBody(registers, body)).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_DISK_FULL' });
    });
  });

  test('is not applied if fewer than k replicas remain', async () => {
    await run('2+1', async ({ scenario, registers, coordinator, victim, other }) => {
      const outcome = await stageInterrupted(registers, () => [victim.crash(), other.crash()]);
      expect(outcome).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM' });
      await scenario.sleep(100);
      expect(scenario.listShards(coordinator)).toEqual([]);
    });
  });

  test('survives a rebalance that completes meanwhile, and keeps its k', async () => {
    await run('2+1', async (cast) => {
      const { scenario, registers } = cast;
      const bodies = await Promise.all(['w', 'x', 'y', 'z'].map((name) => stageText(registers, name, TEXT)));
      const ids = bodies.map(({ descriptor }) => descriptor.bodyId);
      scenario.join('node:4');
      await scenario.waitUntil(() => scenario.cluster.newestLayout()?.members.length === 4, 'the node joins');
      await scenario.waitUntilQuiescent();
      for (const body of bodies) await expectCommit(cast, body, 2);
      expect(bodies.map(({ descriptor }) => descriptor.bodyId)).not.toEqual(ids);
      await scenario.waitUntilSwept();
    });
  });

  test('writes copies if one volume is full, and fails if two are', async () => {
    await run('2+1', async (cast) => {
      const { registers, victim, other } = cast;
      await fillVolumes(cast, [victim]);
      await expectCommit(cast, await stageText(registers, 'x', TEXT), 1);
      await fillVolumes(cast, [other]);
      expect(await registers.stage('y', Buffer.from(TEXT))).toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
    });
  });
});

describe('the commit of a coded body', () => {
  test('restages it if a replica has died since the upload', async () => {
    await run('2+1', async (cast) => {
      const body = await stageText(cast.registers, 'x', TEXT);
      cast.victim.crash();
      await expectCommit(cast, body, 1);
      cast.victim.start();
      await cast.scenario.waitUntilQuiescent();
      await cast.scenario.waitUntilSwept();
    });
  });

  test('fails without retrying if all its shards have vanished', async () => {
    await run('2+1', async ({ scenario, registers }) => {
      const body = await stageText(registers, 'x', TEXT);
      registers.discardBody(body);
      await scenario.sleep(100);
      const startMs = scenario.sim.clock.nowMs();
      expect(await commitBody(registers, body)).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM' });
      expect(scenario.sim.clock.nowMs() - startMs).toBeLessThan(500);
    });
  });

  test('is not applied if the client has given up during restaging', async () => {
    await run('2+1', async (cast) => {
      const { scenario, registers, victim } = cast;
      const body = await stageText(registers, 'x', TEXT);
      victim.crash();
      const isClientWaiting = (): boolean => body.descriptor.dataShards !== undefined;
      expect(await commitBody(registers, body, { isClientWaiting })).toMatchObject({ kind: 'not-applied' });
      await scenario.sleep(PROPAGATION_MS);
      scenario.hold(({ kind }) => kind === 'chunk-fetch');
      await expectCommit(cast, await stageText(registers, 'x', TEXT), 1);
    });
  });

  test('does not restage it because of one lost PREPARE', async () => {
    await run('2+1', async (cast) => {
      const body = await stageText(cast.registers, 'x', TEXT);
      let count = 0;
      cast.scenario.hold(({ kind }) => kind === 'prepare' && count++ === 0);
      await expectCommit(cast, body, 2);
    });
  });

  test.each([
    ['commits once the body is restaged', 'written'],
    ['reports an unknown outcome if restaging fails', 'unknown'],
  ])('after an ACCEPT that only a dead replica received, %s', async (_title, kind) => {
    await run('2+1', async ({ scenario, nodes, victim }) => {
      const coordinator = scenario.join('node:4');
      await scenario.waitUntil(() => scenario.cluster.newestLayout()?.members.length === 4, 'the node joins');
      await scenario.waitUntilQuiescent();
      const names = Array.from({ length: 50 }, (_, i) => `key ${i}`);
      const name = names.find((key) => scenario.listReplicas(key).every((node) => nodes.includes(node))) ?? '';
      const registers = scenario.getInstance(coordinator).service.objects;
      const body = await stageText(registers, name, TEXT);
      const accepts = scenario.hold((message, _, to) => message.kind === 'accept' && to !== victim.name);
      const outcome = commitBody(registers, body);
      await scenario.waitUntil(() => scenario.getSummary(victim, name)?.kind === 'object', 'the ACCEPT arrives');
      await scenario.sleep(10);
      victim.crash();
      accepts.drop();
      if (kind === 'unknown') scenario.hold((message) => message.kind === 'chunk-fetch');
      expect((await outcome).kind).toBe(kind);
      if (kind === 'written') expect((await readRegister(registers, name)).record.ops).toHaveLength(1);
    });
  });
});

describe('a link of a coded body', () => {
  test('rewrites no data while all replicas are up, and is restaged while one is down', async () => {
    await run('2+1', async (cast) => {
      const { scenario, registers, coordinator, victim } = cast;
      await scenario.put(coordinator, 'x', TEXT);
      const chunks = scenario.hold(({ kind }) => kind === 'stage');
      await expectCommit(cast, requireStaged(await copyToRow(registers, 'x')), 2);
      chunks.drop();
      victim.crash();
      await expectCommit(cast, requireStaged(await copyToRow(registers, 'x')), 1);
    });
  });

  test('does not wait for a silent replica that is known to be down', async () => {
    await run('2+1', async ({ scenario, registers, coordinator, victim }) => {
      await scenario.put(coordinator, 'x', TEXT);
      victim.pause();
      await scenario.sleep(PROPAGATION_MS);
      const startMs = scenario.sim.clock.nowMs();
      requireStaged(await copyToRow(registers, 'x'));
      expect(scenario.sim.clock.nowMs() - startMs).toBeLessThan(500);
    });
  });

  test.each(['up', 'down'])('frees space on full volumes while the third replica is %s', async (state) => {
    await run('2+1', async (cast) => {
      const { scenario, nodes, registers, coordinator, victim } = cast;
      const text = generateText('small', chunkBytes);
      await scenario.put(coordinator, 'x', text);
      await fillVolumes(cast, nodes);
      if (state === 'down') victim.crash();
      expect(await copyToRow(registers, 'x')).toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
      const link = requireStaged(await copyToRow(registers, 'x', { freesSpace: true }));
      expect(await commitBody(registers, link, { freesSpace: true })).toMatchObject({ kind: 'written' });
      expect((await readText(registers, getRowName('x'))).text === text).toBe(true);
    });
  });

  test('is not committed while the shards that would make it readable are down', async () => {
    await run('6+2', async ({ scenario, nodes, registers, coordinator }) => {
      await scenario.put(coordinator, 'x', TEXT);
      await scenario.waitUntilComplete('x');
      for (const node of nodes.slice(5)) node.crash();
      const outcome = await commitBody(registers, requireStaged(await copyToRow(registers, 'x')));
      expect(outcome).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM' });
    });
  });

  test('is not committed while one shard is damaged and the replica of another is down', async () => {
    await run('2+1', async ({ scenario, registers, coordinator, victim, other }) => {
      await scenario.put(coordinator, 'x', TEXT);
      await scenario.waitUntilComplete('x');
      const link = requireStaged(await copyToRow(registers, 'x'));
      victim.crash();
      other.expectLostBodies();
      flipEverywhere([other], (await readRegister(registers, 'x')).record.body.bodyId, 5);
      expect(await commitBody(registers, link)).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM' });
    });
  });

  test('is not committed while a replica that is down has the shard that would expose a wrong one', async () => {
    await run('2+2', async ({ scenario, registers, coordinator }) => {
      await scenario.put(coordinator, 'x', TEXT);
      await scenario.waitUntilComplete('x');
      const others = scenario.listReplicas('x').filter((node) => node !== coordinator);
      const [damaged, forged, down] = others as [SimNode, SimNode, SimNode];
      const { bodyId } = (await readRegister(registers, 'x')).record.body;
      down.crash();
      damaged.expectLostBodies();
      flipEverywhere([damaged], bodyId, 5);
      forgeShard(forged, assertDefined(scenario.findShard(forged, 'x'), 'a shard'), 5);
      // The read makes the replica notice its damage.
      await readText(registers, 'x');
      await scenario.sleep(PROPAGATION_MS);
      const outcome = await commitBody(registers, requireStaged(await copyToRow(registers, 'x')));
      expect(outcome).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM' });
    });
  });

  test('is not committed if its shards have vanished and its source was replaced', async () => {
    await run('2+1', async ({ scenario, registers, coordinator }) => {
      await scenario.put(coordinator, 'x', TEXT);
      const link = requireStaged(await copyToRow(registers, 'x'));
      registers.discardBody(link);
      await scenario.put(coordinator, 'x', 'small');
      await scenario.waitUntilSwept();
      // A replica serves a deleted file until it is idle.
      await scenario.sleep(PROPAGATION_MS);
      expect(await commitBody(registers, link)).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM' });
    });
  });

  test.each([
    { code: '2+1', count: 1, damage: 'damaged', state: 'readable' },
    { code: '2+1', count: 2, damage: 'damaged', state: 'unreadable' },
    { code: '2+1', count: 2, damage: 'damaged', state: 'known to be lost' },
    { code: '2+1', count: 2, damage: 'damaged', state: 'known to be lost, with a replica down' },
    { code: '2+1', count: 3, damage: 'damaged', state: 'known to be lost' },
    { code: '2+1', count: 2, damage: 'deleted', state: 'unreadable' },
    { code: '2+1', count: 3, damage: 'deleted', state: 'unreadable' },
    { code: '4+2', count: 3, damage: 'deleted', state: 'unreadable' },
  ])('allows new versions on $code if $count shards are $damage and the body is $state', async (row) => {
    const { code, count, damage, state } = row;
    await run(code, async (cast) => {
      const { scenario, nodes, registers, victim } = cast;
      const { objects, buckets } = createModel(scenario, cast.coordinator);
      await buckets.create(BUCKET, { owner: 'anna', versioning: 'enabled' }, true);
      const authz = authorizeOwner(BUCKET, 'a');
      const name = `${BUCKET}/a`;
      const old = await objects.put(authz, buildPut(TEXT));
      await scenario.waitUntilComplete(name);
      const { bodyId } = (await readRegister(registers, name)).record.body;
      const damaged = nodes.slice(0, count);
      for (const node of nodes) node.expectLostBodies();
      if (damage === 'damaged') flipEverywhere(damaged, bodyId, 5);
      else for (const { disk } of damaged) for (const path of disk.snapshot(bodyId).keys()) disk.loseFile(path);
      if (state !== 'readable') await expect(readText(registers, name)).rejects.toThrow();
      if (state.startsWith('known'))
        await scenario.waitUntil(
          () => damaged.every((node) => scenario.getInstance(node).lostItems.count > 0),
          'a loss',
        );
      if (state.endsWith('down')) victim.crash();
      const newer = await objects.put(authz, buildPut(TEXT));
      expect((await readText(registers, name)).text === TEXT).toBe(true);
      await objects.deleteVersion(authz, newer.version.id, { bypassesGovernance: false });
      const isReadable = await readText(registers, name).then(
        ({ text }) => text === TEXT,
        () => null,
      );
      expect(isReadable).toBe(state === 'readable' ? true : null);
      expect((await objects.delete(authz, {})).marker).not.toBeNull();
      await objects.deleteVersion(authz, old.version.id, { bypassesGovernance: false });
    });
  });
});

describe('staging a body for a recode', () => {
  test('uses exactly the given k, and gives up rather than go without a replica', async () => {
    await run('2+2', async (cast) => {
      const { scenario, registers, coordinator, victim } = cast;
      const recode = (dataShards: number): Promise<StageOutcome> =>
        copyToRow(registers, 'x', { name: 'x', recode: { dataShards } });
      await scenario.put(coordinator, 'x', TEXT);
      for (const dataShards of [1, 2]) await expectCommit(cast, requireStaged(await recode(dataShards)), dataShards);
      victim.crash();
      expect(await recode(2)).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM' });
    });
  });
});
