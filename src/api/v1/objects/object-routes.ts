/**
 * Routes for /v1/objects, which translate HTTP requests into object operations. This is the hot path, so it uses no
 * router, query parser or stream objects.
 */
import type { IncomingMessage } from 'node:http';
import { DhtError } from '../../../common/domain/error-catalog.ts';
import { getRequiredPermission, type Action } from '../../../model/access/actions.ts';
import type { Authorization } from '../../../model/access/decision.ts';
import type { AccessQuery } from '../../../model/objects/authorizer.ts';
import type { ObjectModel } from '../../../model/object-model.ts';
import { isStillAuthorized, PreconditionFailedError } from '../../../model/transaction/guards.ts';
import { rejectMissingCredentials, type AuthRejection } from '../../http/authenticator.ts';
import type { Admission, AdmissionHandler } from '../../http/admission.ts';
import { describeName } from '../../http/api-operations.ts';
import { hasRequestBody, discardBody } from '../../http/body-collector.ts';
import type { RequestContext } from '../../http/request-context.ts';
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
  tryHandle(req: IncomingMessage): boolean {
    const { path, query } = parseRequestTarget(req.url ?? '');
    const isCollection = path === OBJECTS_PATH;
    if (!isCollection && !path.startsWith(OBJECTS_PREFIX)) return false;
    const handler: AdmissionHandler = {
      route: isCollection ? COLLECTION_ROUTE : OBJECT_ROUTE,
      operation: V1_OPERATION,
      reject: sendRejection,
      onError: handleError,
      serve: (context) => {
        const encodedName = isCollection ? null : path.slice(OBJECTS_PREFIX.length);
        return this.#serve(context, encodedName, query);
      },
    };
    this.#deps.admission.begin(req, handler);
    return true;
  }

  /** `encodedName` is null for requests to /v1/objects itself. */
  async #serve(context: RequestContext, encodedName: string | null, query: string): Promise<void> {
    const encoding = context.req.headers['transfer-encoding'];
    if (encoding !== undefined && encoding.toLowerCase() !== 'chunked')
      return context.reject(
        'DHT_ERR_REQUEST_INVALID',
        `Unsupported Transfer-Encoding "${encoding}". Only "chunked" is supported.`,
      );
    if (context.identity.payload?.kind === 'chunked')
      return context.reject('DHT_ERR_REQUEST_INVALID', 'Only the S3 API supports aws-chunked bodies.');
    if (encodedName === null) await this.#serveCollection(context, query);
    else await this.#serveObject(context, encodedName, query);
  }

  async #serveObject(context: RequestContext, encodedName: string, query: string): Promise<void> {
    const { method } = context.req;
    // Anonymous clients get 401 instead of validation errors.
    const isAnonymous = context.identity.principal.kind === 'anonymous';
    const action = ACTIONS[method ?? ''];
    if (action === undefined) return isAnonymous ? rejectAnonymous(context) : rejectMethod(context, OBJECT_METHODS);
    const name = parseObjectName(encodedName);
    if (name.kind === 'rejected')
      return isAnonymous ? rejectAnonymous(context) : context.reject(name.code, name.detail);
    if ((method === 'PUT' || method === 'DELETE') && hasUnexpectedQuery(context.req, query))
      return context.reject(
        'DHT_ERR_REQUEST_INVALID',
        `${method} takes no query parameters. If the object name contains "?", encode it as %3F.`,
      );
    if (resemblesObjectName(query))
      return context.reject(
        'DHT_ERR_REQUEST_INVALID',
        'The query string appears to be part of the object name. Encode "?" as %3F.',
      );
    const store = this.#requireStore(context);
    if (store === null) return;
    const authz = await authorize(context, store, { ...describeCaller(context), action }, name.name);
    context.audit?.recordDecision(authz !== null, action);
    if (authz === null) return denyAccess(context, action);
    if (method !== 'PUT' && hasRequestBody(context.req)) discardBody(context.req);
    if (method === 'PUT' || method === 'DELETE') return await this.#write(context, store, authz);
    return await readObject(context, store, authz, query, method === 'HEAD' ? 'HEAD' : 'GET');
  }

  /** An ETag can be a digest of the data, so only a client that may read the object can compare it or learn it. */
  async #write(context: RequestContext, store: ObjectModel, authz: Authorization): Promise<void> {
    const { method, headers } = context.req;
    const authorizeRead = (): Promise<Authorization | null> =>
      store.authorizer.authorizeName({ ...describeCaller(context), action: 's3:GetObject' }, authz.name);
    if (comparesEtag(headers['if-match']) && (await authorizeRead()) === null) {
      context.audit?.recordDecision(false, 's3:GetObject');
      return denyAccess(context, 's3:GetObject');
    }
    try {
      if (method === 'DELETE') await deleteObject(context, store, authz);
      else await putObject(context, store, authz, context.identity.payload, this.#options.objectBytesMax);
    } catch (error) {
      if (!(error instanceof PreconditionFailedError) || error.version?.kind !== 'object') throw error;
      const readAuthz = await authorizeRead();
      if (readAuthz !== null && isStillAuthorized(readAuthz, error.version)) throw error;
      throw new DhtError('DHT_ERR_PRECONDITION_FAILED', 'The current object does not meet the precondition.');
    }
  }

  async #serveCollection(context: RequestContext, query: string): Promise<void> {
    const { method } = context.req;
    if (method !== 'GET' && method !== 'HEAD' && method !== 'POST') {
      const isAnonymous = context.identity.principal.kind === 'anonymous';
      return isAnonymous ? rejectAnonymous(context) : rejectMethod(context, COLLECTION_METHODS);
    }
    const store = this.#requireStore(context);
    if (store === null) return;
    if (method === 'POST') {
      if (context.identity.principal.kind === 'anonymous') return rejectAnonymous(context);
      // Each file is stored as it arrives, before a hash of the whole body could be verified.
      if (context.identity.payload?.kind === 'hashed')
        return context.reject(
          'DHT_ERR_REQUEST_INVALID',
          'Form uploads must be signed with x-amz-content-sha256: UNSIGNED-PAYLOAD.',
        );
      const authorizeWrite = (name: string): Promise<Authorization | null> =>
        authorize(context, store, { ...describeCaller(context), action: 's3:PutObject' }, name);
      return await uploadForm(context, store, authorizeWrite, query, this.#options.objectBytesMax);
    }
    if (hasRequestBody(context.req)) discardBody(context.req);
    const request = parseListing(query);
    if (typeof request === 'string') return context.reject('DHT_ERR_REQUEST_INVALID', request);
    const caller = describeCaller(context, {
      's3:delimiter': request.delimiter ?? undefined,
      's3:max-keys': String(request.limit),
    });
    const authz = await store.authorizer.authorizeListing(caller, request.prefix);
    context.audit?.set(describeName(request.prefix));
    context.audit?.recordDecision(authz !== null, 's3:ListBucket');
    if (authz === null) return denyAccess(context, 's3:ListBucket');
    const isAllowed = async (): Promise<boolean> =>
      (await store.authorizer.authorizeListing(caller, request.prefix)) !== null;
    context.accessChecks.register('s3:ListBucket', isAllowed);
    await listObjects(context, store, caller, authz, request);
  }

  #requireStore(context: RequestContext): ObjectModel | null {
    const store = this.#deps.store();
    if (store !== null) return store;
    context.metrics?.recordRejection('not_ready');
    context.reject('DHT_ERR_NOT_READY', 'The node is starting.');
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
  context: RequestContext,
  extraValues: Readonly<Record<string, string | undefined>> = {},
): Omit<AccessQuery, 'action'> {
  const getExtraValues = (key: string): readonly string[] => (extraValues[key] === undefined ? [] : [extraValues[key]]);
  return { principal: context.identity.principal, conditionValues: createConditionValues(context, getExtraValues) };
}

