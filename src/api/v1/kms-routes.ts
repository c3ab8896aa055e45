/** Routes for the named keys of SSE-KMS. All require the admin role. */
import type { Router } from 'express';
import type { KmsKeyJson, KmsKeyListJson } from '../../common/domain/api-types.ts';
import type { KmsKeys, KmsKeyView } from '../../model/encryption/kms-keys.ts';
import type { Authenticator } from '../http/authenticator.ts';
import { requireRole } from '../http/express-app.ts';
import { jsonMiddleware, validateQuery, type JsonRequest } from '../http/json-requests.ts';
import type { RequestIds } from '../http/request-ids.ts';
import { anyObject, pageQuery } from '../request-schemas.ts';

export interface KmsRoutesDeps {
  /** Returns null while the node is starting. */
  readonly kmsKeys: () => KmsKeys | null;
  readonly access: Authenticator;
  readonly requestIds: RequestIds;
}

export function addKmsRoutes(router: Router, deps: KmsRoutesDeps): void {
  const adminOnly = requireRole('admin', deps);
  const json = jsonMiddleware(deps.requestIds, deps.kmsKeys);
  const changeKey = (change: (keys: KmsKeys, name: string) => Promise<KmsKeyView>): ReturnType<typeof json> =>
    json({ schema: anyObject }, async (keys, { name }) => toKmsKeyJson(await change(keys, name)));
  const create = changeKey((keys, name) => keys.create(name));
  const rotate = changeKey((keys, name) => keys.rotate(name));
  const disable = changeKey((keys, name) => keys.setEnabled(name, false));
  const enable = changeKey((keys, name) => keys.setEnabled(name, true));
  router.get('/v1/kms/keys', adminOnly, json({ schema: anyObject }, listKeys));
  router.put('/v1/kms/keys/:name', adminOnly, create);
  router.post('/v1/kms/keys/:name/rotate', adminOnly, rotate);
  router.post('/v1/kms/keys/:name/disable', adminOnly, disable);
  router.post('/v1/kms/keys/:name/enable', adminOnly, enable);
}

async function listKeys(keys: KmsKeys, { req }: JsonRequest<unknown>): Promise<KmsKeyListJson> {
  const { cursor, limit } = validateQuery(pageQuery, req);
  const { items, next } = await keys.list({ after: cursor, limit });
  return { keys: items.map(toKmsKeyJson), cursor: next };
}

function toKmsKeyJson({ name, isEnabled, version, createdMs, rotatedMs }: KmsKeyView): KmsKeyJson {
  const rotated = rotatedMs === null ? null : new Date(rotatedMs).toISOString();
  return { name, enabled: isEnabled, version, created: new Date(createdMs).toISOString(), rotated };
}
