/** Recovers secrets from the bytes of a drive, including those of deleted records, as its finder could. */
import { toSecretContext } from '../../src/iam/identity/identities.ts';
import { unwrap } from '../../src/iam/identity/key-wrapping.ts';
import { unwrapKeys } from '../../src/iam/identity/stored-keyring.ts';
import { deriveWrappingKey } from '../../src/platform/runtime/secrets/cluster-secret.ts';

/** Returns everything that the cluster secrets decrypt for these access key IDs, or these literal contexts. */
export function recoverSecrets(bytes: string, clusterSecrets: readonly string[], ids: readonly string[]): string[] {
  const values = [...new Set(bytes.match(/(?<=")[\w+/=]{40,400}(?=["~])/g))];
  const wrappingKeys = clusterSecrets.map((secret) => deriveWrappingKey(Buffer.from(secret.trim())));
  const masterKeys = values.flatMap((key) => unwrapKeys({ key }, wrappingKeys) ?? []);
  const contexts = ids.map((id) => (id.startsWith('\0') ? id : toSecretContext(id)));
  const found = masterKeys.flatMap(({ key }) =>
    contexts.flatMap((context) => values.flatMap((value) => unwrap(key, value, context)?.toString() ?? [])),
  );
  return [...new Set(found)].sort();
}
