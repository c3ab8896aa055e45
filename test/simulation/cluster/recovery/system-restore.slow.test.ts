/** `dht recover` restores the system records from the copies that every node keeps. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { SYSTEM_PREFIX } from '../../../../src/common/domain/registers/partition.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { Scenario } from '../../../support/scenario.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes } from '../run-scenario.ts';
import {
  FAILURE_DETECTION_MS,
  findCopyPath,
  get,
  getDocuments,
  loseAllExcept,
  read,
  recoverFrom,
  REFRESH_MS,
  remove,
  splitByRole,
  write,
} from '../system-fixture.ts';

const at = (nodes: readonly SimNode[], index: number): SimNode => assertDefined(nodes[index], 'a node');

describe('a single survivor', () => {
  test.each([0, 1, 2, 3, 4, 5])('restores every system record with a higher version (node %i of 6)', async (index) => {
    await runOnNodes(6, async (scenario, nodes) => {
      const [writer, survivor] = [at(nodes, 0), at(nodes, index)];
      await write(scenario, writer, 'keyring', 'first');
      await write(scenario, writer, 'revoked', 'key');
      await scenario.sleep(REFRESH_MS);
      await write(scenario, writer, 'keyring', 'second');
      await remove(scenario, writer, 'revoked');
      await getDocuments(scenario, writer).write(`${SYSTEM_PREFIX}hidden`, 1, { kind: 'none' }, { isHidden: true });
      await scenario.sleep(REFRESH_MS);
      const lastEpoch = scenario.getInstance(writer).status().epoch;

      await recoverFrom(scenario, [survivor]);
      // These requests race the restore. They must wait for it instead of finding the record absent.
      const documents = getDocuments(scenario, survivor);
      const [keyring, isCreated, names] = await Promise.all([
        documents.read(`${SYSTEM_PREFIX}keyring`),
        documents.write(`${SYSTEM_PREFIX}keyring`, 'a new master key', { kind: 'absent' }),
        documents.listNames(SYSTEM_PREFIX),
      ]);
      expect([keyring?.value, isCreated, names]).toEqual(['second', false, ['keyring']]);
      expect(keyring?.version.epoch).toBeGreaterThan(lastEpoch);

      await scenario.waitUntilQuiescent();
      await scenario.restartAll([survivor]);
      expect(await read(scenario, survivor, 'keyring')).toBe('second');
      expect(await read(scenario, survivor, 'revoked')).toBeNull();
      expect(await get(scenario, survivor, 'hidden')).toMatchObject({ record: { isHidden: true } });
      await scenario.checkBodies(survivor);
    });
  });

  test('of a cluster without system records needs no further consent, and requires no authentication', async () => {
    await runOnNodes(4, async (scenario, nodes) => {
      const survivor = at(splitByRole(scenario, nodes).others, 0);
      await scenario.sleep(REFRESH_MS);
      await recoverFrom(scenario, [survivor]);
      expect(await read(scenario, survivor, 'auth-required')).toBeNull();
    });
  });
});

describe.each<[string, (node: SimNode, path: string) => void]>([
  ['missing', ({ disk }, path) => disk.remove(path)],
  ['corrupt in a slice', ({ disk }, path) => disk.flipBit(path, 100, 0)],
  ['corrupt in its table', ({ disk }, path) => disk.flipBit(path, (disk.snapshot().get(path)?.length ?? 0) - 1, 0)],
])('a copy that is %s', (_, damage) => {
  const refusal = { kind: 'failed', detail: expect.stringContaining('--accept-system-record-loss') };

  async function damageCopy(scenario: Scenario, node: SimNode): Promise<void> {
    node.kill();
    damage(node, assertDefined(findCopyPath(node), 'a copy'));
    node.start();
    await scenario.sleep(FAILURE_DETECTION_MS);
  }

  /** Returns the nodes that are not replicas of the system records. */
  async function requireAuth(scenario: Scenario, nodes: readonly SimNode[]): Promise<SimNode[]> {
    await write(scenario, at(nodes, 0), 'auth-required', { root: 'key' });
    await scenario.sleep(REFRESH_MS);
    return splitByRole(scenario, nodes).others;
  }

  test('prevents a recovery until the operator accepts the loss, and authentication stays required', async () => {
    await runOnNodes(4, async (scenario, nodes) => {
      const survivor = at(await requireAuth(scenario, nodes), 0);
      await loseAllExcept(scenario, [survivor]);
      await damageCopy(scenario, survivor);
      const { service } = scenario.getInstance(survivor);
      for (const [data, system] of [
        [false, false],
        [false, true],
        [true, false],
      ] as const)
        expect(await service.recover(data, system)).toMatchObject(refusal);
      expect(scenario.getInstance(survivor).layout()?.recoveries).toEqual([]);
      expect(await service.recover(true, true)).toMatchObject({ kind: 'recovered' });
      await scenario.restartAll([survivor]);
      expect(await read(scenario, survivor, 'auth-required')).toEqual({});
      await scenario.checkBodies(survivor);
    });
  });

  test('blocks a restore that has already been ordered until the operator accepts the loss', async () => {
    await runOnNodes(4, async (scenario, nodes) => {
      const survivor = at(await requireAuth(scenario, nodes), 0);
      await recoverFrom(scenario, [survivor]);
      await damageCopy(scenario, survivor);
      expect(await get(scenario, survivor, 'auth-required')).toMatchObject({ kind: 'unavailable' });
      const { service } = scenario.getInstance(survivor);
      expect(await service.recover(true)).toMatchObject(refusal);
      expect(await service.recover(true, true)).toMatchObject({ kind: 'recovered' });
      await scenario.waitUntilQuiescent();
      expect(await read(scenario, survivor, 'auth-required')).toEqual({});
    });
  });

  test('does not matter if another survivor has an intact one', async () => {
    await runOnNodes(4, async (scenario, nodes) => {
      const survivor = at(await requireAuth(scenario, nodes), 0);
      await loseAllExcept(scenario, [survivor, at(splitByRole(scenario, nodes).replicas, 0)]);
      await damageCopy(scenario, survivor);
      expect(await scenario.getInstance(survivor).service.recover(true)).toMatchObject({ kind: 'recovered' });
      expect(await read(scenario, survivor, 'auth-required')).toEqual({ root: 'key' });
    });
  });
});

