/** Routes that export and import the configuration. Both require the admin role. */
import type { Router } from 'express';
import type { z } from 'zod';
import type { ConfigImportJson } from '../../common/domain/api-types.ts';
import { MAX_CONFIG_FILE_BYTES } from '../../common/domain/limits.ts';
import type { ConfigBackup } from '../../model/config-backup/config-backup.ts';
import type { Authenticator } from '../http/authenticator.ts';
import { requireRole } from '../http/express-app.ts';
import { jsonMiddleware, type JsonRequest } from '../http/json-requests.ts';
import type { RequestIds } from '../http/request-ids.ts';
import { getAudit } from '../http/request-context.ts';
import { anyObject, importConfigBody } from '../request-schemas.ts';

export interface ConfigRoutesDeps {
  /** Returns null while the node is starting. */
  readonly configBackup: () => ConfigBackup | null;
  readonly access: Authenticator;
  readonly requestIds: RequestIds;
}

export function addConfigRoutes(router: Router, deps: ConfigRoutesDeps): void {
  const adminOnly = requireRole('admin', deps);
  const json = jsonMiddleware(deps.requestIds, deps.configBackup);
  const exportConfig = json({ schema: anyObject }, (backup) => backup.export());
  const importOptions = { schema: importConfigBody, maxBytes: MAX_CONFIG_FILE_BYTES };
  // POST, so that the audit log records an export even if it omits reads.
  router.post('/v1/config/export', adminOnly, exportConfig);
  router.post('/v1/config/import', adminOnly, json(importOptions, importConfig));
}

function importConfig(
  backup: ConfigBackup,
  { req, body }: JsonRequest<z.infer<typeof importConfigBody>>,
): Promise<ConfigImportJson> {
  if (body.dryRun) getAudit(req)?.set({ operation: 'PreviewConfigImport' });
  return backup.import(body);
}
