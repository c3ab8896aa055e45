/**
 * Routes for /v1/objects, which translate HTTP requests into object operations. This is the hot path, so it uses no
 * router, query parser or stream objects.
 */
import type { HttpRequest } from '../../../common/ports/http-exchange.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import {
  DeleteObject,
  GetObject,
  HeadObject,
  ListObjects,
  PostObject,
  PutObject,
} from '../../../common/operations/objects.ts';
import { getRequiredPermission, type Action } from '../../../iam/access/actions.ts';
import type { Authorization } from '../../../iam/access/decision.ts';
import { getBucketName } from '../../../model/buckets/bucket.ts';
import type { AccessQuery } from '../../../model/objects/authorizer.ts';
import type { ObjectModel } from '../../../model/object-model.ts';
import { isStillAuthorized, PreconditionFailedError } from '../../../model/transaction/guards.ts';
import { rejectMissingCredentials, type AuthRejection } from '../../http/auth/authenticator.ts';
import { admitBody, type Admission, type AdmissionHandler } from '../../http/admission/admission.ts';
import { describeName, type AuditFields } from '../../http/telemetry/audit-log.ts';
import { discardBody } from '../../../common/pacing/socket-progress.ts';
import { hasRequestBody } from '../../http/bodies/body-collector.ts';
import type { RequestContext } from '../../http/request/request-context.ts';
import { comparesEtag } from './entity-tag.ts';
import { uploadForm } from './form-upload.ts';
import { COLLECTION_ROUTE, OBJECT_ROUTE } from '../../http/telemetry/gateway-metrics.ts';
import { V1_OPERATION } from '../../http/telemetry/operation-metrics.ts';
import { listV1Objects, parseV1Listing } from './object-listing.ts';
import { parseObjectName, percentDecode } from '../../http/request/object-name.ts';
import { toWriteProblem } from './object-problems.ts';
import type { Sandbox } from '../../http/browser/sandbox.ts';
import { readObject } from './object-reading.ts';
import { deleteV1Object, putV1Object } from './object-writing.ts';
import { parseRequestTarget } from '../../http/request/request-target.ts';
import { checkS3Headers } from '../../http/request/s3-headers.ts';
import { declaresAwsChunked, getDeclaredSha256 } from '../../http/bodies/signed-body.ts';
import { acceptsMethod, listMethods } from '../../http/routing/dispatcher.ts';
import { checkAccess, describeCaller } from '../../http/auth/gate.ts';

const OBJECTS_PREFIX = `${ListObjects.path}/`;
/** A HEAD request selects the first operation that accepts it. */
const OBJECT_OPERATIONS = [HeadObject, GetObject, PutObject, DeleteObject];
const COLLECTION_OPERATIONS = [ListObjects, PostObject];

type ObjectOperation = (typeof OBJECT_OPERATIONS | typeof COLLECTION_OPERATIONS)[number];

export interface ObjectRoutesDeps {
  readonly admission: Admission;
  readonly store: ObjectModel;
  readonly sandbox: Sandbox;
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
  tryHandle(req: HttpRequest): boolean {
    const { path, query } = parseRequestTarget(req.url ?? '');
    const isCollection = path === ListObjects.path;
    if (!isCollection && !path.startsWith(OBJECTS_PREFIX)) return false;
    const encodedName = isCollection ? null : path.slice(OBJECTS_PREFIX.length);
    const candidates: readonly ObjectOperation[] = isCollection ? COLLECTION_OPERATIONS : OBJECT_OPERATIONS;
    const operation = candidates.find((candidate) => acceptsMethod(candidate, req.method));
    const handler: AdmissionHandler = {
      route: isCollection ? COLLECTION_ROUTE : OBJECT_ROUTE,
      operation: V1_OPERATION,
      describe: () => describeRequest(operation, encodedName),
      reject: sendRejection,
      onError: handleError,
      serve: async (context) =>
        operation === undefined
          ? rejectMethod(context, candidates)
          : await this.#serve(context, operation, encodedName, query),
    };
    this.#deps.admission.begin(req, handler);
    return true;
  }

