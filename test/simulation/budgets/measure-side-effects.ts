/** Measures the disk I/O and index scans of a workload, including those of the background work that it causes. */
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { runAtScale, type ScaleCluster, type ScaleOptions } from '../scale/scale-cluster.ts';
import type { Amounts } from './budget-table.ts';
import { isSync, watchDisk, watchIndexRows, type DiskCall } from './counters.ts';

export const SIDE_EFFECTS = ['KiB written', 'KiB read', 'syncs', 'index rows scanned'] as const;
type SideEffect = (typeof SIDE_EFFECTS)[number];
export type SideEffects = Amounts<SideEffect>;

/** Returns the side effects in the whole cluster until `run` resolves, divided by `divisor`. */
export type Measure = (divisor: number, run: () => Promise<void>) => Promise<SideEffects>;

/** A small volume would get smaller log segments and memtables. */
const VOLUME_BYTES = 200 * 2 ** 30;
/** Covers the work that follows a start, such as writing the ballast. */
const STARTUP_MS = 70_000;

/**
 * Runs `steps` on a cluster with background work. The log has its production tuning, because scaling it down changes
 * which writes get preallocated space, and with that the bytes written.
 */
export function runMeasured<T>(
  nodeCount: number,
  options: Pick<ScaleOptions, 'code' | 'volumeBytes'>,
  steps: (cluster: ScaleCluster, measure: Measure) => Promise<T>,
): Promise<T> {
  const meter = new SideEffectMeter();
  const start = async (cluster: ScaleCluster): Promise<T> => {
    cluster.startBackgroundWork();
    await cluster.sim.clock.sleep(STARTUP_MS);
    return await steps(cluster, (divisor, run) => meter.measure(divisor, run));
  };
  return runAtScale(nodeCount, start, {
    segmentBytes: NODE_TUNING.store.segmentBytes,
    volumeBytes: VOLUME_BYTES,
    ...options,
    wrapDisk: (disk) => watchDisk(disk, (call) => meter.recordDiskCall(call)),
  });
}

function classifyPath(path: string): string {
  if (/\/index(-b)?(\/|$)/.test(path)) return 'index';
  if (/\/(bodies|staging)(\/|$)/.test(path)) return 'body files';
  return path.endsWith('.seg') ? 'log' : 'other';
}

class SideEffectMeter {
  #totals: SideEffects | null = null;

  recordDiskCall({ method, path, args, result }: DiskCall): void {
    const kind = classifyPath(path);
    if (isSync(method)) this.#add('syncs', kind, 1);
    if (method.startsWith('write'))
      for (const chunk of args[1] as readonly Uint8Array[]) this.#add('KiB written', kind, chunk.length / 1024);
    if (method.startsWith('read'))
      (result as Promise<Buffer>).then(
        (bytes) => this.#add('KiB read', kind, bytes.length / 1024),
        // The node handles the error.
        () => undefined,
      );
  }

  async measure(divisor: number, run: () => Promise<void>): Promise<SideEffects> {
    const totals = Object.fromEntries(SIDE_EFFECTS.map((effect) => [effect, new Map<string, number>()])) as SideEffects;
    this.#totals = totals;
    await watchIndexRows((source) => this.#add('index rows scanned', source, 1), run);
    this.#totals = null;
    for (const amounts of Object.values(totals))
      for (const [kind, amount] of amounts) amounts.set(kind, amount / divisor);
    return totals;
  }

  #add(effect: SideEffect, kind: string, amount: number): void {
    const amounts = this.#totals?.[effect];
    amounts?.set(kind, (amounts.get(kind) ?? 0) + amount);
  }
}
