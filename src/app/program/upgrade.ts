/** Holds back clients and background work until any data of release 0.2 has been migrated (src/model/migration). */
import { hasSystemRange } from '../../cluster/layout/layout-ranges.ts';
import { SYSTEM_POSITION } from '../../common/domain/partition.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import { Documents } from '../../model/documents/documents.ts';
import { createEncryptionServices } from '../../model/encryption/encryption-services.ts';
import { Migration } from '../../model/migration/migration.ts';
import type { DhtNode } from '../../node/lifecycle/dht-node.ts';

export interface UpgradeDeps {
  readonly wrappingKeys: () => readonly Buffer[];
  readonly formerKeys: () => readonly Buffer[];
  /** Called with the reason why the node must reject clients, and with null once it may serve them. */
  readonly onMaintenance: (reason: string | null) => void;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

const READY_POLL_MS = 50;
const PROGRESS_POLL_MS = 1_000;
const REASON = 'migrating the data of release 0.2';

/**
 * Resolves once the cluster's data is in the current format. Never rejects.
 *
 * Only a node with an upgraded data directory has to wait, because such nodes admit no new member until the migration
 * is done (request-router.ts).
 */
export async function completeUpgrade(node: DhtNode, deps: UpgradeDeps): Promise<void> {
  const { onMaintenance, clock, log } = deps;
  if (node.store.legacyFormat === null) return;
  // A node without a layout has no data of any cluster.
  if (node.store.layout() !== null) {
    onMaintenance(REASON);
    await migrate(node, deps);
    log.info('Migration complete');
    onMaintenance(null);
  }
  const clearFlag = (): void => {
    node.store.clearLegacyFormat().catch(() => clock.after(PROGRESS_POLL_MS, clearFlag));
  };
  clearFlag();
}

async function migrate(node: DhtNode, deps: UpgradeDeps): Promise<void> {
  const { onMaintenance, clock, log } = deps;
  const migration = createMigration(node, deps);
  for (let lastError = ''; ;) {
    const readiness = node.readiness();
    try {
      const progress = readiness.isOk ? await migration.advance() : readiness.reason;
      if (progress === null) return;
      onMaintenance(`${REASON}: ${progress}`);
    } catch (error) {
      onMaintenance(`${REASON}: ${String(error)}`);
      if (String(error) !== lastError) log.warn('Migration interrupted; retrying', { detail: String(error) });
      lastError = String(error);
    }
    await new Promise<void>((resolve) => {
      clock.after(readiness.isOk ? PROGRESS_POLL_MS : READY_POLL_MS, resolve);
    });
  }
}

function createMigration(node: DhtNode, deps: UpgradeDeps): Migration {
  const { onMaintenance, clock, log } = deps;
  const { kmsKeys } = createEncryptionServices({ ...deps, documents: new Documents(node.objects) });
  return new Migration({
    onProgress: (progress) => onMaintenance(`${REASON}: ${progress}`),
    registers: node.objects,
    registerKmsKey: (id) => kmsKeys.registerLegacyKey(id),
    isResponsible: () => {
      const layout = node.store.layout();
      return layout !== null && hasSystemRange(layout) && node.localReplica.getRank(SYSTEM_POSITION) === 0;
    },
    clock,
    log,
  });
}
