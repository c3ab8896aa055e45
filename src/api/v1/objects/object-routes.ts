/**
 * The routes below /v1/objects: translates between HTTP and object operations, and decides nothing about objects
 * itself. One function call from the raw request to the operation: no router, no parsed query, no stream objects.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { rightFor, type Action } from '../../../model/access/actions.ts';
import type { Permit } from '../../../model/access/decision.ts';
import { nameOf } from '../../../model/access/principal.ts';
import { DhtError } from '../../../common/domain/error-catalogue.ts';
import type { Asked } from '../../../model/objects/gatekeeper.ts';
import type { ObjectStore } from '../../../model/objects/object-store.ts';
import { S3Error } from '../../../model/objects/s3-error.ts';
import { needsCredentials, type Identity, type Refusal } from '../../http/access.ts';
import type { Admission, Admitted } from '../../http/admission.ts';
import { describeName } from '../../http/api-operations.ts';
import { announcesBody, discardBody } from '../../http/body-collector.ts';
import type { Exchange } from '../../http/exchange.ts';
import { uploadForm } from './form-upload.ts';
import { COLLECTION_ROUTE, OBJECT_ROUTE } from '../../http/gateway-metrics.ts';
import { listObjects, parseListing } from './object-listing.ts';
import { parseObjectName } from './object-name.ts';
import { readObject } from './object-reading.ts';
import { deleteObject, putObject } from './object-writing.ts';
import { requestTarget } from '../../http/request-target.ts';
import { recheckInFlight } from '../../http/revocation.ts';
import { requestValues } from '../../http/request-values.ts';

export const OBJECTS_PATH = '/v1/objects';
export const OBJECTS_PREFIX = `${OBJECTS_PATH}/`;
const OBJECT_METHODS = 'GET, HEAD, PUT, DELETE';
const COLLECTION_METHODS = 'GET, HEAD, POST';

export interface ObjectRoutesDeps {
  readonly admission: Admission;
  /** Null while the node is starting. */
  readonly store: () => ObjectStore | null;
}

export interface ObjectRoutesOptions {
  /** Bytes of the largest body that is taken. */
  readonly objectBytesMax: number;
}

export class ObjectRoutes {
  readonly #deps: ObjectRoutesDeps;
  readonly #options: ObjectRoutesOptions;

  constructor(deps: ObjectRoutesDeps, options: ObjectRoutesOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Answers the request when its target is one of these; false otherwise. */
  tryHandle(req: IncomingMessage, res: ServerResponse): boolean {
    const { path, query } = requestTarget(req.url ?? '');
    const isCollection = path === OBJECTS_PATH;
    if (!isCollection && !path.startsWith(OBJECTS_PREFIX)) return false;
    const route: Admitted = {
      route: isCollection ? COLLECTION_ROUTE : OBJECT_ROUTE,
      refuse,
      failed: fail,
      serve: (exchange, identity) => {
        const encodedName = isCollection ? null : path.slice(OBJECTS_PREFIX.length);
        return this.#serve(exchange, identity, encodedName, query);
      },
    };
    this.#deps.admission.begin(req, res, route);
    return true;
  }

  /** `encodedName` null: about the collection. */
  async #serve(exchange: Exchange, identity: Identity, encodedName: string | null, query: string): Promise<void> {
    const coding = exchange.req.headers['transfer-encoding'];
    if (coding !== undefined && coding.toLowerCase() !== 'chunked')
      return exchange.refuse(
        'DHT_ERR_REQUEST_INVALID',
        `Transfer-Encoding is "${coding}"; only "chunked" is understood, and a body is stored as it is sent.`,
      );
    if (identity.payload?.kind === 'chunked')
      return exchange.refuse(
        'DHT_ERR_REQUEST_INVALID',
        'A body in aws-chunked coding is only taken where S3 is spoken.',
      );
    exchange.user = nameOf(identity.principal);
    if (encodedName === null) await this.#serveCollection(exchange, identity, query);
    else await this.#serveObject(exchange, identity, encodedName, query);
  }

  async #serveObject(exchange: Exchange, identity: Identity, encodedName: string, query: string): Promise<void> {
    const { method } = exchange.req;
    // Nothing is told to who shows nothing, not even what is wrong with a name.
    const isStranger = identity.principal.kind === 'anonymous';
    const action = ACTIONS[method ?? ''];
    if (action === undefined) return isStranger ? refuseStranger(exchange) : refuseMethod(exchange, OBJECT_METHODS);
    const name = parseObjectName(encodedName);
    if (name.kind === 'refused') return isStranger ? refuseStranger(exchange) : exchange.refuse(name.code, name.detail);
    if ((method === 'PUT' || method === 'DELETE') && hasStrangeQuery(exchange.req, query))
      return exchange.refuse(
        'DHT_ERR_REQUEST_INVALID',
        `A ${method} takes no parameters, and a "?" begins some. In a name it is written %3F.`,
      );
    if (isRestOfName(query))
      return exchange.refuse(
        'DHT_ERR_REQUEST_INVALID',
        'What follows the "?" looks like the rest of a name: there it is written %3F.',
      );
    const store = this.#readyStore(exchange);
    if (store === null) return;
    const permit = await authorize(exchange, store, { ...asked(exchange, identity), action }, name.name);
    exchange.audit?.recordDecision(permit !== null, action);
    if (permit === null) return refusePermit(exchange, identity, action);
    if (method === 'PUT')
      return await putObject(exchange, store, permit, identity.payload, this.#options.objectBytesMax);
    if (announcesBody(exchange.req)) discardBody(exchange.req);
    if (method === 'DELETE') return await deleteObject(exchange, store, permit);
    return await readObject(exchange, store, permit, query, method === 'HEAD' ? 'HEAD' : 'GET');
  }

