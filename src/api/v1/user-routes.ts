/** Routes for users and access keys. All require the admin role. */
import type { IncomingMessage } from 'node:http';
import { isDeepStrictEqual } from 'node:util';
import type { Router } from 'express';
import type { z } from 'zod';
import type { KeyJson, KeyListJson, NewKeyJson, UserJson, UserListJson } from '../../common/domain/api-types.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { Identities, KeyView } from '../../model/identity/identities.ts';
import { getUserVersion, type UserRecord } from '../../model/identity/user-record.ts';
import type { Authenticator } from '../http/authenticator.ts';
import {
  invalidRequest,
  jsonMiddleware,
  rejectUnknownParameters,
  validateQuery,
  type JsonRequest,
} from '../http/json-requests.ts';
import { requireRole } from '../http/express-app.ts';
import type { RequestIds } from '../http/request-ids.ts';
import { getAudit } from '../http/request-context.ts';
import {
  anyObject,
  createKeyBody,
  keysQuery,
  pageQuery,
  patchKeyBody,
  patchUserBody,
  putUserBody,
} from '../request-schemas.ts';

export interface UserRoutesDeps {
  /** Returns null while the node is starting. */
  readonly identities: () => Identities | null;
  readonly access: Authenticator;
  readonly requestIds: RequestIds;
}

export function addUserRoutes(router: Router, deps: UserRoutesDeps): void {
  const adminOnly = requireRole('admin', deps);
  const json = jsonMiddleware(deps.requestIds, deps.identities);
  const deleteUser = json({ schema: anyObject }, (identities, { req, name }) => {
    rejectUnknownParameters(req, []);
    return identities.deleteUser(name);
  });
  const deleteKey = json({ schema: anyObject }, (identities, { req, name }) => {
    rejectUnknownParameters(req, []);
    return identities.deleteKey(name);
  });
  router.get('/v1/users', adminOnly, json({ schema: anyObject }, listUsers));
  router.get('/v1/users/:name', adminOnly, json({ schema: anyObject }, getUser));
  router.put('/v1/users/:name', adminOnly, json({ schema: putUserBody }, putUser));
  router.patch('/v1/users/:name', adminOnly, json({ schema: patchUserBody }, patchUser));
  router.delete('/v1/users/:name', adminOnly, deleteUser);
  router.get('/v1/keys', adminOnly, json({ schema: anyObject }, listKeys));
  router.post('/v1/users/:name/keys', adminOnly, json({ schema: createKeyBody }, createKey));
  router.patch('/v1/keys/:name', adminOnly, json({ schema: patchKeyBody }, patchKey));
  router.delete('/v1/keys/:name', adminOnly, deleteKey);
}

async function listUsers(identities: Identities, { req }: JsonRequest<unknown>): Promise<UserListJson> {
  const { cursor, limit } = validateQuery(pageQuery, req);
  const { items, next } = await identities.listUsers({ after: cursor, limit });
  return { users: items.map(toUserJson), cursor: next };
}

async function getUser(identities: Identities, { name }: JsonRequest<unknown>): Promise<UserJson> {
  const user = await identities.readUser(name);
  if (user === null) throw new DhtError('DHT_ERR_NOT_FOUND', `User ${name} does not exist.`);
  return { ...toUserJson(user), version: getUserVersion(user) };
}

async function putUser(
  identities: Identities,
  { req, name, body }: JsonRequest<z.infer<typeof putUserBody>>,
): Promise<UserJson> {
  const { mode, version, webIdentities, grants, mayCreateBuckets, roles, policies, groups, isDisabled } = body;
  auditChange(req, { policies, groups, isDisabled });
  if (webIdentities && !isDeepStrictEqual(webIdentities, (await identities.readUser(name))?.webIdentities ?? []))
    throw invalidRequest('webIdentities differs from the stored list. Change it with POST /v1/users/NAME/trust.');
  const user = { name, grants, mayCreateBuckets, roles, policies, groups, isDisabled };
  return toUserJson(
    await (version === undefined
      ? identities.saveUser(user, mode ?? 'any')
      : identities.saveUserIfUnchanged(user, version)),
  );
}

async function patchUser(
  identities: Identities,
  { req, name, body }: JsonRequest<z.infer<typeof patchUserBody>>,
): Promise<UserJson> {
  auditChange(req, body);
  return toUserJson(await identities.updateUser(name, body));
}

async function patchKey(
  identities: Identities,
  { req, name, body: { expires, ...attributes } }: JsonRequest<z.infer<typeof patchKeyBody>>,
): Promise<KeyJson> {
  const { policy, isDisabled } = attributes;
  auditChange(req, { policy: policy && 'inline', isDisabled, expires });
  return toKeyJson(await identities.updateKey(name, { ...attributes, expiresMs: expires }));
}

/** Records the fields that a request sets, such as "attach=a,b isDisabled=true". */
export function auditChange(
  req: IncomingMessage,
  fields: Readonly<Record<string, readonly string[] | string | number | boolean | null | undefined>>,
): void {
  const parts = Object.entries(fields).flatMap(([name, value]) =>
    value === undefined ? [] : `${name}=${String(value)}`,
  );
  if (parts.length > 0) getAudit(req)?.set({ change: parts.join(' ') });
}

async function listKeys(identities: Identities, { req }: JsonRequest<unknown>): Promise<KeyListJson> {
  const { user, cursor, limit } = validateQuery(keysQuery, req);
  if (user !== undefined) return { keys: (await identities.listUserKeys(user)).map(toKeyJson), cursor: null };
  const { items, next } = await identities.listKeys({ after: cursor, limit });
  return { keys: items.map(toKeyJson), cursor: next };
}

async function createKey(
  identities: Identities,
  {
    req,
    name,
    body: { accessKey, secretKey = '', expires, ...attributes },
  }: JsonRequest<z.infer<typeof createKeyBody>>,
): Promise<NewKeyJson> {
  const credential = accessKey === undefined ? null : { id: accessKey, secret: secretKey };
  const { id, secret } = await identities.createKey(name, { ...attributes, credential, expiresMs: expires ?? null });
  auditChange(req, { policy: attributes.policy && 'inline' });
  getAudit(req)?.set({ targetAccessKeyId: id });
  return { user: name, accessKey: id, secretKey: secret };
}

export function toUserJson(user: UserRecord): UserJson {
  const { name, id = name, grants, mayCreateBuckets, roles, policies, groups, isDisabled, managedBy = null } = user;
  const trust = user.webIdentities && { webIdentities: user.webIdentities };
  return { name, id, grants, mayCreateBuckets, roles, policies, groups, isDisabled, managedBy, ...trust };
}

function toKeyJson({ id, user, createdMs, expiresMs, lastUsedMs, ...attributes }: KeyView): KeyJson {
  const { isDisabled = false, name = null, description = null, policy = null } = attributes;
  const format = (ms: number | null): string | null => (ms === null ? null : new Date(ms).toISOString());
  const created = new Date(createdMs).toISOString();
  return {
    accessKey: id,
    user,
    created,
    expires: format(expiresMs),
    lastUsed: format(lastUsedMs),
    isDisabled,
    name,
    description,
    policy,
  };
}
