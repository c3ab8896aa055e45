/** The route of `dht import --iam`. It is dht's own, so it has the credentials and errors of the /v1 API. */
import type { Router } from 'express';
import { z } from 'zod';
import type { Authenticator } from '../../../api/http/authenticator.ts';
import { requireRole } from '../../../api/http/express-app.ts';
import { jsonMiddleware, type JsonRequest } from '../../../api/http/json-requests.ts';
import type { RequestIds } from '../../../api/http/request-ids.ts';
import { getAudit } from '../../../api/http/request-context.ts';
import { IAM_IMPORT_PATH, type IamImportJson } from '../../../common/domain/api-types.ts';
import { MAX_IAM_EXPORT_BYTES } from '../../../common/domain/limits.ts';
import type { AdminServices } from './admin-call.ts';
import { readIamExport } from './iam-export.ts';
import { IamImport } from './iam-import.ts';

interface IamImportRouteDeps {
  readonly access: Authenticator;
  readonly requestIds: RequestIds;
  readonly services: () => AdminServices | null;
}

const requestSchema = z.strictObject({
  zip: z.string().transform((text) => Buffer.from(text, 'base64')),
  dryRun: z.boolean(),
  sourceRootUser: z.string().optional(),
  offset: z.int().nonnegative(),
});

const AUDIT_FIELDS = {
  policy: 'targetPolicy',
  group: 'targetGroup',
  user: 'targetUser',
  'service-account': 'targetAccessKeyId',
} as const;

export function addIamImportRoute(router: Router, deps: IamImportRouteDeps): void {
  const json = jsonMiddleware(deps.requestIds, deps.services);
  const options = { schema: requestSchema, maxBytes: MAX_IAM_EXPORT_BYTES * 1.5 };
  router.post(IAM_IMPORT_PATH, requireRole('admin', deps), json(options, importPage));
}

async function importPage(
  services: AdminServices,
  { req, requestId, body: { zip, offset, ...options } }: JsonRequest<z.infer<typeof requestSchema>>,
): Promise<IamImportJson> {
  const audit = getAudit(req);
  audit?.set({ operation: options.dryRun ? 'PreviewIamImport' : 'ImportIam' });
  const iamImport = new IamImport(services, await readIamExport(zip), options);
  return await iamImport.runPage(offset, ({ kind, name }) => {
    if (kind !== 'mapping' && kind !== 'file')
      audit?.finishItem({ [AUDIT_FIELDS[kind]]: name }, true, { requestId, status: 200 });
  });
}