  async #serveCollection(exchange: Exchange, identity: Identity, query: string): Promise<void> {
    const { method } = exchange.req;
    if (method !== 'GET' && method !== 'HEAD' && method !== 'POST') {
      const isStranger = identity.principal.kind === 'anonymous';
      return isStranger ? refuseStranger(exchange) : refuseMethod(exchange, COLLECTION_METHODS);
    }
    const store = this.#readyStore(exchange);
    if (store === null) return;
    if (method === 'POST') {
      if (identity.principal.kind === 'anonymous') return refuseStranger(exchange);
      // Each file is stored as it arrives, before a hash of the whole body could be verified.
      if (identity.payload?.kind === 'hashed')
        return exchange.refuse('DHT_ERR_REQUEST_INVALID', 'Sign a form with x-amz-content-sha256: UNSIGNED-PAYLOAD.');
      const permit = (name: string): Promise<Permit | null> =>
        authorize(exchange, store, { ...asked(exchange, identity), action: 's3:PutObject' }, name);
      return await uploadForm(exchange, store, permit, query, this.#options.objectBytesMax);
    }
    if (announcesBody(exchange.req)) discardBody(exchange.req);
    const request = parseListing(query);
    if (typeof request === 'string') return exchange.refuse('DHT_ERR_REQUEST_INVALID', request);
    const asking = asked(exchange, identity, {
      's3:delimiter': request.delimiter ?? undefined,
      's3:max-keys': String(request.limit),
    });
    const permit = await store.gatekeeper.permitListing(asking, request.prefix);
    exchange.audit?.set(describeName(request.prefix));
    exchange.audit?.recordDecision(permit !== null, 's3:ListBucket');
    if (permit === null) return refusePermit(exchange, identity, 's3:ListBucket');
    const isAllowed = async (): Promise<boolean> =>
      (await store.gatekeeper.permitListing(asking, request.prefix)) !== null;
    recheckInFlight(exchange.req, 's3:ListBucket', isAllowed);
    await listObjects(exchange, store, asking, request);
  }

  #readyStore(exchange: Exchange): ObjectStore | null {
    const store = this.#deps.store();
    if (store !== null) return store;
    exchange.metrics.rejected('not_ready');
    exchange.refuse('DHT_ERR_NOT_READY', 'The node is starting.');
    return null;
  }
}

const ACTIONS: Readonly<Record<string, Action | undefined>> = {
  GET: 's3:GetObject',
  HEAD: 's3:GetObject',
  PUT: 's3:PutObject',
  DELETE: 's3:DeleteObject',
};

/** `more`: what a policy may ask of this request alone. */
function asked(
  exchange: Exchange,
  { principal }: Identity,
  more: Readonly<Record<string, string | undefined>> = {},
): Omit<Asked, 'action'> {
  const moreOf = (key: string): readonly string[] => (more[key] === undefined ? [] : [more[key]]);
  return { principal, valuesOf: requestValues(exchange, moreOf) };
}

function authorize({ req }: Exchange, store: ObjectStore, request: Asked, name: string): Promise<Permit | null> {
  return store.gatekeeper.permitName(request, name).then((permit) => {
    const isAllowed = async (): Promise<boolean> => (await store.gatekeeper.permitName(request, name)) !== null;
    if (permit !== null) recheckInFlight(req, request.action, isAllowed);
    return permit;
  });
}

function refusePermit(exchange: Exchange, { principal }: Identity, action: Action): void {
  if (principal.kind === 'anonymous') refuseStranger(exchange);
  else exchange.refuse('DHT_ERR_FORBIDDEN', `You have no right to ${rightFor(action)} this.`);
}

function refuse(exchange: Exchange, refusal: Refusal | 'overload'): void {
  if (refusal !== 'overload') return exchange.refuse(refusal.code, refusal.detail);
  exchange.refuse('DHT_ERR_OVERLOADED', 'There is no place for another request of this client.');
}

function refuseStranger(exchange: Exchange): void {
  exchange.metrics.rejected('unauthorized');
  refuse(exchange, needsCredentials());
}

/** What a step that takes several met. */
function fail(exchange: Exchange, error: unknown): void {
  if (error instanceof DhtError && !exchange.res.headersSent) return exchange.problem(error.code, error.message);
  if (error instanceof S3Error && !exchange.res.headersSent)
    return exchange.problem('DHT_ERR_REQUEST_INVALID', error.message);
  exchange.failed(error);
}

/** Whether a write has a "?" that may belong to the name: then another object is meant. */
function hasStrangeQuery(req: IncomingMessage, query: string): boolean {
  // Every write is linearizable, so a client may say so.
  return req.url?.includes('?') === true && query !== 'consistency=linearizable';
}

/**
 * Whether a query has a path or a file's extension. What pages add to get past caches (v=3, 1700000000, 1.2.3, a hash)
 * has none.
 */
function isRestOfName(query: string): boolean {
  return query !== '' && query.split('&').some((part) => !part.includes('=') && /\/|\.[a-z]/i.test(part));
}

function refuseMethod(exchange: Exchange, allowed: string): void {
  exchange.refuse('DHT_ERR_METHOD_NOT_ALLOWED', `${String(exchange.req.method)} is not one of ${allowed}.`, [
    ['allow', allowed],
  ]);
}
