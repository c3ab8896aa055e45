/** Counts the seeks and bytes of `server` on four model drives, with the code 2+2. */
import { hash, randomBytes } from 'node:crypto';
import { globSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import pMap from 'p-map';
import { NodeDisk } from '../../../src/platform/runtime/disk/node-disk.ts';
import { readIdentity } from '../../../src/storage/directory/identity-file.ts';
import { waitUntilWritable } from '../compare/measure.ts';
import { BUCKET, S3Client } from '../compare/s3-client.ts';
import { createHost, type Host } from '../compare/systems.ts';
import { openStore } from '../disk-store.ts';
import { KIB, MIB, put, type HardwareBench, type Session } from './hardware-bench.ts';
import { ModelDrive, type Counters } from './model-drive.ts';

const METRICS = {
  putSmall: { label: 'Seeks per PUT of 16 KiB, 32 at a time' },
  putMedium: { label: 'Seeks per PUT of 1 MiB, 16 at a time' },
  putAlone: { label: 'Seeks per PUT of 1 MiB, one at a time' },
  putShare: { label: 'PUT: seeks of the busiest drive ÷ mean', max: 2 },
  getSmall: { label: 'Seeks per GET of 16 KiB' },
  getMedium: { label: 'Seeks per GET of 1 MiB' },
  getShare: { label: 'GET: seeks of the busiest drive ÷ mean', max: 2 },
  list: { label: 'Seeks per listed key' },
  listShare: { label: 'Listing: seeks of the busiest drive ÷ mean', max: 2 },
  scan: { label: 'Read seeks per record of the usage scan', max: 0.02 },
  rebuild: { label: "New drive's seeks per rebuilt shard of 171 KiB", max: 1.5 },
  // 16 TB of 1 MiB files in half of 15 days leave 42 ms per file, of which the transfer takes 5.
  scrub: { label: 'Read seeks per scrubbed file', max: 4.6 },
  saturated: { label: 'Bytes read ÷ bytes served, saturated', max: 1.1 },
  // The margin is for the file system's own writes.
  slowDrive: { label: 'Bytes that a slow drive writes ÷ those of a healthy one', max: 1.05 },
};
type Id = keyof typeof METRICS;

const SEEK_MS = 8;
const SLOW_SEEK_MS = 1000;
const TIMEOUT_MS = 180_000;
/** Longer than any step, and shorter than the longest interval between scans. */
const NO_SCAN_SECONDS = 240;
const SHARD_PATTERNS = { dht: '.dht/*/bodies/*/*/*', minio: `${BUCKET}/shard/*/*/part.1` };

interface Objects {
  readonly keys: readonly string[];
  readonly body: Buffer;
}

export const DISK_BENCH: HardwareBench<Id> = { metrics: METRICS, measure };

async function measure(session: Session<Id>): Promise<void> {
  const { sandbox, key, program } = session;
  const drives = await pMap([0, 1, 2, 3], (i) => ModelDrive.create(sandbox, `drive-${i}`), { concurrency: 1 });
  const host = await createHost(
    sandbox,
    key,
    program,
    drives.map((drive) => drive.path),
  );
  const client = new S3Client([host.endpoint], key);
  await new DiskRun(session, drives, host, client).run().finally(() => client.close());
}

class DiskRun {
  readonly #session: Session<Id>;
  readonly #drives: readonly ModelDrive[];
  readonly #lastDrive: ModelDrive;
  readonly #host: Host;
  readonly #client: S3Client;
  #objectCount = 0;
  #earliestScanMs = 0;

  constructor(session: Session<Id>, drives: readonly ModelDrive[], host: Host, client: S3Client) {
    [this.#session, this.#drives, this.#host, this.#client] = [session, drives, host, client];
    this.#lastDrive = drives.at(-1) as ModelDrive;
  }

  async run(): Promise<void> {
    const isDht = this.#session.program === 'dht';
    await this.#start();
    const shards = await this.#put('shard', 400, 342 * KIB);
    await this.#stop();
    if (isDht) await this.#measureScrub(shards.keys.length);
    await this.#measureRebuild(shards.keys.length);
    const small = await this.#put('small', 3000, 16 * KIB, 32);
    const medium = await this.#put('medium', 96, MIB);
    const large = await this.#put('large', 8, 32 * MIB);
    if (isDht) await this.#measureScan();
    await this.#measureReads(small, medium, large);
    await this.#measureWrites();
  }

  /** The scrub of so small a store would wait for hours between files, so this makes its calls without the pauses. */
  async #measureScrub(files: number): Promise<void> {
    const [directory = ''] = globSync(`${this.#lastDrive.path}/.dht/*/node.json`).map((file) => path.dirname(file));
    const outcome = await readIdentity(new NodeDisk(), directory);
    if (outcome.kind !== 'identity') throw new Error(`${directory} has no identity.`);
    const store = await openStore(directory, { name: outcome.identity.name, keyBits: outcome.identity.keyBits });
    this.#lastDrive.evictLog();
    const counts = await this.#count(async () => {
      for (let key = await store.scanner.findNextKey(null); key !== null; key = await store.scanner.findNextKey(key))
        await store.registers.verify(key, () => Promise.resolve());
    }).finally(() => store.close());
    this.#session.record('scrub', sum(counts, 'readSeeks') / files);
  }

  /** Counts from the first shard, to leave out the start of the server, until the last one is on the drive. */
  async #measureRebuild(total: number): Promise<void> {
    const { program, record } = this.#session;
    const drive = this.#lastDrive;
    drive.remount({ shouldFormat: true });
    if (program === 'dht') writeFileSync(path.join(drive.path, 'new-drive'), '');
    const countShards = (): number => globSync(SHARD_PATTERNS[program], { cwd: drive.path }).length;
    this.#setSeekTime(SEEK_MS);
    const measureShards = async (): Promise<void> => {
      await this.#poll('the rebuild starts', () => countShards() > 0, 20);
      const remaining = total - countShards();
      const counts = await this.#count(async () => {
        await this.#poll('the rebuild ends', () => countShards() >= total);
        // The last batch may not be committed yet.
        await sleep(1000);
        drive.sync();
      });
      record('rebuild', sumSeeks(counts.slice(-1)) / remaining);
    };
    await Promise.all([this.#start(), measureShards()]);
    this.#setSeekTime(0);
  }

  async #measureScan(): Promise<void> {
    const readScanned = (): Promise<number> => this.#host.sumMetric('dht_jobs_scanned_records_total');
    // On a busy machine, the scan can begin before the caches are cold.
    for (let delaySeconds = 12; ; delaySeconds *= 2) {
      if (delaySeconds > NO_SCAN_SECONDS) throw new Error('The server starts too slowly to measure its scan.');
      await this.#restartCold(delaySeconds);
      if (Date.now() < this.#earliestScanMs) break;
    }
    const counts = await this.#count(() =>
      this.#poll('the scan ends', async () => (await readScanned()) >= this.#objectCount),
    );
    if (sum(counts, 'readSeeks') === 0) throw new Error('The scan read nothing from the drives.');
    this.#session.record('scan', sum(counts, 'readSeeks') / this.#objectCount);
  }

  async #measureReads(small: Objects, medium: Objects, large: Objects): Promise<void> {
    const { record } = this.#session;
    const get = ({ keys, body }: Objects, concurrency: number): Promise<Counters[]> =>
      this.#count(() =>
        pMap(keys, (key) => this.#client.send({ method: 'GET', key, expected: body }), { concurrency }),
      );
    await this.#restartCold();
    // The listing does not reach these keys.
    const lastKeys = small.keys.toSorted().slice(-160);
    record('getSmall', sumSeeks(await get({ ...small, keys: lastKeys }, 8)) / lastKeys.length);
    const gets = await get(medium, 16);
    record('getMedium', sumSeeks(gets) / medium.keys.length);
    record('getShare', getBusiestShare(gets));
    record('saturated', sum(await get(large, 8), 'readBytes') / (large.keys.length * large.body.length));
    const listing = await this.#count(async () => {
      const { text } = await this.#client.send({ method: 'GET', key: '', query: 'list-type=2&prefix=small%2F' });
      if (text.match(/<Key>/g)?.length !== 1000) throw new Error('The listing does not have 1,000 keys.');
    });
    record('list', sumSeeks(listing) / 1000);
    record('listShare', getBusiestShare(listing));
  }

  async #measureWrites(): Promise<void> {
    const { record } = this.#session;
    // A node writes its reserve file one minute after its start.
    await this.#restartCold();
    const countPuts = (prefix: string, count: number, bytes: number, concurrency: number): Promise<Counters[]> =>
      this.#count(() => this.#put(prefix, count, bytes, concurrency));
    await this.#put('warm', 16, MIB);
    record('putSmall', sumSeeks(await countPuts('new-small', 160, 16 * KIB, 32)) / 160);
    record('putAlone', sumSeeks(await countPuts('new-alone', 12, MIB, 1)) / 12);
    const puts = await countPuts('new-medium', 64, MIB, 16);
    record('putMedium', sumSeeks(puts) / 64);
    record('putShare', getBusiestShare(puts));
    await this.#measureSlowDrive();
  }

  /** Counts right after the slow period, while the server still remembers it, so that no write is lost to a timeout. */
  async #measureSlowDrive(): Promise<void> {
    const countBytes = async (prefix: string): Promise<number> => {
      this.#setSeekTime(0);
      await sleep(2000);
      this.#lastDrive.sync();
      const counts = await this.#count(async () => {
        await this.#put(prefix, 8, 8 * MIB, 2);
        await sleep(1000);
        this.#lastDrive.sync();
      });
      return sum(counts.slice(-1), 'writtenBytes');
    };
    const healthyBytes = await countBytes('healthy');
    this.#lastDrive.setSeekTime(SLOW_SEEK_MS);
    await Promise.all([this.#put('trigger', 1, MIB), sleep(3000).then(() => this.#setSeekTime(0))]);
    this.#session.record('slowDrive', (await countBytes('slow')) / healthyBytes);
  }

  /** The keys are hashes, so their order is unrelated to the order on disk. */
  async #put(prefix: string, count: number, bytes: number, concurrency = 8): Promise<Objects> {
    const keys = Array.from({ length: count }, (_, i) => `${prefix}/${hash('md5', String(i))}`);
    const body = randomBytes(bytes);
    await pMap(keys, (key) => put(this.#client, { key, body }), { concurrency });
    this.#objectCount += count;
    return { keys, body };
  }

  /** Returns what each drive did during the action. */
  async #count(action: () => Promise<unknown>): Promise<Counters[]> {
    const before = this.#drives.map((drive) => drive.readCounters());
    await action();
    return this.#drives.map((drive, i) => {
      const counters = drive.readCounters();
      for (const name of Object.keys(counters) as (keyof Counters)[]) counters[name] -= before[i]?.[name] ?? 0;
      return counters;
    });
  }

  async #poll(description: string, isDone: () => boolean | Promise<boolean>, intervalMs = 250): Promise<void> {
    for (const endMs = performance.now() + TIMEOUT_MS; !(await isDone()); await sleep(intervalMs)) {
      this.#session.sandbox.assertRunning();
      if (performance.now() > endMs) throw new Error(`Timed out waiting until ${description}`);
    }
  }

  #setSeekTime(ms: number): void {
    for (const drive of this.#drives) drive.setSeekTime(ms);
  }

  /** Scans start at multiples of a quarter of the lifecycle day, so its length sets the time of the first one. */
  async #start(scanDelaySeconds = NO_SCAN_SECONDS): Promise<void> {
    let interval = scanDelaySeconds;
    while (interval - ((Date.now() / 1000) % interval) < scanDelaySeconds) interval += 0.25;
    this.#earliestScanMs = Math.ceil(Date.now() / (1000 * interval)) * 1000 * interval;
    await this.#host.start({ DHT_LIFECYCLE_DAY: String(4 * interval) });
    await waitUntilWritable(this.#client, 1, this.#session.sandbox);
  }

  async #stop(): Promise<void> {
    this.#setSeekTime(0);
    await this.#session.sandbox.stopServers();
    for (const drive of this.#drives) {
      // It holds the time of the next scan.
      for (const file of globSync(`${drive.path}/.dht/*/scan-cursor`)) rmSync(file);
      drive.remount();
    }
  }

  /** A store of real size has few of its inodes and records in memory. */
  async #restartCold(scanDelaySeconds?: number): Promise<void> {
    await this.#stop();
    await this.#start(scanDelaySeconds);
    await sleep(1000);
    if (this.#session.program === 'dht') for (const drive of this.#drives) drive.evictLog();
    this.#setSeekTime(SEEK_MS);
  }
}

function sum(counts: readonly Counters[], name: keyof Counters): number {
  return counts.reduce((total, counters) => total + counters[name], 0);
}

function sumSeeks(counts: readonly Counters[]): number {
  return sum(counts, 'readSeeks') + sum(counts, 'writeSeeks');
}

function getBusiestShare(counts: readonly Counters[]): number {
  return (Math.max(...counts.map((counters) => sumSeeks([counters]))) * counts.length) / sumSeeks(counts);
}
