import type { ClusterSecretJson } from '../../common/domain/http/encryption-types.ts';
import * as operations from '../../common/operations/cluster-secret.ts';
import type { SecretProtection } from '../../iam/identity/secret-protection.ts';
import { implement, type Implementation } from '../http/routing/dispatcher.ts';
import type { StatusServices } from './status-handlers.ts';

const MINIO_FILES_WARNING =
  "MinIO's files are still on the drives. Unless MinIO had a KMS key, they hold its users' secret keys in plaintext. " +
  'Once you no longer need them, run "dht minio-files delete".';

export function implementClusterSecret({
  secretProtection,
  readMinioFiles,
}: Pick<StatusServices, 'readMinioFiles'> & { readonly secretProtection: SecretProtection }): Implementation[] {
  const describe = async (): Promise<ClusterSecretJson> => {
    const status = await secretProtection.describe();
    return (await readMinioFiles?.()) ? { ...status, warnings: [...status.warnings, MINIO_FILES_WARNING] } : status;
  };
  return [
    implement(operations.GetClusterSecretStatus, describe),
    implement(operations.ProtectClusterSecret, () => secretProtection.protect().then(describe)),
    implement(operations.ResetClusterSecret, () => secretProtection.reset().then(describe)),
  ];
}
