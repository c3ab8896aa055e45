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
  /** Called with the reason why the node must reject clients, and with null once it may serve them. */
  readonly onMaintenance: (reason: string | null) => void;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

const READY_POLL_MS = 50;
const PROGRESS_POLL_MS = 1_000;
const REASON = 'migrating the data of release 0.2';

/** Resolves once the cluster's data is in the current format. Never rejects. */
export async function completeUpgrade(node: DhtNode, deps: UpgradeDeps): Promise<void> {
  const { onMaintenance, clock, log } = deps;
  const hasLegacyData = node.store.legacyFormat !== null;
  if (hasLegacyData) onMaintenance(REASON);
  const migration = createMigration(node, deps);
  for (let lastError = ''; ;) {
    const isReady = node.readiness().isOk;
    try {
      const progress = isReady ? await migration.advance(hasLegacyData) : undefined;
      if (progress === null) break;
      if (progress !== undefined) onMaintenance(`${REASON}: ${progress}`);
    } catch (error) {
      if (hasLegacyData) onMaintenance(`${REASON}: ${String(error)}`);
      if (hasLegacyData && String(error) !== lastError)
        log.warn('Migration interrupted; retrying', { detail: String(error) });
      lastError = String(error);
    }
    await new Promise<void>((resolve) => {
      clock.after(isReady ? PROGRESS_POLL_MS : READY_POLL_MS, resolve);
    });
  }
  if (hasLegacyData) log.info('Migration complete');
  onMaintenance(null);
  // If this fails, the next start finds the migration done and tries again.
  await node.store.clearLegacyFormat().catch(() => undefined);
}

function createMigration(node: DhtNode, { wrappingKeys, clock, random, log }: UpgradeDeps): Migration {
  const { kmsKeys } = createEncryptionServices({ documents: new Documents(node.objects), clock, random, wrappingKeys });
  return new Migration({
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
