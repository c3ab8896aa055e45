import * as operations from '../../common/operations/cluster-secret.ts';
import type { SecretProtection } from '../../iam/identity/secret-protection.ts';
import { implement, type Implementation } from '../http/dispatcher.ts';

export function implementClusterSecret(protection: SecretProtection): Implementation[] {
  return [
    implement(operations.GetClusterSecretStatus, () => protection.describe()),
    implement(operations.ProtectClusterSecret, () => protection.protect().then(() => protection.describe())),
    implement(operations.ResetClusterSecret, () => protection.reset().then(() => protection.describe())),
  ];
}
