/**
 * The express app of the admin port: health, metrics, the node and the ring. Each route names the right that it needs;
 * only probes need none at all, for a load balancer may call them by any name.
 */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import { FILES_PAGE_MAX } from '../../common/domain/limits.ts';
import { parseAddress } from '../../common/domain/node-address.ts';
import type { NodeService } from '../../node/status/node-service.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Access, Right } from '../http/access.ts';
import { auditOf, disconnected } from '../http/audit-log.ts';
import { announcesBody } from '../http/body-collector.ts';
import { closeOnRevocation } from '../http/revocation.ts';
import { collectSignedBody } from '../http/signed-body.ts';
import type { SignInLinks } from '../console/sign-in-links.ts';
import { coalesce } from './coalesce.ts';
import { EventStreams } from './event-stream.ts';
import { removeMember, showPreview, type Hosting } from './ring-changes.ts';
import { healthChecks, type HealthDeps } from './health.ts';
import { parseObjectName } from '../v1/objects/object-name.ts';
import { openApiDocument } from '../openapi-document.ts';
import {
  answerJson,
  answerProblem,
  answerRefusal,
  answerText,
  fallThrough,
  plainApp,
  requireRight,
} from '../http/plain-app.ts';
import type { RequestIds } from '../http/request-ids.ts';
import { rawQueryValue, requestTarget } from '../http/request-target.ts';

/** Bytes of a POST's body: a hundred seeds fit. */
const JSON_BYTES_MAX = 64 * 1024;
const SEEDS_MAX = 100;

/** What GET /metrics serves. */
export interface MetricsPage {
  readonly contentType: string;
  text(): Promise<string>;
}

export interface AdminDeps extends HealthDeps {
  readonly log: Log;
  readonly metrics: MetricsPage;
  readonly requestIds: RequestIds;
  readonly access: Access;
  readonly hosting: Hosting;
  readonly signInLinks: SignInLinks;
  /** The access key of whoever owns the service, as far as this node was told; null: it wasn't. */
  readonly ownersKey: () => string | null;
}

type Handler = (req: IncomingMessage, res: ServerResponse, requestId: string) => Promise<void> | void;
type NodeHandler = (node: NodeService, ...request: Parameters<Handler>) => Promise<void> | void;

