import { describe, expect, test } from '@jest/globals';
import { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import { DiskMonitor, type DiskMonitorOptions } from '../../../../src/storage/directory/disk-monitor.ts';
import { createTestClock, createTestRandom, type TestClock } from '../test-disk.ts';

const OPTIONS: DiskMonitorOptions = {
  slowMs: 1_000,
  recoveryMs: 10_000,
  syncTimeoutMs: 10_000,
  checkIntervalMs: 250,
  probeMs: 5_000,
  stallMs: 3_000,
  stallTimeoutMs: 60_000,
};

interface Fixture {
  readonly disk: SimDisk;
  readonly clock: TestClock;
  /** Latency of fsyncs. `otherLatency` applies to all other operations. */
  readonly latency: { minMs: number; maxMs: number };
  readonly otherLatency: { minMs: number; maxMs: number };
  readonly monitor: DiskMonitor;
  readonly failures: unknown[];
  readonly syncs: number[];
  /** Path reported for each stall, and null for each recovery. */
  readonly stalls: (string | null)[];
  advance(ms: number): Promise<void>;
}

async function createFixture(): Promise<Fixture> {
  const clock = createTestClock();
  const syncLatency = { minMs: 0, maxMs: 0 };
  const otherLatency = { minMs: 0, maxMs: 0 };
  const disk = new SimDisk(
    { clock, random: createTestRandom('disk') },
    { capacityBytes: 2 ** 20, syncLatency, otherLatency },
  );
  const bootedDisk = disk.boot();
  await bootedDisk.makeDirectory('/data');
  const failures: unknown[] = [];
  const syncs: number[] = [];
  const stalls: (string | null)[] = [];
  const monitor = new DiskMonitor(
    {
      disk: bootedDisk,
      clock,
      onSync: (ms) => {
        syncs.push(ms);
      },
      onFailure: (error) => {
        failures.push(error);
      },
      isDispensable: () => true,
      onStall: (stall) => {
        stalls.push(stall?.path ?? null);
      },
    },
    OPTIONS,
  );
  const advance = async (ms: number): Promise<void> => {
    for (let elapsedMs = 0; elapsedMs < ms; elapsedMs += OPTIONS.checkIntervalMs) {
      clock.advance(OPTIONS.checkIntervalMs);
      for (let i = 0; i < 20; i++) await Promise.resolve();
    }
  };
  return { disk, clock, latency: syncLatency, otherLatency, monitor, failures, syncs, stalls, advance };
}

describe('DiskMonitor', () => {
  test('flags the disk as slow after a slow fsync and clears the flag later', async () => {
    const { monitor, latency: syncLatency, advance, failures, syncs } = await createFixture();
    const file = await monitor.disk.open('/data/file', 'create');
    await file.sync();
    expect(monitor.isSlow).toBe(false);
    Object.assign(syncLatency, { minMs: 3_000, maxMs: 3_000 });
    const pendingSync = file.sync();
    await advance(1_500);
    expect(monitor.isSlow).toBe(true);
    await advance(2_000);
    await pendingSync;
    Object.assign(syncLatency, { minMs: 0, maxMs: 0 });
    await advance(9_000);
    expect(monitor.isSlow).toBe(true);
    await advance(2_000);
    expect(monitor.isSlow).toBe(false);
    expect(failures).toEqual([]);
    expect(syncs).toEqual([0, 3_000]);
    await monitor.stop();
  });

  test('reports a single failure when an fsync exceeds the timeout', async () => {
    const { monitor, latency: syncLatency, advance, failures } = await createFixture();
    const file = await monitor.disk.open('/data/file', 'create');
    Object.assign(syncLatency, { minMs: 60_000, maxMs: 60_000 });
    void file.writeDurably(0, [Buffer.from('x')]);
    await advance(10_000);
    expect(failures).toEqual([]);
    await advance(1_000);
    expect(failures.map(String)).toEqual(['Error: fsync timed out after 10 s']);
    await advance(30_000);
    expect(failures.length).toBe(1);
  });

  test.each([
    ['tolerates a long queue of fsyncs that keeps moving', [100, 200], []],
    ['fails if a queue of fsyncs hardly moves', [4_500, 4], ['Error: fsync timed out after 12 s']],
  ] as const)('%s', async (_name, [intervalMs, count], expected) => {
    const { monitor, latency, advance, failures } = await createFixture();
    const file = await monitor.disk.open('/data/file', 'create');
    for (let i = 1; i <= count; i++) {
      Object.assign(latency, { minMs: i * intervalMs, maxMs: i * intervalMs });
      void file.sync();
    }
    await advance(25_000);
    expect(failures.map(String)).toEqual(expected);
  });

  test('fails if one fsync hangs while later ones complete', async () => {
    const { monitor, latency, advance, failures } = await createFixture();
    const file = await monitor.disk.open('/data/file', 'create');
    Object.assign(latency, { minMs: 60_000, maxMs: 60_000 });
    void file.sync();
    Object.assign(latency, { minMs: 100, maxMs: 100 });
    for (let i = 0; i < 22; i++) {
      void file.sync();
      await advance(500);
    }
    expect(failures.map(String)).toEqual(['Error: fsync timed out after 10 s']);
  });

  test('does not mistake a process pause for a disk timeout', async () => {
    const { monitor, latency: syncLatency, advance, clock, failures } = await createFixture();
    const file = await monitor.disk.open('/data/file', 'create');
    Object.assign(syncLatency, { minMs: 32_000, maxMs: 32_000 });
    void file.sync();
    const realNow = clock.monotonicNow;
    clock.monotonicNow = () => (realNow() + 25_000) as ReturnType<typeof realNow>;
    await advance(500);
    expect(failures).toEqual([]);
  });

  test.each([
    [1, 0],
    [null, 1],
  ])('a probe that gets EIO is fatal unless the volume is full (used: %s)', async (usedFraction, failureCount) => {
    const { disk, monitor, advance, failures } = await createFixture();
    await (await monitor.disk.open('/data/other', 'create')).write(0, [Buffer.alloc(4096)]);
    disk.setUsedFraction(usedFraction);
    disk.failNext('write', 'EIO');
    monitor.enableProbe('/data');
    await advance(6_000);
    expect(failures).toHaveLength(failureCount);
  });

  test('probes an idle disk', async () => {
    const { monitor, latency: syncLatency, advance, failures, syncs } = await createFixture();
    monitor.enableProbe('/data');
    await advance(5_500);
    expect(syncs.length).toBe(1);
    Object.assign(syncLatency, { minMs: 90_000, maxMs: 90_000 });
    await advance(20_000);
    expect([monitor.stall?.path, failures]).toEqual(['/data', []]);
    await advance(50_000);
    expect(failures.length).toBe(1);
  });

  test('reports a stalled disk and fails after the stall timeout', async () => {
    const { monitor, otherLatency, advance, failures, stalls } = await createFixture();
    Object.assign(otherLatency, { minMs: 100_000, maxMs: 100_000 });
    void monitor.disk.list('/data/log');
    await advance(2_000);
    expect([stalls, monitor.stall]).toEqual([[], null]);
    await advance(2_000);
    expect(stalls).toEqual(['/data/log']);
    expect(monitor.isSlow).toBe(true);
    expect(monitor.stall?.durationMs).toBeGreaterThan(3_000);
    await advance(50_000);
    expect(failures).toEqual([]);
    await advance(10_000);
    expect(failures.map(String)).toEqual(['Error: disk I/O stalled for 60 s (oldest operation: /data/log)']);
  });

  test.each([
    ['fails if only writes complete', false, ['Error: no disk read has completed for 60 s']],
    ['tolerates it while other reads complete', true, []],
  ])('with a hung read, %s', async (_name, readsOthers, expected) => {
    const { monitor, otherLatency, advance, failures } = await createFixture();
    const file = await monitor.disk.open('/data/file', 'create');
    Object.assign(otherLatency, { minMs: 1e9, maxMs: 1e9 });
    void file.read(0, 1);
    Object.assign(otherLatency, { minMs: 0, maxMs: 0 });
    for (let i = 0; i < 14; i++) {
      await (readsOthers ? file.read(0, 1) : file.write(0, [Buffer.alloc(1)]));
      await advance(5_000);
    }
    expect(failures.map(String)).toEqual(expected);
  });

  test('does not fail while slow operations keep completing', async () => {
    const { monitor, otherLatency, advance, failures, stalls } = await createFixture();
    const file = await monitor.disk.open('/data/file', 'create');
    Object.assign(otherLatency, { minMs: 2_500, maxMs: 2_500 });
    const pendingReads = (async () => {
      for (let i = 0; i < 100; i++) await file.read(0, 1);
    })();
    await advance(260_000);
    await pendingReads;
    Object.assign(otherLatency, { minMs: 5_000, maxMs: 5_000 });
    const stalledRead = file.read(0, 1);
    await advance(6_000);
    await stalledRead;
    expect([failures, stalls, monitor.stall]).toEqual([[], ['/data/file', null], null]);
  });
});

describe('a missing file', () => {
  async function openMissingFile(hasIdentity: boolean): Promise<{ error: unknown; failures: unknown[] }> {
    const { monitor, failures } = await createFixture();
    if (hasIdentity) await (await monitor.disk.open('/data/node.json', 'create')).close();
    monitor.enableProbe('/data');
    const error = await monitor.disk.open('/data/bodies/body', 'read').catch((caught: unknown) => caught);
    await monitor.stop();
    return { error, failures };
  }

  test('is reported as missing while the directory is present', async () => {
    expect(await openMissingFile(true)).toMatchObject({ error: { code: 'ENOENT' }, failures: [] });
  });

  test('fails the node if the whole directory has disappeared', async () => {
    const error = { code: 'DHT_ERR_DISK_FAILED' };
    expect(await openMissingFile(false)).toMatchObject({ error, failures: [error] });
  });
});
