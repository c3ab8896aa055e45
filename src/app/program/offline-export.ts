/** Assembles the access to the data directories of stopped nodes, for `dht export` and `dht salvage`. */
import { resolve } from 'node:path';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { OfflineCluster, OfflineClusterOptions, OfflineExport } from '../../common/ports/offline-export.ts';
import type { SalvageOptions, SalvageResult } from '../../common/ports/offline-salvage.ts';
import type { Random } from '../../common/ports/random.ts';
import { readKmsKey } from '../../compat/minio/server/kms-variables.ts';
import { ServerEnvironment } from '../../compat/minio/server/server-environment.ts';
import { expandRanges } from '../../compat/minio/server/server-hosts.ts';
import { createOfflineRegisters } from '../../kv/offline/offline-registers.ts';
import { isCopyOfCluster, salvageNode } from '../../kv/offline/salvage.ts';
import { findStoppedDirectories, StoppedNodes } from '../../kv/offline/stopped-nodes.ts';
import type { ScratchSpace } from '../../storage/directory/salvage/scratch-space.ts';
import { Documents } from '../../documents/documents.ts';
import { createEncryptionServices } from '../../model/encryption/encryption-services.ts';
import { ExternalKey } from '../../model/encryption/external-key.ts';
import { ObjectExport } from '../../maintenance/export/object-export.ts';
import type { Keyring } from '../../iam/identity/keyring.ts';
import type { StaticKey } from '../../iam/identity/secret-encryption.ts';
import { deriveWrappingKey, parseClusterSecret } from '../../platform/runtime/secrets/cluster-secret.ts';
import { checkExportDirectory, NodeExportDirectory } from '../../platform/runtime/cli-files/export-directory.ts';
import { isDirectoryLocked } from '../../platform/runtime/disk/directory-lock.ts';
import { NodeDisk } from '../../platform/runtime/disk/node-disk.ts';
import { getTempDirectory, ScratchDisk } from '../../platform/runtime/disk/scratch-disk.ts';
import { createGuardedDisk } from '../../host/guarded-disk.ts';
import { findSecretCorrection, readLocalSecret, type SecretCorrection } from '../../host/secret-correction.ts';
import { createMigratedView } from '../../upgrade/objects/migrated-view.ts';
import { createServerFiles } from './server-files.ts';
import { parseStoredSecret } from '../../host/stored-secret.ts';
import { loadOfflineKeyService } from './vault.ts';

export interface OfflineExportDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Returns the key of an encrypted cluster secret. */
  readonly loadKmsKey?: () => Promise<StaticKey | null>;
}

export function createOfflineExport(deps: OfflineExportDeps): OfflineExport {
  return {
    openCluster: async (options) => {
      const { variables } = await ServerEnvironment.load(options.environment ?? {}, createServerFiles());
      const keyService = options.keyService ?? (await loadOfflineKeyService(variables, deps));
      return await openCluster(deps, {
        ...options,
        directories: options.directories.flatMap(expandRanges),
        keyService,
      });
    },
    checkOutput: async (path, directories) => await checkExportDirectory(path, directories.flatMap(expandRanges)),
    createOutput: (path) => NodeExportDirectory.create(path),
    salvage: (paths, options) => salvage(deps, paths, options),
  };
}

async function* salvage(
  deps: OfflineExportDeps,
  paths: readonly string[],
  request: SalvageOptions,
): AsyncGenerator<SalvageResult> {
  const disk = new NodeDisk();
  const absolute = paths.flatMap(expandRanges).map((path) => resolve(path));
  const directories = await findStoppedDirectories({ disk, isLocked: isDirectoryLocked }, absolute);
  const options = { ...request, hasAllMembers: await isCopyOfCluster(disk, directories) };
  for (const directory of directories) {
    // The node's volume must have room for its index anyway. The fixed name lets a repeated run remove leftovers.
    const allocateScratch = (): ScratchSpace =>
      options.isDryRun ? allocateTemporary(deps) : { disk, parent: directory, directory: `${directory}/salvage-index` };
    const nodeDeps = { ...deps, allocateScratch };
    const result = await salvageNode({ ...nodeDeps, disk: createGuardedDisk(directory) }, directory, options);
    const isCorrected = await correctSecret(nodeDeps, directory, options);
    yield isCorrected && result.outcome === 'intact' ? { ...result, outcome: 'corrected' } : result;
  }
}

function allocateTemporary({ random }: OfflineExportDeps): ScratchSpace {
  const parent = getTempDirectory();
  return { disk: new ScratchDisk(), parent, directory: `${parent}/dht-index-${random.hex(16)}` };
}

