/** Several machines start the same node on one network volume. No acknowledged write may be lost. */
import { expect, test } from '@jest/globals';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { DirectoryGuard } from '../../../../src/storage/directory/directory-guard.ts';
import { buildPut } from '../../../support/builders.ts';
import { put } from '../../../support/conditional-writes.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { SharedMount } from '../../harness/shared-mount.ts';
import { MachineCluster } from '../machine-cluster.ts';

const IN_USE = { code: 'DHT_ERR_DATA_DIR_IN_USE' };
const NO_SPACE = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' });

class Volume {
  readonly cluster = new MachineCluster();
  readonly machine = this.cluster.createMachine('nas', 7400);
  readonly server = this.machine.disk.boot();
  readonly acknowledged: string[] = [];
  #nextId = 0;

  mount(): SharedMount {
    return new SharedMount(this.cluster.sim.clock, this.server);
  }

  async start({ clock, disk } = this.mount()): Promise<DhtNode> {
    const machine = { ...this.machine, host: `host-${this.#nextId++}`, ports: { clock, disk } };
    const node = await this.cluster.start(machine, [], undefined, { advertise: null });
    await this.cluster.waitUntil('the node is ready', () => node.readiness().isOk);
    return node;
  }

  async lock({ clock, disk } = this.mount()): Promise<DirectoryGuard> {
    const random = this.cluster.sim.random.fork(`lock ${this.#nextId++}`);
    const ignore = (): void => undefined;
    const guard = new DirectoryGuard({ clock, disk, random, log: silentLog, onWait: ignore, onLost: ignore }, '/data');
    await this.server.makeDirectory('/data');
    await guard.disk.lock('/data');
    return guard;
  }

  async sleep(ms: number): Promise<void> {
    await this.cluster.sim.waitUntil(() => false, ms, 100);
  }

  /** Stops at the first failure. */
  async write(node: DhtNode, count = Infinity): Promise<void> {
    for (let i = 0; i < count; i++) {
      const name = `key-${this.#nextId++}`;
      if ((await put(node.objects, buildPut(name, name))).kind !== 'stored') return;
      this.acknowledged.push(name);
      await this.sleep(300);
    }
  }

  async expectNoLoss(running: DhtNode): Promise<void> {
    await this.write(running, 2);
    await running.stop();
    const node = await this.start();
    expect(this.acknowledged.length).toBeGreaterThan(2);
    for (const name of this.acknowledged) expect([name, await read(node, name)]).toEqual([name, 'found']);
  }
}

async function read(node: DhtNode, name: string): Promise<string> {
  return (await node.objects.get({ name, wantBody: true })).kind;
}

async function simulate(scenario: (volume: Volume) => Promise<void>): Promise<void> {
  const volume = new Volume();
  expect((await volume.cluster.sim.run(() => scenario(volume))).violations).toEqual([]);
}

test.each(['stops', 'crashes'])('successors wait, and exactly one starts when the predecessor %s', (end) =>
  simulate(async (volume) => {
    const mount = volume.mount();
    mount.skew.skewMs = -3_600_000;
    const old = await volume.start(mount);
    void volume.write(old, 20);
    const started: DhtNode[] = [];
    const mounts = [volume.mount(), volume.mount()];
    for (const each of mounts) void volume.start(each).then((node) => started.push(node));
    await volume.sleep(60_000);
    expect([started.length, old.readiness().isOk]).toEqual([0, true]);
    expect(volume.cluster.logLines.join()).toContain('Recreate');
    if (end === 'stops') await old.stop();
    else mount.process.kill();
    await volume.sleep(40_000);
    expect(started).toHaveLength(1);
    for (const each of mounts) each.process.kill();
    await volume.expectNoLoss(await volume.start());
  }),
);

/** Returns a node that has been idle for ten minutes, and the calls of its next minute. */
async function startIdle(volume: Volume, isDrivePool: boolean) {
  const mount = Object.assign(volume.mount(), { isDrivePool });
  const node = await volume.start(mount);
  await volume.write(node, 2);
  await volume.sleep(600_000);
  const calls = new Set<string>();
  mount.onCall = (method) => calls.add(method);
  await volume.sleep(60_000);
  return { mount, node, calls };
}

test.each([true, false])('an idle node keeps a successor out, and stops renewing only on a drive pool (%s)', (isPool) =>
  simulate(async (volume) => {
    const { node, calls } = await startIdle(volume, isPool);
    expect([calls.has('rename'), calls.has('sync')]).toEqual([!isPool, !isPool]);
    const mount = volume.mount();
    expect(await Promise.race([volume.start(mount).then(() => 'started'), volume.sleep(90_000)])).toBeUndefined();
    mount.process.kill();
    await volume.expectNoLoss(node);
  }),
);

test('a node in standby whose mount caches every lookup serves no client after a takeover', () =>
  simulate(async (volume) => {
    const { mount, node } = await startIdle(volume, true);
    const missing = Object.assign(new Error('no such file'), { code: 'ENOENT' });
    mount.disk.getFileId = (path) => (path.endsWith('challenge') ? Promise.reject(missing) : Promise.resolve('1'));
    // Otherwise the changed boot count would end the node first.
    mount.disk.open = () => new Promise(() => undefined);
    const successor = await volume.start();
    await volume.write(successor, 2);
    node.standby.recordRequest();
    expect(await read(node, volume.acknowledged.at(-1) ?? '')).toBe('unavailable');
    await volume.expectNoLoss(successor);
  }));

