/**
 * Users and their access keys, for whoever owns the service. The secret of a key is in one answer only, the one that
 * makes it.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Express } from 'express';
import { RIGHTS, type Right } from '../../model/access/actions.ts';
import { ROLES, type Grant, type Role, type User } from '../../model/access/principal.ts';
import type { Identities, KeyView } from '../../model/identity/identities.ts';
import type { Access } from '../http/access.ts';
import { auditOf, type RequestAudit } from '../http/audit-log.ts';
import { invalid, serveJson, type Body } from '../http/json-requests.ts';
import { answerProblem, requireRight } from '../http/plain-app.ts';
import type { RequestIds } from '../http/request-ids.ts';

export interface UserRoutesDeps {
  /** Null while the node is starting. */
  readonly identities: () => Identities | null;
  readonly access: Access;
  readonly requestIds: RequestIds;
}

const GRANTS_MAX = 1000;

/** The last part of the path, or ""; and the body of a PUT or POST. Undefined: answered without a body. */
type Handler = (identities: Identities, name: string, body: Body, audit: RequestAudit | undefined) => Promise<unknown>;

export const USERS_PATH = '/v1/users';
export const KEYS_PATH = '/v1/keys';

export function addUserRoutes(app: Express, deps: UserRoutesDeps): void {
  const route = (method: 'get' | 'put' | 'post' | 'delete', path: string, handler: Handler): void => {
    app[method](path, requireRight('own', deps), (req, res, next) => {
      const { name } = req.params as { readonly name?: string };
      serve(deps, handler, req, res, name ?? '').catch(next);
    });
  };
  route('get', USERS_PATH, async (identities) => ({ users: (await identities.users()).map(userView) }));
  route('put', `${USERS_PATH}/:name`, async (identities, name, body) => {
    const user = parseUser(name, body);
    await identities.saveUser(user, body['mode'] === 'create' ? 'create' : 'any');
    return userView(user);
  });
  route('delete', `${USERS_PATH}/:name`, (identities, name) => identities.deleteUser(name));
  route('get', KEYS_PATH, async (identities) => ({ keys: (await identities.keysOf(null)).map(keyView) }));
  route('post', `${USERS_PATH}/:name/keys`, async (identities, name, body, audit) => {
    const { accessKey, secretKey } = body;
    if ((accessKey === undefined) !== (secretKey === undefined))
      throw invalid('accessKey and secretKey belong together; without both, random ones are made.');
    const credential =
      accessKey === undefined ? null : { id: textOf(body, 'accessKey'), secret: textOf(body, 'secretKey') };
    const { id, secret } = await identities.createKey(name, { credential, expiresMs: expiryOf(body) });
    audit?.set({ targetAccessKeyId: id });
    return { user: name, accessKey: id, secretKey: secret };
  });
  route('delete', `${KEYS_PATH}/:name`, (identities, id) => identities.deleteKey(id));
}

async function serve(
  { identities, requestIds }: UserRoutesDeps,
  handler: Handler,
  req: IncomingMessage,
  res: ServerResponse,
  name: string,
): Promise<void> {
  const requestId = requestIds.next();
  const known = identities();
  if (known === null) return answerProblem(req, res, 'DHT_ERR_NOT_READY', 'The node is starting.', requestId);
  await serveJson(req, res, requestId, (body) => handler(known, name, body, auditOf(req)));
}

/** DHT_ERR_REQUEST_INVALID. */
export function parseUser(name: string, body: Body): User {
  const { grants = [], mayCreateBuckets = false, roles = [] } = body;
  if (typeof mayCreateBuckets !== 'boolean') throw invalid('mayCreateBuckets is true or false.');
  if (!Array.isArray(grants) || grants.length > GRANTS_MAX) throw invalid(`grants is a list of up to ${GRANTS_MAX}.`);
  return {
    kind: 'user',
    name,
    grants: (grants as readonly unknown[]).map(parseGrant),
    mayCreateBuckets,
    roles: wordsOf<Role>(roles, ROLES, 'roles'),
  };
}

function parseGrant(value: unknown): Grant {
  const { resource, rights } = ((typeof value === 'object' ? value : null) as Body) ?? {};
  if (typeof resource !== 'string' || (resource !== '' && !resource.includes('/')))
    throw invalid('A grant has a resource: BUCKET/, BUCKET/PREFIX, or "" for everything.');
  const given = wordsOf<Right>(rights, RIGHTS, 'rights');
  if (given.length === 0) throw invalid(`A grant has rights, some of ${RIGHTS.join(', ')}.`);
  return { resource, rights: given };
}

function wordsOf<T extends string>(value: unknown, known: readonly T[], name: string): readonly T[] {
  const words = Array.isArray(value) ? (value as readonly unknown[]) : [];
  const found = known.filter((word) => words.includes(word));
  if (!Array.isArray(value) || found.length < new Set(words).size)
    throw invalid(`${name} is a list of ${known.join(', ')}.`);
  return found;
}

function textOf(body: Body, name: string): string {
  const value = body[name];
  if (typeof value !== 'string') throw invalid(`${name} is no text.`);
  return value;
}

function expiryOf(body: Body): number | null {
  if (body['expires'] === undefined) return null;
  const ms = Date.parse(textOf(body, 'expires'));
  if (Number.isNaN(ms)) throw invalid('expires is no time such as 2027-01-31T00:00:00Z.');
  return ms;
}

function userView({ name, grants, mayCreateBuckets, roles }: User): Omit<User, 'kind'> {
  return { name, grants, mayCreateBuckets, roles };
}

function keyView({ id, user, createdMs, expiresMs, lastUsedMs }: KeyView): Readonly<Record<string, string | null>> {
  const time = (ms: number | null): string | null => (ms === null ? null : new Date(ms).toISOString());
  return { accessKey: id, user, created: time(createdMs), expires: time(expiresMs), lastUsed: time(lastUsedMs) };
}
