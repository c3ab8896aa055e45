/** The steps of a node's startup that only `dht server` has. */
import { ignoreLost } from '../../common/domain/lost-record.ts';
import type { Log } from '../../common/ports/log.ts';
import type { ServerOptions } from '../../compat/minio/server/server-plan.ts';
import type { GatewayServices } from './gateway-services.ts';
import { RefusalError } from './refusal.ts';

/** Logs the ARN of each role, which clients need. */
export function configureOidc({ oidcProviders }: ServerOptions, { federation }: GatewayServices, log: Log): void {
  federation.providers.configure(oidcProviders);
  for (const { name, policySource: source } of oidcProviders)
    if (source?.kind === 'role')
      log.info('OIDC role', { provider: name, arn: `arn:minio:iam:::role/${source.roleId}` });
}

/**
 * A node without the cluster's KMS key starts, so that losing the key does not also cost the unencrypted objects.
 *
 * @throws RefusalError if the node has another key than the cluster.
 */
export async function checkKmsKey({ externalKey }: GatewayServices, log: Log): Promise<void> {
  const record = await externalKey.register().catch(ignoreLost);
  if (record?.isEnabled !== true || record.fingerprint === externalKey.id?.fingerprint) return;
  const detail = externalKey.describeMismatch(record);
  if (externalKey.id === null)
    return log.error('Objects under the KMS key can be neither read nor written', { detail });
  throw new RefusalError(
    `${detail} Use the key that the cluster was first given. If it is lost, see docs/guides/encryption.md`,
  );
}
