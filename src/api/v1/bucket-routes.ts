/** What S3 has no words for: what a user may do in a bucket, and how much a bucket may hold. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Express } from 'express';
import { rightFor, type Action } from '../../model/access/actions.ts';
import { ANONYMOUS, nameOf } from '../../model/access/principal.ts';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { OBJECT_NAME_BYTES_MAX } from '../../common/domain/limits.ts';
import { FairShares } from '../../common/pacing/fair-shares.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Bucket, Quota, QuotaLimits } from '../../model/objects/bucket.ts';
import type { Asked } from '../../model/objects/gatekeeper.ts';
import type { ObjectStore } from '../../model/objects/object-store.ts';
import { needsCredentials, type Access } from '../http/access.ts';
import type { RequestAudit } from '../http/audit-log.ts';
import { announcesBody } from '../http/body-collector.ts';
import { invalid, serveJson, type Body } from '../http/json-requests.ts';
import { answerProblem } from '../http/plain-app.ts';
import type { RequestIds } from '../http/request-ids.ts';
import { rawQueryValue, requestTarget } from '../http/request-target.ts';
import { requestValues } from '../http/request-values.ts';
import { ResponseMemory } from '../http/response-memory.ts';
import { recheckNow, withRechecks } from '../http/revocation.ts';
import { parseQueryText } from './objects/object-name.ts';

export interface BucketRoutesDeps {
  /** Null while the node is starting. */
  readonly store: () => ObjectStore | null;
  readonly access: Access;
  readonly requestIds: RequestIds;
  readonly clock: Clock;
}

interface Request {
  readonly store: ObjectStore;
  readonly asked: Omit<Asked, 'action'>;
  /** In the path; "" where there is none. */
  readonly name: string;
  readonly query: string;
  readonly body: Body;
  readonly res: ServerResponse;
  readonly audit: RequestAudit | undefined;
}

type Handler = (request: Request) => Promise<unknown>;

export const BUCKETS_PATH = '/v1/buckets';
/** Requests with a body in flight. The body is buffered before authorization, and Admission does not count these. */
const BODIES_MAX = 64;
/** Bucket listings that are queued or being built. */
const LISTINGS_MAX = 256;
/** What a page may want to offer. */
const ON_OBJECTS: readonly Action[] = ['s3:PutObject', 's3:PutObjectTagging', 's3:DeleteObject'];
const ON_BUCKETS: readonly Action[] = [
  's3:PutBucketVersioning',
  's3:PutBucketPolicy',
  's3:PutLifecycleConfiguration',
  's3:PutBucketCORS',
  's3:PutBucketQuota',
  's3:DeleteBucket',
];

export function addBucketRoutes(app: Express, deps: BucketRoutesDeps): void {
  const bodies = new FairShares(BODIES_MAX);
  const route = (method: 'get' | 'put' | 'delete', path: string, handler: Handler): void => {
    app[method](BUCKETS_PATH + path, (req, res, next) => {
      const { name = '' } = req.params as { readonly name?: string };
      withRechecks(req, () => serve(deps, bodies, req, res, name, handler)).catch(next);
    });
  };
  const listings = new FairShares(LISTINGS_MAX);
  const responseMemory = new ResponseMemory();
  route('get', '', async ({ store, asked, res }) => {
    const user = nameOf(asked.principal) ?? '';
    const summarize = (bucket: Bucket): object => ({
      name: bucket.name,
      created: new Date(bucket.createdMs).toISOString(),
      may: store.gatekeeper.allowed(asked, bucket, null, ON_BUCKETS),
      folders: foldersIn(store, asked, bucket),
    });
    if (!listings.hasRoomFor(user)) throw new DhtError('DHT_ERR_OVERLOADED', 'Too many bucket listings are in flight.');
    listings.take(user);
    const buckets = await store.buckets
      .allOf(asked.principal, summarize, () => !res.closed)
      .finally(() => listings.give(user));
    // The listing may have been queued for minutes.
    if (!(await recheckNow(res.req))) throw new DhtError('DHT_ERR_FORBIDDEN', 'Access was revoked during the request.');
    if (res.closed) return undefined;
    const byteCount = JSON.stringify({ buckets }, null, 2).length;
    responseMemory.reserve(user, byteCount);
    res.once('close', () => responseMemory.release(user, byteCount));
    return { buckets };
  });
  route('get', '/:name/rights', async ({ store, asked, name, query }) => {
    const prefix = parseQueryText(rawQueryValue(query, 'prefix') ?? '', OBJECT_NAME_BYTES_MAX);
    if (prefix === null) throw invalid('prefix is no name.');
    const bucket = await store.buckets.find(name);
    // Nobody learns which buckets there are.
    return { may: bucket === null ? [] : store.gatekeeper.allowed(asked, bucket, prefix, ON_OBJECTS) };
  });
  route('get', '/:name/quota', async (request) => quotaView((await permitted(request, 's3:GetBucketQuota')).quota));
  route('put', '/:name/quota', async (request) => {
    const { store, name, body } = request;
    const bucket = await permitted(request, 's3:PutBucketQuota');
    const limits: QuotaLimits = { bytes: limitOf(body, 'bytes'), objects: limitOf(body, 'objects') };
    if (limits.bytes === null && limits.objects === null) throw invalid('A quota has bytes, objects, or both.');
    await store.buckets.update(bucket, ({ quota }) => ({ quota: { used: null, ...quota, ...limits } }));
    // Nobody waits for it: a large bucket takes minutes.
    void store.usage.count(name);
    return quotaView((await store.buckets.get(name)).quota);
  });
  route('delete', '/:name/quota', async (request) => {
    const bucket = await permitted(request, 's3:PutBucketQuota');
    await request.store.buckets.update(bucket, () => ({ quota: null }));
  });
}

