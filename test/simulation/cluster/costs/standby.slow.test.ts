/** An idle host leaves its drives alone between maintenance windows. Source: protocol#standby. */
import { expect, jest, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { WallMs } from '../../../../src/common/domain/instant.ts';
import { TaskScope } from '../../../../src/common/pacing/task-scope.ts';
import { replaceWallTime } from '../../../../src/common/ports/cluster-time.ts';
import type { ObjectModel } from '../../../../src/model/object-model.ts';
import { readAllBytes } from '../../../../src/model/uploads/upload-data.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { scaled } from '../../../support/long-run.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { BASE_NODE_OPTIONS } from '../../../support/node-options.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { BUCKET, buildPut, buildStreamedPut } from '../../../support/store-fixture.ts';
import type { SimClock } from '../../harness/sim-clock.ts';
import { MachineCluster, type Machine } from '../machine-cluster.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const LARGE = 'x'.repeat(600_000);
const TIMEOUT_MS = 300_000;
/** The pings between drives take most of the CPU time of a long wait. */
const SEVERAL_DRIVES = scaled(2, 4);
/** The first maintenance window opens 72 minutes later. */
const START_MS = Date.parse('2026-01-01T22:48:00Z');

/** Records the operations that may reach the device, and spins down without them. */
class Drive {
  readonly operations: { readonly atMs: number; readonly name: string }[] = [];
  spinUpMs = 0;
  isBroken = false;
  readonly #clock: SimClock;
  readonly #openPaths = new Set<string>();
  #readyAtMs = 0;

  constructor(clock: SimClock) {
    this.#clock = clock;
  }

  wrap<T extends object>(target: T, filePath?: string): T {
    const call = async (method: string, args: unknown[]): Promise<object> => {
      const path = filePath ?? (args[0] as string);
      // These need only the inodes of open files, which the kernel cannot evict.
      const isCached = method === 'getFileId' ? this.#openPaths.has(path) : ['getSpace', 'close'].includes(method);
      if (!isCached) await this.#access(method, path);
      if (method === 'open') this.#openPaths.add(path);
      if (method === 'close') this.#openPaths.delete(path);
      const result = await (Reflect.get(target, method) as (...args: unknown[]) => Promise<object>).apply(target, args);
      return method === 'open' ? this.wrap(result, path) : result;
    };
    return new Proxy(target, {
      get: (_, method) => (method in target ? (...args: unknown[]) => call(String(method), args) : undefined),
    });
  }

  async #access(method: string, path: string): Promise<void> {
    const atMs = this.#clock.nowMs();
    if (atMs - (this.operations.at(-1)?.atMs ?? 0) > MINUTE_MS) this.#readyAtMs = atMs + this.spinUpMs;
    this.operations.push({ atMs, name: `${method} ${path}` });
    if (atMs < this.#readyAtMs) await this.#clock.sleep(this.#readyAtMs - atMs);
    if (this.isBroken) throw Object.assign(new Error('I/O error'), { code: 'EIO' });
  }
}

class Host {
  readonly cluster = new MachineCluster(100 * HOUR_MS);
  readonly clock = this.cluster.sim.clock;
  readonly wallClock = replaceWallTime(this.clock, () => Math.floor(START_MS + this.clock.nowMs()) as WallMs);
  readonly drives: readonly Drive[];
  nodes: DhtNode[] = [];
  readonly #machines: readonly Machine[];
  #models: ObjectModel[] = [];

  constructor(count: number) {
    this.drives = Array.from({ length: count }, () => new Drive(this.clock));
    this.#machines = this.drives.map((drive, i) => {
      const machine = this.cluster.createMachine('localhost', 7400 + i);
      const disk = Object.assign(machine.disk.boot(), { flushVolume: () => Promise.resolve() });
      return { ...machine, ports: { clock: this.wallClock, disk: drive.wrap(disk) } };
    });
  }

  get node(): DhtNode {
    return assertDefined(this.nodes[0], 'a node');
  }

  async start(label = 'nas'): Promise<void> {
    const seeds = this.#machines.map(({ port }) => `localhost:${port}`);
    const ring = {
      ...BASE_NODE_OPTIONS.ring,
      ...(seeds.length === 2 && { replicas: 2 }),
      ...(seeds.length === 4 && { code: { dataShards: 2, parityShards: 2 } }),
    };
    const options = { ring, machine: label, bootstrapExpect: seeds.length };
    this.nodes = await Promise.all(this.#machines.map((each) => this.cluster.start(each, seeds, undefined, options)));
    await this.cluster.waitUntil('all are ready', () => this.nodes.every((node) => node.readiness().isOk));
    this.#models = this.nodes.map(({ objects, localReplica, standby, nodeId, whenTerminated }) => {
      const scope = new TaskScope(this.clock, silentLog);
      void whenTerminated.then(() => scope.stop());
      const deps = { registers: objects, localReplica, standby, scope };
      return createTestObjectStore(new MemoryObjects(), nodeId, this.wallClock, deps);
    });
    for (const model of this.#models) model.start();
  }

  /** Begins a request, as the gateway does. */
  admit(): ObjectModel {
    this.node.standby.recordRequest();
    return assertDefined(this.#models[0], 'a model');
  }

  async populate(): Promise<void> {
    await this.admit().buckets.create(BUCKET, { owner: 'anna', versioning: 'off' }, true);
    for (let i = 0; i < 100; i++) await this.put(`key-${i}`, i < 3 ? LARGE : 'small');
  }

  async put(key: string, body: string): Promise<void> {
    await this.admit().objects.put(authorizeOwner(BUCKET, key), (body === LARGE ? buildStreamedPut : buildPut)(body));
  }

  async get(key: string): Promise<string> {
    const { buckets, reader } = this.admit();
    const authz = Object.assign(authorizeOwner(BUCKET, key), { bucketId: (await buckets.get(BUCKET)).id });
    const found = await reader.get(authz, { wantBody: true, isPartial: false, versionId: null, customerKey: null });
    if (found.kind === 'absent') throw new Error(`${key} is absent`);
    return String(await readAllBytes(found.open({ offset: 0, length: found.version.content.size })));
  }

  /** Polls the status, and returns the periods of I/O that are at least 30 minutes apart, in minutes from now. */
  async idle(minutes: number): Promise<{ start: number; end: number; last: string }[]> {
    const startMs = this.clock.nowMs();
    for (let minute = 0; minute < minutes; minute += 5) {
      await this.clock.sleep(5 * MINUTE_MS);
      await Promise.all([this.node.refreshReports(), this.node.capacity()]);
      expect(this.node.ring().health).toBe('healthy');
    }
    let period = { start: 0, end: 0, last: '' };
    const periods = [period];
    for (const { atMs, name } of this.drives.flatMap((drive) => drive.operations).sort((a, b) => a.atMs - b.atMs)) {
      const minute = Math.max(0, atMs - startMs) / MINUTE_MS;
      if (minute - period.end >= 30) periods.push((period = { ...period, start: minute }));
      Object.assign(period, { end: minute, last: name });
    }
    return periods;
  }

  /** Returns the number of maintenance windows. Each must be short, and leave the kernel nothing to write back. */
  async expectStandby(minutes: number): Promise<number> {
    const periods = await this.idle(minutes);
    expect(periods.filter(({ start, end, last }) => end - start > 9 || !last.startsWith('flushVolume'))).toEqual([]);
    return periods.length - 1;
  }
}

