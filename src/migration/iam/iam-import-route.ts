/** The server side of `dht import --iam`. It is not part of MinIO's API, and uses the conventions of /v1. */
import { implement, type Implementation } from '../../api/http/routing/dispatcher.ts';
import { ImportIam } from '../../common/operations/identities.ts';
import type { AdminServices } from '../../compat/minio/admin/admin-call.ts';
import type { ServerOptions } from '../../compat/minio/server/server-options.ts';
import { eraseIdentities } from './iam-erasure.ts';
import { readIamExport, MAX_UNZIPPED_BYTES } from './iam-export.ts';
import { IamImport } from './iam-import.ts';

const AUDIT_FIELDS = {
  policy: 'targetPolicy',
  group: 'targetGroup',
  user: 'targetUser',
  'service-account': 'targetAccessKeyId',
} as const;

export function implementIamImport(
  services: AdminServices,
  { replacesIdentities = false }: Pick<ServerOptions, 'replacesIdentities'> = {},
): Implementation {
  return implement(ImportIam, async ({ body: { zip, offset, ...options } }, { audit, requestId, memory }) => {
    // First, so that none survives a malformed export.
    if (replacesIdentities && offset === 0 && !options.dryRun) await eraseIdentities(services.store.documents);
    // However small the archive is, it can expand to this size, which is then parsed.
    await memory.reserve(2 * MAX_UNZIPPED_BYTES);
    const iamImport = new IamImport(services, await readIamExport(Buffer.from(zip, 'base64')), options);
    return await iamImport.runPage(offset, ({ kind, name }) => {
      if (kind !== 'mapping' && kind !== 'file')
        audit?.finishItem({ [AUDIT_FIELDS[kind]]: name }, true, { requestId, status: 200 });
    });
  });
}
