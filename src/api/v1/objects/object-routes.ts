/**
 * Routes for /v1/objects, which translate HTTP requests into object operations. This is the hot path, so it uses no
 * router, query parser or stream objects.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { DhtError } from '../../../common/domain/error-catalog.ts';
import { getRequiredPermission, type Action } from '../../../model/access/actions.ts';
import type { Authorization } from '../../../model/access/decision.ts';
import { getPrincipalName } from '../../../model/access/principal.ts';
import type { AccessQuery } from '../../../model/objects/authorizer.ts';
import type { ObjectModel } from '../../../model/object-model.ts';
import { isStillAuthorized, PreconditionFailedError } from '../../../model/transaction/guards.ts';
import { rejectMissingCredentials, type RequestIdentity, type AuthRejection } from '../../http/authenticator.ts';
import type { Admission, AdmissionHandler } from '../../http/admission.ts';
import { describeName } from '../../http/api-operations.ts';
import { hasRequestBody, discardBody } from '../../http/body-collector.ts';
import type { Exchange } from '../../http/exchange.ts';
import { comparesEtag } from './entity-tag.ts';
import { uploadForm } from './form-upload.ts';
import { COLLECTION_ROUTE, OBJECT_ROUTE } from '../../http/gateway-metrics.ts';
import { V1_OPERATION } from '../../http/operation-metrics.ts';
import { listObjects, parseListing } from './object-listing.ts';
import { parseObjectName } from '../../http/object-name.ts';
import { toWriteProblem } from './object-problems.ts';
import { readObject } from './object-reading.ts';
import { deleteObject, putObject } from './object-writing.ts';
import { parseRequestTarget } from '../../http/request-target.ts';
import { registerAccessCheck } from '../../http/revocation.ts';
import { createConditionValues } from '../../http/condition-values.ts';

export const OBJECTS_PATH = '/v1/objects';
export const OBJECTS_PREFIX = `${OBJECTS_PATH}/`;
const OBJECT_METHODS = 'GET, HEAD, PUT, DELETE';
const COLLECTION_METHODS = 'GET, HEAD, POST';

export interface ObjectRoutesDeps {
  readonly admission: Admission;
  /** Returns null while the node is starting. */
  readonly store: () => ObjectModel | null;
}

export interface ObjectRoutesOptions {
  readonly objectBytesMax: number;
}

export class ObjectRoutes {
  readonly #deps: ObjectRoutesDeps;
  readonly #options: ObjectRoutesOptions;

  constructor(deps: ObjectRoutesDeps, options: ObjectRoutesOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Handles the request and returns true if its target is under /v1/objects. */
  tryHandle(req: IncomingMessage, res: ServerResponse): boolean {
    const { path, query } = parseRequestTarget(req.url ?? '');
    const isCollection = path === OBJECTS_PATH;
    if (!isCollection && !path.startsWith(OBJECTS_PREFIX)) return false;
    const handler: AdmissionHandler = {
      route: isCollection ? COLLECTION_ROUTE : OBJECT_ROUTE,
      operation: V1_OPERATION,
      reject: sendRejection,
      onError: handleError,
      serve: (exchange, identity) => {
        const encodedName = isCollection ? null : path.slice(OBJECTS_PREFIX.length);
        return this.#serve(exchange, identity, encodedName, query);
      },
    };
    this.#deps.admission.begin(req, res, handler);
    return true;
  }

  /** `encodedName` is null for requests to /v1/objects itself. */
  async #serve(
    exchange: Exchange,
    identity: RequestIdentity,
    encodedName: string | null,
    query: string,
  ): Promise<void> {
    const encoding = exchange.req.headers['transfer-encoding'];
    if (encoding !== undefined && encoding.toLowerCase() !== 'chunked')
      return exchange.reject(
        'DHT_ERR_REQUEST_INVALID',
        `Unsupported Transfer-Encoding "${encoding}". Only "chunked" is supported.`,
      );
    if (identity.payload?.kind === 'chunked')
      return exchange.reject('DHT_ERR_REQUEST_INVALID', 'Only the S3 API supports aws-chunked bodies.');
    exchange.user = getPrincipalName(identity.principal);
    if (encodedName === null) await this.#serveCollection(exchange, identity, query);
    else await this.#serveObject(exchange, identity, encodedName, query);
  }

