/** Starts a storage node that counts its garbage collections and disk syncs, and writes the counts to COUNTS_FILE. */
import { writeFileSync } from 'node:fs';
import { constants, PerformanceObserver, type PerformanceNodeEntry } from 'node:perf_hooks';
import { NodeDisk } from '../../../src/platform/runtime/disk/node-disk.ts';

export interface GcAndSyncCounts {
  readonly majorGcs: number;
  /** About one per 8 MiB allocated, and more shortly after startup. */
  readonly minorGcs: number;
  /** File syncs, directory syncs and durable writes. */
  readonly syncs: number;
}

const counts = { majorGcs: 0, minorGcs: 0, syncs: 0 } satisfies GcAndSyncCounts;

function increment(counter: keyof GcAndSyncCounts): void {
  counts[counter] += 1;
  writeFileSync(process.env['COUNTS_FILE'] ?? '', JSON.stringify(counts));
}

new PerformanceObserver((list) => {
  for (const { detail } of list.getEntries() as PerformanceNodeEntry[]) {
    const { kind } = detail as { readonly kind: number };
    if (kind === constants.NODE_PERFORMANCE_GC_MAJOR) increment('majorGcs');
    if (kind === constants.NODE_PERFORMANCE_GC_MINOR) increment('minorGcs');
  }
}).observe({ entryTypes: ['gc'] });

const disk = NodeDisk.prototype;
const { open, syncDirectory } = disk;
disk.open = async function openCounted(...args) {
  const file = await open.apply(this, args);
  const { sync, writeDurably } = file;
  file.sync = function syncCounted() {
    increment('syncs');
    return sync.call(this);
  };
  file.writeDurably = function writeCounted(...args) {
    increment('syncs');
    return writeDurably.apply(this, args);
  };
  return file;
};
disk.syncDirectory = function syncCounted(directory) {
  increment('syncs');
  return syncDirectory.call(this, directory);
};

await import('../../../src/app/main.ts');