const PAUSES = (['process', 'link'] as const).flatMap((part) =>
  [0, 1, 2, 3, 4, 5].map((call) => [part, call] as const),
);

test.each(PAUSES)('a predecessor whose %s pauses at call %i does no harm after a takeover', (part, call) =>
  simulate(async (volume) => {
    const mount = volume.mount();
    const old = await volume.start(mount);
    await volume.write(old, 2);
    let callsLeft = call;
    mount.onCall = () => (callsLeft-- === 0 ? mount[part].pause() : undefined);
    void volume.write(old);
    const successor = await volume.start();
    await volume.write(successor, 5);
    const staleRead = read(old, volume.acknowledged.at(-1) ?? '');
    await volume.sleep(100);
    mount[part].resume();
    expect(await old.whenTerminated).toMatchObject(IN_USE);
    expect(await staleRead).toBe('unavailable');
    await volume.expectNoLoss(successor);
  }),
);

test.each(['process', 'link'] as const)('a node whose %s was paused resumes if no other has taken over', (part) =>
  simulate(async (volume) => {
    const mount = volume.mount();
    const node = await volume.start(mount);
    mount[part].pause();
    await volume.sleep(300_000);
    mount[part].resume();
    await volume.sleep(1_000);
    await volume.write(node, 1);
    await volume.expectNoLoss(node);
  }),
);

test.each([2, Infinity])('a predecessor without a lease that writes %d objects is stopped first', (count) =>
  simulate(async (volume) => {
    const old = await volume.start(Object.assign(volume.mount(), { hasOnlySocket: true }));
    void volume.write(old, count);
    const successor = await volume.start();
    expect(old.readiness().isOk).toBe(false);
    await volume.expectNoLoss(successor);
  }),
);

test('a restart after a crash on the same mount is immediate', () =>
  simulate(async (volume) => {
    const crashed = Object.assign(volume.mount(), { scope: 'a' });
    await volume.lock(crashed);
    crashed.process.kill();
    const restarted = Object.assign(volume.mount(), { scope: 'a' });
    await volume.lock(restarted);
    expect(restarted.clock.monotonicNow()).toBeLessThan(100);
  }));

test('a machine that was suspended deletes nothing after a takeover', () =>
  simulate(async (volume) => {
    const mount = volume.mount();
    const { disk } = await volume.lock(mount);
    await disk.open('/data/body', 'create');
    const suspendedAt = mount.clock.monotonicNow();
    mount.clock.monotonicNow = () => suspendedAt;
    mount.process.pause();
    await volume.lock();
    mount.process.resume();
    await expect(disk.remove('/data/body')).rejects.toMatchObject(IN_USE);
    expect(await volume.server.list('/data')).toContain('body');
  }));

test('a write that completes after a takeover is not acknowledged', () =>
  simulate(async (volume) => {
    const mount = volume.mount();
    const file = await (await volume.lock(mount)).disk.open('/data/log', 'create');
    mount.link.pause();
    const writing = file.writeDurably(0, [Buffer.from('late')]);
    await volume.lock();
    mount.link.resume();
    await expect(writing).rejects.toMatchObject(IN_USE);
  }));

test('a cached listing does not expire a lease that is being renewed', () =>
  simulate(async (volume) => {
    await volume.lock();
    const [mount, names] = [volume.mount(), await volume.server.list('/data')];
    mount.disk.list = () => Promise.resolve(names);
    await expect(volume.lock(mount)).rejects.toMatchObject(IN_USE);
  }));

test('a successor starts on a full volume', () =>
  simulate(async (volume) => {
    const mount = volume.mount();
    await volume.write(await volume.start(mount), 1);
    mount.process.kill();
    volume.machine.disk.setUsedFraction(1);
    expect(await read(await volume.start(), volume.acknowledged[0] ?? '')).toBe('found');
  }));

test('a holder that has no space to renew its lease releases ballast, and is not ready until it succeeds', () =>
  simulate(async (volume) => {
    const mount = volume.mount();
    const node = await volume.start(mount);
    await volume.sleep(5_000);
    const usedBytes = volume.machine.disk.usedBytes();
    mount.onCall = (method) => {
      if (method === 'rename') throw NO_SPACE;
    };
    await volume.sleep(12_000);
    expect(volume.machine.disk.usedBytes()).toBeLessThan(usedBytes);
    expect(node.readiness()).toEqual({ isOk: false, reason: expect.stringMatching(/lease.*space/) });
    mount.onCall = () => undefined;
    await volume.sleep(2_000);
    expect(node.readiness().isOk).toBe(true);
  }));

test('a successor without space for its claim leaves the ballast to the holder', () =>
  simulate(async (volume) => {
    await (await volume.lock()).disk.open('/data/ballast', 'create');
    const mount = volume.mount();
    mount.onCall = (method, path) => {
      if (method === 'open' && path.includes('lease')) throw NO_SPACE;
    };
    await expect(volume.lock(mount)).rejects.toMatchObject(IN_USE);
    expect(await volume.server.list('/data')).toContain('ballast');
  }));