/** Where the user's part of the bucket begins; "": all of it may be listed. */
function foldersIn(store: ObjectStore, asked: Request['asked'], bucket: Bucket): readonly string[] {
  const { principal } = asked;
  const start = `${bucket.name}/`;
  const isWhole = store.gatekeeper.allowed(asked, bucket, null, ['s3:ListBucket']).length > 0;
  const granted = principal.kind === 'user' && !isWhole ? principal.grants : [];
  const folders = granted
    .filter(({ rights }) => rights.includes('list') || rights.includes('backup'))
    .filter(({ resource }) => resource.startsWith(start) && resource.endsWith('/'))
    .map(({ resource }) => resource.slice(start.length));
  return folders.length === 0 ? [''] : folders;
}

async function serve(
  { store, access, requestIds, clock }: BucketRoutesDeps,
  bodies: FairShares,
  req: IncomingMessage,
  res: ServerResponse,
  name: string,
  handler: Handler,
): Promise<void> {
  const requestId = requestIds.next();
  const audit = access.beginAudit(req);
  const identity = await access.identify(req, requestId);
  const principal = identity.kind === 'known' ? identity.principal : ANONYMOUS;
  const refusal = identity.kind === 'refused' ? identity : principal === ANONYMOUS ? needsCredentials() : null;
  if (refusal !== null) return answerProblem(req, res, refusal.code, refusal.detail, requestId);
  const valuesOf = requestValues({ req, wallNow: () => clock.wallNow() }, () => undefined);
  const { query } = requestTarget(req.url ?? '');
  const handle = (body: Body): Promise<unknown> => {
    const known = store();
    if (known === null) throw new DhtError('DHT_ERR_NOT_READY', 'The node is starting.');
    return handler({ store: known, asked: { principal, valuesOf }, name, query, body, res, audit });
  };
  if (!announcesBody(req)) return await serveJson(req, res, requestId, handle);
  const user = nameOf(principal) ?? '';
  if (!bodies.hasRoomFor(user))
    return answerProblem(req, res, 'DHT_ERR_OVERLOADED', 'Too many request bodies are in flight.', requestId);
  bodies.take(user);
  await serveJson(req, res, requestId, handle).finally(() => bodies.give(user));
}

/** DHT_ERR_FORBIDDEN, DHT_ERR_NOT_FOUND. */
async function permitted({ store, asked, name, audit }: Request, action: Action): Promise<Bucket> {
  const bucket = await store.buckets.findNow(name);
  const permit = await store.gatekeeper.permit({ ...asked, action }, bucket, null);
  audit?.recordDecision(permit !== null, action);
  if (permit === null) throw new DhtError('DHT_ERR_FORBIDDEN', `You have no right to ${rightFor(action)} this bucket.`);
  if (bucket === null) throw new DhtError('DHT_ERR_NOT_FOUND', 'There is no such bucket.');
  return bucket;
}

/** Null: none. */
function limitOf(body: Body, name: keyof QuotaLimits): number | null {
  const value = body[name] ?? null;
  if (value === null || (typeof value === 'number' && Number.isSafeInteger(value) && value >= 0)) return value;
  throw invalid(`${name} is a whole number.`);
}

function quotaView(quota: Quota | null): object {
  const { bytes, objects, used } = quota ?? { bytes: null, objects: null, used: null };
  const view = used && { bytes: used.bytes, objects: used.objects, counted: new Date(used.countedMs).toISOString() };
  return { bytes, objects, used: view };
}