  async #serveObject(exchange: Exchange, identity: RequestIdentity, encodedName: string, query: string): Promise<void> {
    const { method } = exchange.req;
    // Anonymous clients get 401 instead of validation errors.
    const isAnonymous = identity.principal.kind === 'anonymous';
    const action = ACTIONS[method ?? ''];
    if (action === undefined) return isAnonymous ? rejectAnonymous(exchange) : rejectMethod(exchange, OBJECT_METHODS);
    const name = parseObjectName(encodedName);
    if (name.kind === 'rejected')
      return isAnonymous ? rejectAnonymous(exchange) : exchange.reject(name.code, name.detail);
    if ((method === 'PUT' || method === 'DELETE') && hasUnexpectedQuery(exchange.req, query))
      return exchange.reject(
        'DHT_ERR_REQUEST_INVALID',
        `${method} takes no query parameters. If the object name contains "?", encode it as %3F.`,
      );
    if (resemblesObjectName(query))
      return exchange.reject(
        'DHT_ERR_REQUEST_INVALID',
        'The query string appears to be part of the object name. Encode "?" as %3F.',
      );
    const store = this.#requireStore(exchange);
    if (store === null) return;
    const authz = await authorize(exchange, store, { ...describeCaller(exchange, identity), action }, name.name);
    exchange.audit?.recordDecision(authz !== null, action);
    if (authz === null) return denyAccess(exchange, identity, action);
    if (method !== 'PUT' && hasRequestBody(exchange.req)) discardBody(exchange.req);
    if (method === 'PUT' || method === 'DELETE') return await this.#write(exchange, identity, store, authz);
    return await readObject(exchange, store, authz, query, method === 'HEAD' ? 'HEAD' : 'GET');
  }

  /** An ETag can be a digest of the data, so only a client that may read the object can compare it or learn it. */
  async #write(exchange: Exchange, identity: RequestIdentity, store: ObjectModel, authz: Authorization): Promise<void> {
    const { method, headers } = exchange.req;
    const authorizeRead = (): Promise<Authorization | null> =>
      store.authorizer.authorizeName({ ...describeCaller(exchange, identity), action: 's3:GetObject' }, authz.name);
    if (comparesEtag(headers['if-match']) && (await authorizeRead()) === null) {
      exchange.audit?.recordDecision(false, 's3:GetObject');
      return denyAccess(exchange, identity, 's3:GetObject');
    }
    try {
      if (method === 'DELETE') await deleteObject(exchange, store, authz);
      else await putObject(exchange, store, authz, identity.payload, this.#options.objectBytesMax);
    } catch (error) {
      if (!(error instanceof PreconditionFailedError) || error.version?.kind !== 'object') throw error;
      const readAuthz = await authorizeRead();
      if (readAuthz !== null && isStillAuthorized(readAuthz, error.version)) throw error;
      throw new DhtError('DHT_ERR_PRECONDITION_FAILED', 'The current object does not meet the precondition.');
    }
  }

  async #serveCollection(exchange: Exchange, identity: RequestIdentity, query: string): Promise<void> {
    const { method } = exchange.req;
    if (method !== 'GET' && method !== 'HEAD' && method !== 'POST') {
      const isAnonymous = identity.principal.kind === 'anonymous';
      return isAnonymous ? rejectAnonymous(exchange) : rejectMethod(exchange, COLLECTION_METHODS);
    }
    const store = this.#requireStore(exchange);
    if (store === null) return;
    if (method === 'POST') {
      if (identity.principal.kind === 'anonymous') return rejectAnonymous(exchange);
      // Each file is stored as it arrives, before a hash of the whole body could be verified.
      if (identity.payload?.kind === 'hashed')
        return exchange.reject(
          'DHT_ERR_REQUEST_INVALID',
          'Form uploads must be signed with x-amz-content-sha256: UNSIGNED-PAYLOAD.',
        );
      const authorizeWrite = (name: string): Promise<Authorization | null> =>
        authorize(exchange, store, { ...describeCaller(exchange, identity), action: 's3:PutObject' }, name);
      return await uploadForm(exchange, store, authorizeWrite, query, this.#options.objectBytesMax);
    }
    if (hasRequestBody(exchange.req)) discardBody(exchange.req);
    const request = parseListing(query);
    if (typeof request === 'string') return exchange.reject('DHT_ERR_REQUEST_INVALID', request);
    const caller = describeCaller(exchange, identity, {
      's3:delimiter': request.delimiter ?? undefined,
      's3:max-keys': String(request.limit),
    });
    const authz = await store.authorizer.authorizeListing(caller, request.prefix);
    exchange.audit?.set(describeName(request.prefix));
    exchange.audit?.recordDecision(authz !== null, 's3:ListBucket');
    if (authz === null) return denyAccess(exchange, identity, 's3:ListBucket');
    const isAllowed = async (): Promise<boolean> =>
      (await store.authorizer.authorizeListing(caller, request.prefix)) !== null;
    registerAccessCheck(exchange.req, 's3:ListBucket', isAllowed);
    await listObjects(exchange, store, caller, authz, request);
  }

  #requireStore(exchange: Exchange): ObjectModel | null {
    const store = this.#deps.store();
    if (store !== null) return store;
    exchange.metrics.recordRejection('not_ready');
    exchange.reject('DHT_ERR_NOT_READY', 'The node is starting.');
    return null;
  }
}

