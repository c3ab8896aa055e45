/** The program, which keeps in COUNTS_FILE how often it did what costs much. */
import { writeFileSync } from 'node:fs';
import { constants, PerformanceObserver, type PerformanceNodeEntry } from 'node:perf_hooks';
import { NodeDisk } from '../../src/platform/runtime/node-disk.ts';

export interface Counts {
  /** Collections of the whole heap. */
  readonly collections: number;
  /** Collections of the young generation: one for each 8 MiB of new objects, more in a young process. */
  readonly scavenges: number;
  /** Waits for the medium: of files, directories, and durable writes. */
  readonly syncs: number;
}

const counts = { collections: 0, scavenges: 0, syncs: 0 } satisfies Counts;

function add(what: keyof Counts): void {
  counts[what] += 1;
  writeFileSync(process.env['COUNTS_FILE'] ?? '', JSON.stringify(counts));
}

new PerformanceObserver((list) => {
  for (const { detail } of list.getEntries() as PerformanceNodeEntry[]) {
    const { kind } = detail as { readonly kind: number };
    if (kind === constants.NODE_PERFORMANCE_GC_MAJOR) add('collections');
    if (kind === constants.NODE_PERFORMANCE_GC_MINOR) add('scavenges');
  }
}).observe({ entryTypes: ['gc'] });

const disk = NodeDisk.prototype;
const { open, syncDirectory } = disk;
disk.open = async function openCounted(...args) {
  const file = await open.apply(this, args);
  const { sync, writeDurably } = file;
  file.sync = function syncCounted() {
    add('syncs');
    return sync.call(this);
  };
  file.writeDurably = function writeCounted(...written) {
    add('syncs');
    return writeDurably.apply(this, written);
  };
  return file;
};
disk.syncDirectory = function syncCounted(directory) {
  add('syncs');
  return syncDirectory.call(this, directory);
};

await import('../../src/app/main.ts');