export function createAdminApp(deps: AdminDeps, { version }: { readonly version: string }): RequestListener {
  const app = plainApp(deps.requestIds);
  // Serialized once, so that unread responses share one buffer.
  const document = Buffer.from(`${JSON.stringify(openApiDocument('admin', version), null, 2)}\n`);
  const streams = new EventStreams(deps.clock);
  app.use((req, res, next) => {
    if (req.path === '/v1/events') closeOnRevocation(deps.clock, req, res, () => true);
    else if (announcesBody(req)) closeOnRevocation(deps.clock, req, res);
    next();
  });

  const withNode =
    (handler: NodeHandler): Handler =>
    (req, res, requestId) => {
      const node = deps.node();
      if (node === null) return answerProblem(req, res, 'DHT_ERR_NOT_READY', 'The node is starting.', requestId);
      return handler(node, req, res, requestId);
    };
  const route = (method: 'get' | 'post', path: string, right: Right | null, handler: Handler): void => {
    if (right !== null) app.all(path, requireRight(right, deps));
    app[method](path, async (req, res) => {
      const requestId = deps.requestIds.next();
      await handler(req, res, requestId);
      auditOf(req)?.finish(disconnected(requestId));
    });
    const allow = method === 'get' ? 'GET, HEAD' : 'POST';
    app.all(path, (req, res) =>
      answerProblem(
        req,
        res,
        'DHT_ERR_METHOD_NOT_ALLOWED',
        `${req.method} is not one of ${allow}.`,
        deps.requestIds.next(),
        { allow },
      ),
    );
  };
  const get = (path: string, right: Right, handler: Handler): void => route('get', path, right, handler);
  const post = (path: string, handler: NodeHandler): void => route('post', path, 'run', withNode(handler));
  // A load balancer may call a probe by any name.
  for (const [path, check] of healthChecks(deps)) {
    route('get', path, null, async (_req, res, requestId) => {
      const { isOk, reason } = await check();
      answerJson(res, isOk ? 200 : 503, { status: isOk ? 'ok' : 'unavailable', reason }, requestId);
    });
  }
  const renderMetrics = coalesce(deps.clock, async () => Buffer.from(await deps.metrics.text()));
  // Nothing about users and objects may be on it.
  get('/metrics', 'open', async (_req, res, requestId) =>
    answerText(res, 200, deps.metrics.contentType, await renderMetrics(), requestId),
  );
  get('/v1/openapi.json', 'see', (_req, res, requestId) =>
    answerText(res, 200, 'application/json', document, requestId),
  );
  get(
    '/v1/ring',
    'see',
    withNode((node, _req, res, requestId) => answerJson(res, 200, node.ring(), requestId)),
  );
  // Object keys, sizes and digests are not cluster status. Only administrators can access those of every bucket.
  get('/v1/ring/lookup', 'own', withNode(lookUp));
  get(
    '/v1/events',
    'see',
    withNode((node, req, res, requestId) => {
      streams.serve(node, req, res, requestId);
    }),
  );
  get(
    '/v1/node',
    'see',
    withNode((...request) => showNode(deps.access, ...request)),
  );
  get(
    '/v1/ring/capacity',
    'see',
    withNode(async (node, _req, res, requestId) => answerJson(res, 200, await node.capacity(), requestId)),
  );
  get(
    '/v1/ring/preview',
    'run',
    withNode((...request) => showPreview(deps.hosting, ...request)),
  );
  post('/v1/ring/remove', (...request) => removeMember(deps.hosting, ...request));
  post('/v1/node/join', join);
  post('/v1/node/leave', leave);
  post('/v1/ring/recover', recover);
  route('post', '/v1/sign-in-link', 'own', (req, res, requestId) => {
    const key = deps.ownersKey();
    if (deps.access.isOpen) return answerJson(res, 200, { path: '/' }, requestId);
    if (key === null)
      return answerProblem(req, res, 'DHT_ERR_CONFLICT', 'This node was not told the key of the owner.', requestId);
    auditOf(req)?.set({ targetAccessKeyId: key });
    answerJson(res, 200, { path: deps.signInLinks.make(key) }, requestId);
  });
  app.use(requireRight('see', deps));
  fallThrough(app, deps);
  return app;
}

async function lookUp(node: NodeService, req: IncomingMessage, res: ServerResponse, requestId: string): Promise<void> {
  const encoded = rawQueryValue(requestTarget(req.url ?? '').query, 'name');
  const name = parseObjectName(encoded ?? '');
  if (name.kind === 'refused') return answerProblem(req, res, name.code, name.detail, requestId);
  answerJson(res, 200, await node.explain(name.name), requestId);
}

async function showNode(
  access: AdminDeps['access'],
  node: NodeService,
  req: IncomingMessage,
  res: ServerResponse,
  requestId: string,
): Promise<void> {
  const { query } = requestTarget(req.url ?? '');
  const files = rawQueryValue(query, 'files') ?? 'false';
  if (files !== 'true' && files !== 'false')
    return answerProblem(req, res, 'DHT_ERR_REQUEST_INVALID', 'files is neither true nor false.', requestId);
  if (files === 'false') return answerJson(res, 200, node.view(), requestId);
  const limitText = rawQueryValue(query, 'limit') ?? String(FILES_PAGE_MAX);
  const limit = /^\d{1,6}$/.test(limitText) ? Number(limitText) : 0;
  if (limit < 1 || limit > FILES_PAGE_MAX)
    return answerProblem(
      req,
      res,
      'DHT_ERR_REQUEST_INVALID',
      `limit is no integer from 1 to ${FILES_PAGE_MAX}.`,
      requestId,
    );
  const cursor = rawQueryValue(query, 'cursor');
  if (cursor !== null && !/^[A-Za-z0-9_.~=-]{1,200}$/.test(cursor))
    return answerProblem(req, res, 'DHT_ERR_REQUEST_INVALID', 'cursor is not one that this route gave.', requestId);
  // The full page is built only after authorization.
  let page = await node.files(cursor, 1);
  // Recognizing an administrator needs a readable ring. A node that has none yet has no keys to protect either.
  if (page.files.length + page.backUpFiles.length > 0 || page.cursor !== null) {
    const decision = await access.decide(req, 'own', requestId);
    auditOf(req)?.recordDecision(decision.kind === 'admitted');
    if (decision.kind === 'refused') return answerRefusal(req, res, decision, requestId);
    page = await node.files(cursor, limit);
  }
  answerJson(res, 200, { ...node.view(), ...page }, requestId);
}