describe('several survivors', () => {
  const tombstoneGc = { ...NODE_TUNING.tombstoneGc, ageMs: 1_000, minSinceAcceptMs: 500, passDurationMs: 300 };

  test.each([
    ['a tombstone', {}],
    ['a purged tombstone', { tombstoneGc }],
  ])('prefer the newest copy, and %s to an older record', async (_, tuning) => {
    const steps = async (scenario: Scenario, nodes: readonly SimNode[]): Promise<void> => {
      const { replicas, others } = splitByRole(scenario, nodes);
      const [writer, stale, fresh] = [at(replicas, 0), at(others, 0), at(others, 1)];
      for (const name of ['changed', 'deleted', 'kept']) await write(scenario, writer, name, 'old');
      await scenario.sleep(REFRESH_MS);
      stale.crash();
      await write(scenario, writer, 'changed', 'new');
      await remove(scenario, writer, 'deleted');
      await write(scenario, writer, 'created', 'new');
      await scenario.sleep(2 * REFRESH_MS);
      expect(scenario.getInstance(writer).store.totals().tombstones).toBe('tombstoneGc' in tuning ? 0 : 1);
      await recoverFrom(scenario, [stale, fresh]);
      await scenario.waitUntilQuiescent();
      const names = ['changed', 'deleted', 'kept', 'created'];
      const values = await Promise.all(names.map((name) => read(scenario, stale, name)));
      expect(values).toEqual(['new', null, 'old', 'new']);
    };
    await runOnNodes(7, steps, new Scenario(ALL_RULES, tuning));
  });

  test('keep a write that reached a surviving replica after the last refresh', async () => {
    await runOnNodes(4, async (scenario, nodes) => {
      const { replicas, others } = splitByRole(scenario, nodes);
      await write(scenario, at(replicas, 0), 'user', 'old');
      await scenario.sleep(REFRESH_MS);
      await write(scenario, at(replicas, 0), 'user', 'new');
      await recoverFrom(scenario, [at(others, 0), at(replicas, 0)]);
      expect(await read(scenario, at(others, 0), 'user')).toBe('new');
    });
  });

  test('wait for one that is down, and recover again if it is lost too', async () => {
    await runOnNodes(7, async (scenario, nodes) => {
      const { replicas, others } = splitByRole(scenario, nodes);
      const survivors = [at(others, 0), at(replicas, 0), at(others, 1)];
      await write(scenario, at(replicas, 0), 'keyring', 'key');
      await scenario.sleep(REFRESH_MS);
      await recoverFrom(scenario, survivors);
      at(others, 1).destroyPermanently();
      await scenario.sleep(FAILURE_DETECTION_MS);
      expect(scenario.getInstance(at(others, 0)).layout()?.restoresSystemRecords).toBe(true);
      expect(await scenario.getInstance(at(others, 0)).service.recover(true)).toMatchObject({ kind: 'recovered' });
      expect(await read(scenario, at(others, 0), 'keyring')).toBe('key');
      await scenario.waitUntilQuiescent();
    });
  });

  test.each([5, 25, 45, 65, 85])('finish the restore after a power failure %i ms into it', async (delayMs) => {
    await runOnNodes(4, async (scenario, nodes) => {
      const { replicas, others } = splitByRole(scenario, nodes);
      const survivors = [at(others, 0), at(replicas, 0)];
      const names = ['a', 'b', 'c'];
      for (const name of names) await write(scenario, at(replicas, 0), name, name);
      await scenario.sleep(REFRESH_MS);
      await recoverFrom(scenario, survivors);
      await scenario.sleep(delayMs);
      await scenario.restartAll(survivors);
      for (const name of names) expect(await read(scenario, at(others, 0), name)).toBe(name);
    });
  });
});