/** Keeps no copy of the damaged file, which would reveal the secret. Returns whether there was a bit to correct. */
async function correctSecret(
  deps: OfflineExportDeps & { readonly allocateScratch: () => ScratchSpace },
  directory: string,
  options: SalvageOptions,
): Promise<boolean> {
  const disk = new NodeDisk();
  if ((await readLocalSecret(disk, directory)) === null) return false;
  let nodes: StoppedNodes;
  try {
    nodes = await StoppedNodes.open({ ...deps, disk, isLocked: isDirectoryLocked }, [directory]);
  } catch (error) {
    // A node that never joined a cluster has no keyring.
    if (error instanceof DhtError && error.code === 'DHT_ERR_SETTING_INVALID') return false;
    throw error;
  }
  const correction = await findDamagedSecret(deps, nodes).finally(() => nodes.close());
  if (correction === null) return false;
  const { file: path, offset, byte } = correction;
  if (!options.isDryRun) {
    const file = await disk.open(path, 'update');
    await file.writeDurably(offset, [Buffer.of(byte)]).finally(() => file.close());
  }
  options.onFinding({ status: 'corrected', file: path, offset });
  return true;
}

async function findDamagedSecret(
  { log, loadKmsKey }: OfflineExportDeps,
  nodes: StoppedNodes,
): Promise<SecretCorrection | null> {
  const documents = new Documents(openRegisters(nodes, log));
  for (const { disk, directory } of nodes.stores) {
    const secret = await readLocalSecret(disk, directory);
    const correction = secret && (await findSecretCorrection(documents, secret, (await loadKmsKey?.()) ?? null));
    if (correction !== null) return correction;
  }
  return null;
}

async function openCluster(deps: OfflineExportDeps, options: OfflineClusterOptions): Promise<OfflineCluster> {
  const { clusterSecret, rootSecretKey, environment = {} } = options;
  const files = createServerFiles();
  const kmsKey = await readKmsKey(await ServerEnvironment.load(environment, files), files);
  const rootSecrets = rootSecretKey === null ? [] : [Buffer.from(rootSecretKey)];
  let secrets = clusterSecret === null ? rootSecrets : parseClusterSecret(clusterSecret).accepted;
  const nodes = await StoppedNodes.open(
    { ...deps, disk: new NodeDisk(), isLocked: isDirectoryLocked, allocateScratch: () => allocateTemporary(deps) },
    options.directories.map((directory) => resolve(directory)),
  );
  const registers = openRegisters(nodes, deps.log);
  const documents = new Documents(registers);
  const { keyring, ciphers } = createEncryptionServices({
    ...deps,
    documents,
    externalKey: new ExternalKey({ ...deps, documents }, kmsKey),
    keyService: options.keyService,
    wrappingKeys: () => secrets.map(deriveWrappingKey),
    isReadOnly: true,
  });
  if (clusterSecret !== null && (await isSecretWrong(keyring))) {
    const correction = await findDamagedSecret(deps, nodes);
    if (correction === null) {
      await nodes.close();
      throw new DhtError('DHT_ERR_SETTING_INVALID', "the cluster secret does not decrypt this cluster's keyring");
    }
    deps.log.warn('The cluster secret has a flipped bit; "dht salvage" corrects it', { file: correction.file });
    secrets = parseStoredSecret(correction.text, kmsKey).accepted;
  }
  return {
    objects: new ObjectExport({ ...deps, registers, ciphers }),
    nodes: nodes.stores.map(({ identity }) => identity.name),
    coverage: nodes.measureCoverage(),
    skipped: nodes.stores.flatMap(({ skipped }) => skipped),
    mayBeOutdated: (name) => nodes.mayBeOutdated(name),
    checkStillStopped: () => nodes.checkStillStopped(),
    close: () => nodes.close(),
  };
}

function openRegisters(nodes: StoppedNodes, log: Log): Registers {
  const registers = createOfflineRegisters(nodes, log);
  return nodes.stores.some(({ hasOlderObjects }) => hasOlderObjects) ? createMigratedView(registers, log) : registers;
}

/** A lost keyring is reported later, for each object that needs it. */
async function isSecretWrong(keyring: Keyring): Promise<boolean> {
  const error: unknown = await keyring.derive('decrypt').catch((cause: unknown) => cause);
  return error instanceof DhtError && error.code === 'DHT_ERR_SECRET_NEEDED';
}
