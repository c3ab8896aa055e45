/** Ages one server, and measures it along the way. */
import { setTimeout as sleep } from 'node:timers/promises';
import { formatValue } from '../compare/results.ts';
import type { AgingServer } from './aging-server.ts';
import {
  FIRST_STEADY_DAY,
  isFlat,
  QUANTITY_IDS,
  RETENTION_DAYS,
  type AgingRun,
  type Point,
  type Series,
} from './results.ts';
import { JOB_INTERVAL_DAYS } from './scaled-build.ts';
import { Workload } from './workload.ts';

const SAMPLE_DAYS = JOB_INTERVAL_DAYS;
/** A new process is still compiling its code and filling its caches, so only its drives are measured. */
const WARM_UP_DAYS = 25;
/** Long enough for a leak to show. */
const PROCESS_LIFE_DAYS = 7 * RETENTION_DAYS;
/** A new server writes its ballast files during this time. */
const SETTLE_MS = 3000;
const START_ROUNDS = { min: 3, max: 8 };

/** Prints progress to stderr. @throws If a request fails, or the contents differ from the model. */
export async function ageServer(server: AgingServer, days: number, dayMs: number): Promise<Omit<AgingRun, 'name'>> {
  const workload = new Workload(server.client, dayMs);
  const sampler = new Sampler(server, workload);
  const { series } = sampler;
  const { crashDays, restartDays, snapshotDays } = planEvents(days);
  await server.start({ isExpiring: true });
  await workload.createBuckets();
  await sleep(SETTLE_MS);
  let endMs = await waitForScan(dayMs);
  for (let day = SAMPLE_DAYS; day <= days; day += SAMPLE_DAYS) {
    const isWarm = day - (restartDays.findLast((restart) => restart < day) ?? 0) > WARM_UP_DAYS;
    endMs += SAMPLE_DAYS * dayMs;
    await sampler.run(day, endMs, isWarm);
    reportProgress(series, day, (Date.now() - endMs) / dayMs);
    if (snapshotDays.includes(day)) await server.saveSnapshot(day);
    if (restartDays.includes(day)) {
      await (crashDays.includes(day) ? workload.interruptUploads(() => server.kill()) : server.stop());
      await server.start({ isExpiring: true });
      // Catching up on the downtime would raise the live data for a whole period.
      endMs = await waitForScan(dayMs);
    }
    if (restartDays.includes(day) || day % RETENTION_DAYS === 0) await workload.verify();
  }
  await server.stop();
  const frozenMs = Date.now();
  await server.start({ isExpiring: false });
  await workload.verify(frozenMs);
  console.error('  Every version matches the model');
  await server.kill();
  return { days, restartDays, series: { ...series, start: await measureStarts(server, snapshotDays) } };
}

/** Scans start at multiples of their interval. Returns such a time, so that all samples see the same phase. */
async function waitForScan(dayMs: number): Promise<number> {
  const intervalMs = JOB_INTERVAL_DAYS * dayMs;
  const scanMs = Math.ceil(Date.now() / intervalMs) * intervalMs;
  await sleep(Math.max(0, scanMs - Date.now()));
  return scanMs;
}

/** A clean restart follows each crash, so that both share one warm-up. The last period is warm again. */
function planEvents(days: number): Record<'crashDays' | 'restartDays' | 'snapshotDays', number[]> {
  const countBack = (from: number, step: number): number[] =>
    from > FIRST_STEADY_DAY ? [...countBack(from - step, step), from] : [];
  const crashDays = countBack(days - 2 * RETENTION_DAYS, PROCESS_LIFE_DAYS);
  return {
    crashDays,
    restartDays: crashDays.flatMap((day) => [day, day + SAMPLE_DAYS]),
    snapshotDays: [FIRST_STEADY_DAY + SAMPLE_DAYS, ...countBack(days, 2 * RETENTION_DAYS).slice(1)],
  };
}

class Sampler {
  readonly series: Series = { memory: [], space: [], files: [], descriptors: [], start: [], backgroundIo: [], cpu: [] };
  readonly #server: AgingServer;
  readonly #workload: Workload;
  /** The I/O during a sample's requests while the store was empty. Any more counts as background I/O. */
  #requestIoMiB: number | null = null;

  constructor(server: AgingServer, workload: Workload) {
    this.#server = server;
    this.#workload = workload;
  }

  /** Sends the requests of the days up to `day`, waits until the Unix time `endMs`, and takes a sample. */
  async run(day: number, endMs: number, isWarm: boolean): Promise<void> {
    const [server, series] = [this.#server, this.series];
    const { requestCount } = server.client;
    const [cpuSeconds, ioMiB] = [await server.readCpuSeconds(), await server.readIoMiB()];
    for (let left = SAMPLE_DAYS - 1; left >= 0; left--) await this.#workload.runDay(day - left);
    this.#requestIoMiB ??= (await server.readIoMiB()) - ioMiB;
    await sleep(Math.max(0, endMs - Date.now()));
    if (isWarm) {
      const cpuMs = 1000 * ((await server.readCpuSeconds()) - cpuSeconds);
      series.cpu.push([day, cpuMs / (server.client.requestCount - requestCount)]);
      series.backgroundIo.push([day, ((await server.readIoMiB()) - ioMiB - this.#requestIoMiB) / SAMPLE_DAYS]);
      series.memory.push([day, await server.readMemoryMiB()]);
      series.descriptors.push([day, await server.countDescriptors()]);
    }
    const { files, spaceMiB } = await server.measureDrives();
    series.files.push([day, files]);
    series.space.push([day, spaceMiB]);
  }
}

/** @throws If the requests are so late that the live data is no longer constant. */
function reportProgress(series: Series, day: number, lagDays: number): void {
  const values = QUANTITY_IDS.flatMap((id) =>
    series[id].filter(([at]) => at === day).map(([, value]) => `${id} ${formatValue(value)}`),
  );
  console.error(`  Day ${day}: ${values.join(', ')}${lagDays >= 2 ? `; ${Math.round(lagDays)} days late` : ''}`);
  if (lagDays > RETENTION_DAYS) throw new Error('The server cannot keep up. On a slow or busy machine, raise --day');
}

/**
 * Starts the young and the old snapshots in turn, so that a drift in the machine's speed affects them alike. Noise only
 * adds time, so each keeps its fastest start, and further rounds cannot hide real growth.
 */
async function measureStarts(server: AgingServer, days: readonly number[]): Promise<Point[]> {
  const fastest = new Map<number, number>();
  for (let round = 1; round <= START_ROUNDS.max; round++) {
    for (const day of days) {
      await server.restoreSnapshot(day);
      fastest.set(day, Math.min(fastest.get(day) ?? Infinity, await server.start({ isExpiring: false })));
      await server.kill();
    }
    console.error(`  Starts at days ${days.join(', ')}: ${[...fastest.values()].map(formatValue).join(', ')} s`);
    if (round >= START_ROUNDS.min && isFlat([...fastest])) break;
  }
  return [...fastest];
}