  /** `encodedName` is null for requests to the collection. */
  async #serve(
    context: RequestContext,
    operation: ObjectOperation,
    encodedName: string | null,
    query: string,
  ): Promise<void> {
    const rejection = checkAccess(operation, context);
    if (rejection !== null) return rejectCredentials(context, rejection);
    const encoding = context.req.headers['transfer-encoding'];
    if (encoding !== undefined && encoding.toLowerCase() !== 'chunked')
      return context.reject(
        'DHT_ERR_REQUEST_INVALID',
        `Unsupported Transfer-Encoding "${encoding}". Only "chunked" is supported.`,
      );
    if (declaresAwsChunked(context.req))
      return context.reject('DHT_ERR_REQUEST_INVALID', 'Only the S3 API supports aws-chunked bodies.');
    const s3Problem = checkS3Headers(context.req);
    if (s3Problem !== null) return context.reject('DHT_ERR_REQUEST_INVALID', s3Problem);
    if (encodedName === null) await this.#serveCollection(context, query);
    else await this.#serveObject(context, operation.permission, encodedName, query);
  }

  async #serveObject(context: RequestContext, action: Action, encodedName: string, query: string): Promise<void> {
    const { method } = context.req;
    // Anonymous clients get 401 instead of validation errors.
    const isAnonymous = context.identity.principal.kind === 'anonymous';
    const name = parseObjectName(encodedName);
    if (name.kind === 'rejected')
      return isAnonymous ? rejectAnonymous(context) : context.reject(name.code, name.detail);
    context.bucketName = getBucketName(name.name);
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
    const { store } = this.#deps;
    const authz = await authorize(context, store, { ...describeCaller(context), action }, name.name);
    if (authz !== null && authz.name !== name.name) context.audit?.set(describeName(authz.name));
    context.audit?.recordDecision(authz !== null, action);
    if (authz === null) return denyAccess(context, action);
    if (method === 'PUT') await admitBody(context);
    else context.ticket.admit();
    if (method !== 'PUT' && hasRequestBody(context.req)) discardBody(context.req);
    if (method === 'PUT' || method === 'DELETE') return await this.#write(context, store, authz);
    const bucket = isAnonymous ? await store.buckets.find(getBucketName(authz.name)) : null;
    if (bucket?.sandboxExemptHosts.length) await this.#deps.sandbox.relax(context, bucket);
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
      if (method === 'DELETE') await deleteV1Object(context, store, authz);
      else await putV1Object(context, store, authz, this.#options.objectBytesMax);
    } catch (error) {
      if (!(error instanceof PreconditionFailedError) || error.version?.kind !== 'object') throw error;
      const readAuthz = await authorizeRead();
      if (readAuthz !== null && isStillAuthorized(readAuthz, error.version)) throw error;
      throw new DhtError('DHT_ERR_PRECONDITION_FAILED', 'The current object does not meet the precondition.');
    }
  }

  async #serveCollection(context: RequestContext, query: string): Promise<void> {
    const { method } = context.req;
    const { store } = this.#deps;
    if (method === 'POST') {
      // Each file is stored as it arrives, before a hash of the whole body could be verified.
      if (getDeclaredSha256(context.req) !== null)
        return context.reject(
          'DHT_ERR_REQUEST_INVALID',
          'Form uploads accept only x-amz-content-sha256: UNSIGNED-PAYLOAD.',
        );
      const authorizeWrite = (name: string): Promise<Authorization | null> =>
        authorize(context, store, { ...describeCaller(context), action: 's3:PutObject' }, name);
      return await uploadForm(context, store, authorizeWrite, query, this.#options.objectBytesMax);
    }
    if (hasRequestBody(context.req)) discardBody(context.req);
    const request = parseV1Listing(query);
    if (typeof request === 'string') return context.reject('DHT_ERR_REQUEST_INVALID', request);
    const caller = describeCaller(context, {
      's3:delimiter': request.delimiter ?? undefined,
      's3:max-keys': String(request.limit),
    });
    const authz = await store.authorizer.authorizeListing(caller, request.prefix);
    context.audit?.set(describeName(request.prefix));
    context.audit?.recordDecision(authz !== null, 's3:ListBucket');
    if (authz === null) return denyAccess(context, 's3:ListBucket');
    context.ticket.admit();
    const isAllowed = async (): Promise<boolean> =>
      (await store.authorizer.authorizeListing(caller, request.prefix)) !== null;
    context.accessChecks.register('s3:ListBucket', isAllowed);
    await listV1Objects(context, store, caller, authz, request);
  }
}

function describeRequest(operation: ObjectOperation | undefined, encodedName: string | null): AuditFields {
  if (encodedName === null) return { operation: operation?.name };
  const bytes = percentDecode(encodedName);
  return { operation: operation?.name, ...describeName(typeof bytes === 'string' ? encodedName : bytes.toString()) };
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

function sendRejection(context: RequestContext, { code, detail }: AuthRejection): void {
  context.reject(code, detail);
}

function rejectCredentials(context: RequestContext, rejection: AuthRejection): void {
  context.metrics?.recordRejection('unauthorized');
  sendRejection(context, rejection);
}

function rejectAnonymous(context: RequestContext): void {
  rejectCredentials(context, rejectMissingCredentials());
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
function hasUnexpectedQuery(req: HttpRequest, query: string): boolean {
  // All writes are linearizable, so this parameter is harmless.
  return req.url?.includes('?') === true && query !== 'consistency=linearizable';
}

/** Whether the query looks like the rest of an object name, because it contains a slash or a file extension. */
function resemblesObjectName(query: string): boolean {
  return query !== '' && query.split('&').some((part) => !part.includes('=') && /\/|\.[a-z]/i.test(part));
}

function rejectMethod(context: RequestContext, operations: readonly ObjectOperation[]): void {
  if (context.identity.principal.kind === 'anonymous') return rejectAnonymous(context);
  const allowed = listMethods(operations);
  context.reject('DHT_ERR_METHOD_NOT_ALLOWED', `${String(context.req.method)} is not one of ${allowed}.`, [
    ['allow', allowed],
  ]);
}