async function join(node: NodeService, req: IncomingMessage, res: ServerResponse, requestId: string): Promise<void> {
  const body = await collectSignedBody(req, res, JSON_BYTES_MAX);
  if (body.kind === 'broken') return;
  if (body.kind === 'too-large')
    return answerProblem(req, res, 'DHT_ERR_TOO_LARGE', `The body is longer than ${JSON_BYTES_MAX} bytes.`, requestId);
  const seeds = parseSeeds(body.bytes);
  if (typeof seeds === 'string') return answerProblem(req, res, 'DHT_ERR_REQUEST_INVALID', seeds, requestId);
  const outcome = await node.join(seeds);
  if (outcome.kind === 'failed') return answerProblem(req, res, outcome.code, outcome.detail, requestId);
  answerJson(res, 200, node.view(), requestId);
}

async function leave(node: NodeService, req: IncomingMessage, res: ServerResponse, requestId: string): Promise<void> {
  const body = await collectSignedBody(req, res, JSON_BYTES_MAX);
  if (body.kind === 'broken') return;
  const outcome = await node.leave();
  if (outcome.kind === 'failed') return answerProblem(req, res, outcome.code, outcome.detail, requestId);
  answerJson(res, 202, node.view(), requestId);
}

async function recover(node: NodeService, req: IncomingMessage, res: ServerResponse, requestId: string): Promise<void> {
  const body = await collectSignedBody(req, res, JSON_BYTES_MAX);
  if (body.kind === 'broken') return;
  const acceptDataLoss = body.kind === 'too-large' ? null : parseAcceptance(body.bytes);
  if (acceptDataLoss === null)
    return answerProblem(
      req,
      res,
      'DHT_ERR_REQUEST_INVALID',
      'The body has to be { "acceptDataLoss": true }, or {} to learn what would be lost.',
      requestId,
    );
  const outcome = await node.recover(acceptDataLoss);
  if (outcome.kind === 'failed') return answerProblem(req, res, outcome.code, outcome.detail, requestId);
  answerJson(res, 200, node.ring(), requestId);
}

/** Null: the body is none that this route takes. Only a plain true accepts the loss. */
function parseAcceptance(bytes: Buffer): boolean | null {
  let value: unknown;
  try {
    value = JSON.parse(bytes.toString('utf8'));
  } catch {
    return null;
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return null;
  const accept: unknown = 'acceptDataLoss' in value ? value.acceptDataLoss : false;
  return typeof accept === 'boolean' ? accept : null;
}

/** The seeds, or what is wrong with the body. */
function parseSeeds(bytes: Buffer): readonly string[] | string {
  let value: unknown;
  try {
    value = JSON.parse(bytes.toString('utf8'));
  } catch {
    return 'The body is not JSON.';
  }
  const seeds: unknown = typeof value === 'object' && value !== null && 'seeds' in value ? value.seeds : undefined;
  if (!Array.isArray(seeds) || !seeds.every((seed) => typeof seed === 'string'))
    return 'The body has to be { "seeds": ["host:port", ...] }.';
  if (seeds.length > SEEDS_MAX) return `seeds has ${seeds.length} addresses, at most ${SEEDS_MAX} are allowed.`;
  const wrong = seeds.find((seed) => (parseAddress(seed)?.port ?? 0) === 0);
  return wrong === undefined ? seeds : `seeds has "${wrong}", which is not host:port.`;
}
