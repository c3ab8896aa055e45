/** Takes a drive of any host out of service, brings it back, or accepts its replacement. */
import type { DriveServiceJson } from '../../common/domain/http/drive-types.ts';
import type { DriveAction } from '../../common/domain/drives/drive-control.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { BringDriveOnline, ReplaceDrive, TakeDriveOffline } from '../../common/operations/drives.ts';
import type { SecretProtection } from '../../iam/identity/secret-protection.ts';
import type { NodeService } from '../../node/status/node-service.ts';
import { implement, type Implementation } from '../http/routing/dispatcher.ts';
import type { RequestContext } from '../http/request/request-context.ts';
import type { DeploymentPlatform } from './membership-changes.ts';

export function implementDriveService({
  node,
  platform,
  secretProtection,
}: {
  readonly node: () => NodeService;
  readonly platform: DeploymentPlatform;
  readonly secretProtection: SecretProtection;
}): Implementation[] {
  const createHandler =
    (action: DriveAction) =>
    async (
      { body: { drive, force = false } }: { readonly body: { readonly drive: string; readonly force?: boolean } },
      { audit }: RequestContext,
    ): Promise<DriveServiceJson> => {
      audit?.set({ member: drive, change: force ? 'force' : undefined });
      const refusal = platform.describeDriveService?.(drive);
      if (refusal !== undefined) throw new DhtError('DHT_ERR_CONFLICT', refusal);
      const result = await node().serviceDrive({ action, drive, isForced: force });
      if (result.state !== 'offline') return result;
      return { ...result, exposure: await secretProtection.describeExposure(result.member ?? '') };
    };
  return [
    implement(TakeDriveOffline, createHandler('offline')),
    implement(BringDriveOnline, createHandler('online')),
    implement(ReplaceDrive, createHandler('replace')),
  ];
}
