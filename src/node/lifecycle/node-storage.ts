/**
 * The node's store on its data volume, under watch: how long it answers nothing, and what is done and said about it.
 */
import type { NodeAddress } from '../../common/domain/node-address.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { PeerMeters } from '../../rpc/peer/peer-meters.ts';
import { codeOf, diskErrorText } from '../../storage/bodies/body-disk.ts';
import type { ObjectStore } from '../../storage/object-store.ts';
import { StoreOperations } from '../../storage/store-operations.ts';
import { DiskWatch } from '../../storage/volume/disk-watch.ts';
import type { NodeEvents } from './node-events.ts';
import type { NodeCounters } from './node-counters.ts';
import type { NodeDeps, NodeOptions } from './node-options.ts';
import { openNodeStore } from './store-opening.ts';

export interface NodeStorageDeps {
  readonly counters: NodeCounters;
  readonly events: NodeEvents;
  readonly meters: PeerMeters;
  /** Stored bytes of the register aren't what was written. */
  readonly onCorrupt: (key: ObjectKey) => void;
}

export interface NodeStorage {
  readonly store: ObjectStore;
  readonly diskWatch: DiskWatch;
  readonly operations: StoreOperations;
}

export async function openStorage(
  deps: NodeDeps,
  options: NodeOptions,
  address: NodeAddress,
  { counters, events, meters, onCorrupt }: NodeStorageDeps,
): Promise<NodeStorage> {
  const directory = nodeDirectory(options.dataDirectory, address);
  const operations = new StoreOperations(deps.meter, deps.clock);
  const { watch: diskWatch, fail: onFailure } = watchDisk(deps, options, directory, operations, events);
  const { disk } = diskWatch;
  const { onHeldUp } = events;
  const opening = { deps, options, address, directory, disk, meters, counters, onFailure, onCorrupt, onHeldUp };
  const store = await openNodeStore(opening).catch(async (error: unknown) => {
    await diskWatch.stop();
    throw error;
  });
  diskWatch.probeIn(directory);
  return { store, diskWatch, operations };
}

/** The directory `host_port` under the data directory, as the original exercise has it. */
export function nodeDirectory(dataDirectory: string, address: NodeAddress): string {
  return `${dataDirectory}/${address.host.replaceAll(':', '-')}_${address.port}`;
}

/** `fail`: the disk can't be used any more, so the node ends. */
function watchDisk(
  { disk, clock, log, meter }: NodeDeps,
  { tuning }: NodeOptions,
  directory: string,
  operations: StoreOperations,
  events: NodeEvents,
): { readonly watch: DiskWatch; readonly fail: (error: unknown) => void } {
  const fail = (error: unknown): void => {
    const detail = `the data directory ${directory} can't be used any more: ${diskErrorText(error)}`;
    const isTaken = codeOf(error) === 'DHT_ERR_DATA_DIR_IN_USE';
    events.onEnd({ kind: 'failed', code: isTaken ? 'DHT_ERR_DATA_DIR_IN_USE' : 'DHT_ERR_DISK_FAILED', detail });
  };
  const trouble = `the data directory ${directory} does not answer: look at its volume`;
  const watch = new DiskWatch(
    {
      disk,
      clock,
      onFailure: fail,
      onSync: (durationMs, isOk) => {
        operations.took('fsync', durationMs, isOk);
      },
      onSilence: (silence) => {
        events.onHeldUp(silence === null ? null : trouble);
        if (silence === null) {
          log.info('the data directory answers again', { directory });
          return;
        }
        const endsAfterMs = tuning.diskWatch.silentMaxMs;
        log.warn('the data directory does not answer: look at its volume', {
          directory,
          waitsFor: silence.path,
          endsAfterMs,
        });
      },
    },
    tuning.diskWatch,
  );
  const silentSeconds = meter.gauge({
    name: 'dht_storage_silent_seconds',
    help: 'How long the data volume has answered nothing while it was asked; 0 when it answers.',
  });
  meter.onScrape(() => {
    silentSeconds.set((watch.silence?.forMs ?? 0) / 1000);
  });
  return { watch, fail };
}