function authorize(
  { accessChecks }: RequestContext,
  store: ObjectModel,
  request: AccessQuery,
  name: string,
): Promise<Authorization | null> {
  return store.authorizer.authorizeName(request, name).then((authz) => {
    const isAllowed = async (): Promise<boolean> => (await store.authorizer.authorizeName(request, name)) !== null;
    if (authz !== null) accessChecks.register(request.action, isAllowed);
    return authz;
  });
}

function denyAccess(context: RequestContext, action: Action): void {
  if (context.identity.principal.kind === 'anonymous') rejectAnonymous(context);
  else context.reject('DHT_ERR_FORBIDDEN', `Access denied: requires ${getRequiredPermission(action)} permission.`);
}

function sendRejection(context: RequestContext, rejection: AuthRejection | 'overload'): void {
  if (rejection !== 'overload') return context.reject(rejection.code, rejection.detail);
  context.reject('DHT_ERR_OVERLOADED', 'Too many concurrent requests from this client.');
}

function rejectAnonymous(context: RequestContext): void {
  context.metrics?.recordRejection('unauthorized');
  sendRejection(context, rejectMissingCredentials());
}

function handleError(context: RequestContext, error: unknown): void {
  const { method, headers } = context.req;
  const problem = context.res.headersSent ? null : toWriteProblem(error, headers['if-match']);
  if (problem === null) return context.sendInternalError(error);
  const { code, detail, ...fields } = problem;
  context.sendProblem(code, detail, method === 'PUT' || method === 'DELETE' ? fields : {});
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

function rejectMethod(context: RequestContext, allowed: string): void {
  context.reject('DHT_ERR_METHOD_NOT_ALLOWED', `${String(context.req.method)} is not one of ${allowed}.`, [
    ['allow', allowed],
  ]);
}