const ACTIONS: Readonly<Record<string, Action | undefined>> = {
  GET: 's3:GetObject',
  HEAD: 's3:GetObject',
  PUT: 's3:PutObject',
  DELETE: 's3:DeleteObject',
};

/** Builds the principal and policy condition values. `extraValues` are condition keys specific to the operation. */
function describeCaller(
  exchange: Exchange,
  { principal, payload }: RequestIdentity,
  extraValues: Readonly<Record<string, string | undefined>> = {},
): Omit<AccessQuery, 'action'> {
  const getExtraValues = (key: string): readonly string[] => (extraValues[key] === undefined ? [] : [extraValues[key]]);
  return { principal, conditionValues: createConditionValues(exchange, payload, getExtraValues) };
}

function authorize(
  { req }: Exchange,
  store: ObjectModel,
  request: AccessQuery,
  name: string,
): Promise<Authorization | null> {
  return store.authorizer.authorizeName(request, name).then((authz) => {
    const isAllowed = async (): Promise<boolean> => (await store.authorizer.authorizeName(request, name)) !== null;
    if (authz !== null) registerAccessCheck(req, request.action, isAllowed);
    return authz;
  });
}

function denyAccess(exchange: Exchange, { principal }: RequestIdentity, action: Action): void {
  if (principal.kind === 'anonymous') rejectAnonymous(exchange);
  else exchange.reject('DHT_ERR_FORBIDDEN', `Access denied: requires ${getRequiredPermission(action)} permission.`);
}

function sendRejection(exchange: Exchange, rejection: AuthRejection | 'overload'): void {
  if (rejection !== 'overload') return exchange.reject(rejection.code, rejection.detail);
  exchange.reject('DHT_ERR_OVERLOADED', 'Too many concurrent requests from this client.');
}

function rejectAnonymous(exchange: Exchange): void {
  exchange.metrics.recordRejection('unauthorized');
  sendRejection(exchange, rejectMissingCredentials());
}

function handleError(exchange: Exchange, error: unknown): void {
  const { method, headers } = exchange.req;
  const problem = exchange.res.headersSent ? null : toWriteProblem(error, headers['if-match']);
  if (problem === null) return exchange.sendInternalError(error);
  const { code, detail, ...fields } = problem;
  exchange.sendProblem(code, detail, method === 'PUT' || method === 'DELETE' ? fields : {});
}

/**
 * Whether a write has an unexpected query string. If the client did not escape a "?" in the object name, the write
 * would modify the wrong object.
 */
function hasUnexpectedQuery(req: IncomingMessage, query: string): boolean {
  // All writes are linearizable, so this parameter is harmless.
  return req.url?.includes('?') === true && query !== 'consistency=linearizable';
}

/** Whether the query looks like the rest of an object name, because it contains a slash or a file extension. */
function resemblesObjectName(query: string): boolean {
  return query !== '' && query.split('&').some((part) => !part.includes('=') && /\/|\.[a-z]/i.test(part));
}

function rejectMethod(exchange: Exchange, allowed: string): void {
  exchange.reject('DHT_ERR_METHOD_NOT_ALLOWED', `${String(exchange.req.method)} is not one of ${allowed}.`, [
    ['allow', allowed],
  ]);
}
