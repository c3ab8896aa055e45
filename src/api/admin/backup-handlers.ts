import { BeginBackup, EndBackup, RenewBackup } from '../../common/operations/backups.ts';
import type { SecretProtection } from '../../iam/identity/secret-protection.ts';
import type { NodeService } from '../../node/status/node-service.ts';
import { implement, type Implementation } from '../http/routing/dispatcher.ts';

export interface BackupServices {
  readonly node: () => NodeService;
  readonly secretProtection: Pick<SecretProtection, 'locateSecret'>;
}

export function implementBackups({ node, secretProtection }: BackupServices): Implementation[] {
  return [
    implement(BeginBackup, async ({ body: { durationSeconds, requiresId } }) => ({
      ...(await node().backups.begin(durationSeconds * 1000, !requiresId)),
      secret: secretProtection.locateSecret(),
    })),
    implement(RenewBackup, ({ body }) => node().backups.renew(body.id, body.durationSeconds * 1000)),
    implement(EndBackup, ({ body }) => node().backups.end(body.id ?? null, body.isCopied)),
  ];
}
