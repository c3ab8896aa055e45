/** Opens the node's store and monitors its data volume for failures and stalls. */
import { formatAddress, type NodeAddress } from '../../common/domain/cluster/node-address.ts';
import type { RestorePoint } from '../../common/domain/cluster/backup.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import { isInUseError, LOCK_WAIT_REASON } from '../../common/domain/drives/lock-files.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { TaskScope } from '../../common/pacing/task-scope.ts';
import type { PeerMeters } from '../../rpc/peer/peer-meters.ts';
import type { BackupCopy } from '../../storage/backup/backup-copy.ts';
import { formatDiskError } from '../../storage/io/disk-errors.ts';
import type { LocalStore } from '../../storage/local-store.ts';
import { StoreOperationMetrics } from '../../storage/io/store-operations.ts';
import { DirectoryGuard } from '../../storage/directory/directory-guard.ts';
import { DiskMonitor } from '../../storage/directory/disk-monitor.ts';
import type { NodeEvents } from './node-events.ts';
import type { NodeCounters } from './metrics/node-counters.ts';
import type { NodeDeps, NodeOptions } from './node-options.ts';
import { openNodeStore } from './startup/open-store.ts';
import { deferRemoval } from './startup/removal-deferral.ts';
import { agreeOnRestorePoint } from './startup/restore-point.ts';

export interface NodeStorageDeps {
  readonly counters: NodeCounters;
  readonly events: NodeEvents;
  readonly meters: PeerMeters;
  /** Called when an object's stored data is corrupt. */
  readonly onCorrupt: (key: ObjectKey, cause?: 'body') => void;
  readonly onInventoryComplete: () => void;
  readonly onBodyDamaged: (bodyId: BodyId) => void;
}

export const INDEX_BUILD_REASON = 'building the index on disk; the log shows the progress';

export interface NodeStorage {
  readonly names: { readonly name: string; readonly advertise: string };
  readonly directory: string;
  readonly store: LocalStore;
  readonly diskMonitor: DiskMonitor;
  readonly guard: DirectoryGuard;
  readonly operations: StoreOperationMetrics;
}

export async function openStorage(
  deps: NodeDeps,
  options: NodeOptions,
  address: NodeAddress,
  { counters, events, meters, ...listeners }: NodeStorageDeps,
): Promise<NodeStorage> {
  const directory = getNodeDirectory(options.dataDirectory, address);
  const name = formatAddress(address);
  const names = { name, advertise: options.advertise ?? name };
  const operations = new StoreOperationMetrics(deps.meter, deps.clock);
  const { diskMonitor, onFailure } = startDiskMonitor(deps, options, directory, operations, events);
  // This reason stays until the node has started, so that no probe fails between the build and the start.
  let finalReason: string | null = null;
  const building = new TaskScope(deps.clock, deps.log);
  const onIndexBuild = (): void => {
    const isStalled = (): boolean => diskMonitor.stall !== null;
    if (finalReason === null) deferRemoval(building, deps, options, { name, directory, isStalled });
    finalReason = INDEX_BUILD_REASON;
    events.onStartupWait(finalReason);
  };
  let isWaiting = false;
  const onWait = (): void => {
    if (isWaiting) return;
    isWaiting = true;
    events.onStartupWait(LOCK_WAIT_REASON);
    deps.log.warn('Data directory is locked by another process; waiting for it to exit', {
      directory,
      detail: LOCK_WAIT_REASON,
    });
  };
  const random = deps.random.fork('lease');
  let store: LocalStore | null = null;
  const callbacks = { onWait, onLost: onFailure, onOutOfSpace: () => void store?.space.releaseBallast() };
  const guard = new DirectoryGuard({ ...deps, ...callbacks, disk: diskMonitor.disk, random }, directory);
  const { disk } = guard;
  const context = { deps, options, address, directory, disk, meters, counters, onFailure, onWait, ...listeners };
  const selectRestorePoint = (copy: BackupCopy): Promise<RestorePoint | null> =>
    agreeOnRestorePoint({ ...context, names, port: address.port, onProgress: events.onStartupWait }, copy);
  store = await openNodeStore({ ...context, onIndexBuild, selectRestorePoint })
    .finally(() => building.stop())
    .catch(async (error: unknown) => {
      await diskMonitor.stop();
      throw error;
    });
  diskMonitor.enableProbe(directory);
  events.onStartupWait(finalReason);
  return { names, directory, store, diskMonitor, guard, operations };
}

/** Returns the node's `<host>_<port>` subdirectory of the data directory. */
export function getNodeDirectory(dataDirectory: string, address: NodeAddress): string {
  return `${dataDirectory}/${address.host.replaceAll(':', '-')}_${address.port}`;
}

/** Starts the disk monitor. The returned `onFailure` callback terminates the node after a fatal disk error. */
function startDiskMonitor(
  { disk, clock, log, meter }: NodeDeps,
  { tuning }: NodeOptions,
  directory: string,
  operations: StoreOperationMetrics,
  events: NodeEvents,
): { readonly diskMonitor: DiskMonitor; readonly onFailure: (error: unknown) => void } {
  const onFailure = (error: unknown): void => {
    const detail = `data directory ${directory} is no longer usable: ${formatDiskError(error)}`;
    const isInUse = isInUseError(error);
    events.onTerminated({ kind: 'failed', code: isInUse ? 'DHT_ERR_DATA_DIR_IN_USE' : 'DHT_ERR_DISK_FAILED', detail });
  };
  const stallMessage = `I/O on data directory ${directory} is stalled; check its volume`;
  const diskMonitor = new DiskMonitor(
    {
      disk,
      clock,
      onFailure,
      isDispensable: events.isDispensable,
      onSync: (durationMs, isOk) => {
        operations.observe('fsync', durationMs, isOk);
      },
      onStall: (stall) => {
        events.onStartupBlocked(stall === null ? null : stallMessage);
        if (stall === null) {
          log.info('Data directory I/O resumed', { directory });
          return;
        }
        const exitAfterMs = tuning.diskMonitor.stallTimeoutMs;
        // Public log fields: `waitsFor` is the blocked path, and the node exits after `endsAfterMs`, if that is set.
        log.warn('Data directory I/O is stalled; check its volume', {
          directory,
          waitsFor: stall.path,
          ...(events.isDispensable() && { endsAfterMs: exitAfterMs }),
        });
      },
    },
    tuning.diskMonitor,
  );
  const stalledSeconds = meter.gauge({
    name: 'dht_storage_stalled_seconds',
    help: 'How long pending I/O on the data volume has made no progress; 0 if it is not stalled.',
  });
  meter.onScrape(() => {
    stalledSeconds.set((diskMonitor.stall?.durationMs ?? 0) / 1000);
  });
  return { diskMonitor, onFailure };
}