async function simulate(count: number, script: (host: Host) => Promise<void>, label?: string): Promise<void> {
  const host = new Host(count);
  const { violations } = await host.cluster.sim.run(async () => {
    await host.start(label);
    await host.populate();
    await script(host);
  });
  expect(violations).toEqual([]);
}

test.each([1, SEVERAL_DRIVES])(
  '%i drives are silent for 40 minutes after the last request and after a restart',
  (count) =>
    simulate(count, async (host) => {
      await host.clock.sleep(4 * MINUTE_MS);
      await host.put('key-0', LARGE);
      await host.put('key-9', 'overwritten');
      expect(await host.expectStandby(40)).toBe(0);
      expect(host.node.ring().safety).toMatch(/\. Standby: drives were last checked 3\d min ago\.$/);
      await Promise.all(host.nodes.map((node) => node.stop()));
      await host.start();
      expect(await host.expectStandby(40)).toBe(0);
    }),
  TIMEOUT_MS,
);

test(
  'the maintenance windows of several drives coincide',
  () =>
    simulate(SEVERAL_DRIVES, async (host) => {
      expect(await host.expectStandby(90)).toBe(1);
    }),
  TIMEOUT_MS,
);

test(
  'tombstones, the scrub and the usage scan need only six windows a day',
  () =>
    simulate(1, async (host) => {
      for (let i = 0; i < 10; i++) {
        await host.clock.sleep(15 * MINUTE_MS);
        host.admit();
        await host.node.objects.update({ name: `${BUCKET}/key-${i}`, opId: null, change: () => ({ kind: 'delete' }) });
      }
      expect(host.node.store.totals().tombstones).toBe(10);
      expect(await host.expectStandby(28 * 60)).toBe(7);
      expect(host.node.store.totals().tombstones).toBe(0);
      const { jobs, buckets } = host.admit();
      const usage = await jobs.getUsage(await buckets.get(BUCKET));
      expect(usage?.objects).toBe(90);
      expect(usage?.countedMs).toBeGreaterThan(host.wallClock.wallNow() - 4 * HOUR_MS);
    }),
  TIMEOUT_MS,
);

