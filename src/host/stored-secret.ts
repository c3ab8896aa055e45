/** Generates and parses the cluster secret in the form that drives hold, which may be encrypted. */
import { generateClusterSecret } from '../common/domain/identity/new-cluster-secret.ts';
import type { Random } from '../common/ports/random.ts';
import { decryptSecret, encryptSecret, type StaticKey } from '../iam/identity/secret-encryption.ts';
import { parseClusterSecret, type ClusterSecret } from '../platform/runtime/secrets/cluster-secret.ts';

/** Returns the text of a new secret file. */
export function generateStoredSecret(random: Random, kmsKey: StaticKey | null = null): string {
  const text = generateClusterSecret(random);
  return kmsKey ? encryptSecret(text, kmsKey) : text;
}

/** @throws DhtError DHT_ERR_SETTING_INVALID if the text is invalid, or needs another KMS key. */
export function parseStoredSecret(text: string, kmsKey: StaticKey | null = null): ClusterSecret {
  return parseClusterSecret(decryptSecret(text, kmsKey));
}
