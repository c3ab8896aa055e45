/** Holds back clients and background work until legacy objects (directory formats 1 and 2) are migrated. */
import { getErrorMessage } from '../../common/domain/errors/caught-errors.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import { SYSTEM_POSITION } from '../../common/domain/registers/partition.ts';
import type { Random } from '../../common/ports/random.ts';
import { Documents } from '../../documents/documents.ts';
import { createEncryptionServices } from '../../model/encryption/encryption-services.ts';
import type { DhtNode } from '../../node/lifecycle/dht-node.ts';
import { Migration } from '../../upgrade/objects/migration.ts';
import type { GatewayServices } from './gateway-services.ts';
import { completeRestore, type SnapshotRestoreDeps } from './restore.ts';

export interface UpgradeDeps extends SnapshotRestoreDeps {
  readonly services: Pick<GatewayServices, 'wrappingKeys' | 'formerKeys'>;
  readonly random: Random;
  /** Returns why the node must not serve the migrated records, or null if it may. */
  readonly checkAccess: () => Promise<string | null>;
}

const READY_POLL_MS = 50;
const PROGRESS_POLL_MS = 1_000;
const REASON = 'migrating the objects of release 0.1 or 0.2';

/**
 * Completes any restore, and then any migration. Sets the maintenance reason before it first yields. Never rejects.
 *
 * Only a node with an old data directory has to wait, because such nodes admit no new member until the migration is
 * done (request-router.ts). It waits even if it has no layout, because the others may already list it as a member.
 */
export async function completeRestoreAndUpgrade(node: DhtNode, deps: UpgradeDeps): Promise<void> {
  const { onMaintenance, scope, log } = deps;
  const store = node.store.node;
  if (!store.hasOlderObjects) return await completeRestore(node, deps);
  onMaintenance(REASON);
  await completeRestore(node, { ...deps, onMaintenance: (reason) => onMaintenance(reason ?? REASON) });
  await migrate(node, deps);
  if (scope.isStopped) return;
  log.info('Migration complete');
  onMaintenance(null);
  const job = scope.createChild();
  const clear = (): Promise<void> => store.clearOlderObjects().then(() => job.stop());
  job.every(PROGRESS_POLL_MS, 'migration-record', clear, { startsNow: true });
}

async function migrate(node: DhtNode, deps: UpgradeDeps): Promise<void> {
  const { onMaintenance, checkAccess, scope, log } = deps;
  const migration = createMigration(node, deps);
  const clusterId = node.store.node.layout()?.clusterId;
  const advance = async (): Promise<string | null> => {
    // A node without objects can create or join a cluster that has nothing to migrate.
    if (node.store.node.layout()?.clusterId !== clusterId && !(await migration.isRequired())) return null;
    return (await migration.advance()) ?? (await checkAccess());
  };
  for (let lastCause = ''; !scope.isStopped;) {
    const readiness = node.readiness();
    try {
      const progress = readiness.isOk ? await advance() : readiness.reason;
      if (progress === null) return;
      onMaintenance(`${REASON}: ${progress}`);
    } catch (error) {
      const detail = getErrorMessage(error);
      onMaintenance(`${REASON}: ${detail}`);
      // The free space in a message changes all the time.
      const cause = detail.replaceAll(/\d/g, '');
      if (cause !== lastCause) log.warn('Migration interrupted; retrying', { detail });
      lastCause = cause;
    }
    await scope.wait(readiness.isOk ? PROGRESS_POLL_MS : READY_POLL_MS);
  }
}

function createMigration(node: DhtNode, { services, onMaintenance, scope, random, log }: UpgradeDeps): Migration {
  // The gateway's services cannot reach the registers during maintenance.
  const { kmsKeys } = createEncryptionServices({
    wrappingKeys: services.wrappingKeys,
    formerKeys: services.formerKeys,
    documents: new Documents(node.objects),
    clock: scope.clock,
    random: random.fork('migration'),
  });
  return new Migration({
    registers: node.objects,
    registerKmsKey: async (id) => void (await kmsKeys.registerLegacyKey(id).catch(ignoreLost)),
    mayLackRecords: () => node.store.node.layout()?.recoveries.length !== 0,
    isResponsible: () => node.localReplica.getRank(SYSTEM_POSITION) === 0,
    onProgress: (progress) => onMaintenance(`${REASON}: ${progress}`),
    log,
  });
}