test.each([1, SEVERAL_DRIVES])(
  'the scans of %i drives walk the index only after a write',
  (count) =>
    simulate(count, async (host) => {
      const scan = async (): Promise<number | undefined> => {
        const { jobs, buckets } = host.admit();
        await host.clock.sleep(5 * MINUTE_MS);
        return (await jobs.getUsage(await buckets.get(BUCKET)))?.objects;
      };
      expect(await scan()).toBe(100);
      const walks = host.nodes.map(({ localReplica }) => jest.spyOn(localReplica, 'scanNames'));
      expect(await scan()).toBe(100);
      expect(walks.flatMap(({ mock }) => mock.calls)).toEqual([]);
      await host.put('new', 'small');
      expect(await scan()).toBe(101);
    }),
  TIMEOUT_MS,
);

const SPIN_UP_SECONDS = scaled([[20], [20, 0]], [[20], [20, 0, 10, 15], [20, 20, 20, 20]]);

test.each(SPIN_UP_SECONDS.map((seconds) => ({ seconds })))(
  'requests wait for drives that spin up in $seconds s',
  ({ seconds }) =>
    simulate(seconds.length, async (host) => {
      for (const [i, drive] of host.drives.entries()) drive.spinUpMs = 1000 * (seconds[i] ?? 0);
      const requests = [() => host.get('key-1'), () => host.put('small', 'small'), () => host.put('large', LARGE)];
      for (const request of requests) {
        expect((await host.idle(10))[0]?.end).toBeLessThan(9);
        host.cluster.logLines.length = 0;
        const isUnready = (): boolean => host.nodes.some((node) => !node.readiness().isOk);
        const [wasUnready] = await Promise.all([host.cluster.sim.waitUntil(isUnready, 40_000, 500), request()]);
        expect([wasUnready, host.cluster.logLines.filter((line) => /^(warn|error)/.test(line))]).toEqual([false, []]);
      }
    }),
  TIMEOUT_MS,
);

test.each([
  ['fails', { isBroken: true }, 1_000],
  ['hangs', { spinUpMs: HOUR_MS }, 95_000],
])(
  'a drive that %s during standby is detected at the next request to any node',
  (_, fault, limitMs) =>
    simulate(4, async (host) => {
      await host.idle(10);
      Object.assign(host.drives[3] ?? {}, fault);
      expect(await host.get('key-9')).toBe('small');
      const termination = await Promise.race([host.nodes[3]?.whenTerminated, host.clock.sleep(limitMs)]);
      expect(termination).toMatchObject({ code: 'DHT_ERR_DISK_FAILED' });
    }),
  TIMEOUT_MS,
);

test(
  'several hosts keep probing their drives',
  () =>
    simulate(
      3,
      async (host) => {
        expect((await host.idle(15))[0]?.end).toBeGreaterThan(14);
      },
      '',
    ),
  TIMEOUT_MS,
);
