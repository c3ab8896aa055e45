/**
 * The express app of the admin port: health checks, metrics, and node and cluster management. Every route except the
 * health checks declares the role that it requires.
 */
import type { IncomingMessage, RequestListener } from 'node:http';
import type { Router } from 'express';
import {
  fsckReportSchema,
  type ExplanationJson,
  type FsckPageJson,
  type NodeJson,
  type SignInLinkJson,
} from '../../common/domain/api-types.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { Log } from '../../common/ports/log.ts';
import { checkPage } from '../../model/fsck/fsck.ts';
import type { ObjectModel } from '../../model/object-model.ts';
import type {
  JoinOutcome,
  LeaveOutcome,
  NodeService,
  RecoverOutcome,
  RingView,
} from '../../node/status/node-service.ts';
import type { SignInLinks } from '../console/sign-in-links.ts';
import type { Authenticator } from '../http/authenticator.ts';
import { createDisconnectResult } from '../http/audit-log.ts';
import { hasRequestBody } from '../http/body-collector.ts';
import { jsonMiddleware, MAX_JSON_BYTES, requireStarted, validateQuery } from '../http/json-requests.ts';
import {
  sendJson,
  sendAuthRejection,
  sendText,
  addFallbackHandlers,
  methodNotAllowed,
  createExpressApp,
  requireRole,
} from '../http/express-app.ts';
import type { RequestIds } from '../http/request-ids.ts';
import { getRawQueryValue, parseRequestTarget } from '../http/request-target.ts';
import { collectSignedBody } from '../http/signed-body.ts';
import { serveOpenApi } from '../openapi-document.ts';
import {
  filesPageQuery,
  fsckQuery,
  joinBody,
  leaveQuery,
  MAX_MEMBER_BYTES,
  nodeQuery,
  recoverBody,
  removeMemberBody,
  topologyBody,
} from '../request-schemas.ts';
import { parseObjectName } from '../http/object-name.ts';
import { getAudit, getContext } from '../http/request-context.ts';
import { addActivityRoutes } from './activity-routes.ts';
import { coalesce } from './coalesce.ts';
import { EventStreams } from './event-stream.ts';
import { addHealthRoutes, createHealthChecks, type HealthDeps } from './health.ts';
import { createHoldCheck } from './held-replication.ts';
import { removeMember, previewChange, type DeploymentPlatform } from './membership-changes.ts';

export interface MetricsSource {
  readonly contentType: string;
  text(): Promise<string>;
}

export interface AdminDeps extends HealthDeps {
  readonly log: Log;
  readonly metrics: MetricsSource;
  readonly store: ObjectModel;
  readonly requestIds: RequestIds;
  readonly access: Authenticator;
  readonly platform: DeploymentPlatform;
  readonly signInLinks: SignInLinks;
  /** Returns the administrator's access key ID, or null if none is configured on this node. */
  readonly adminKeyId: () => string | null;
  /** Names the drives of this host that do not serve. Absent without a drive supervisor. */
  readonly listDriveWarnings?: () => readonly string[];
}

/** The routes that diagnose or recover a cluster, and so must accept the root key without a quorum. */
const RECOVERY_PATHS = ['/v1/ring', '/v1/node', '/v1/events', '/metrics'];

/** Enough for a report in which every name has the maximum length and needs escaping. */
const MAX_FSCK_REPORT_BYTES = 512 * 1024;

export function createAdminApp(deps: AdminDeps, { version }: { readonly version: string }): RequestListener {
  const { requestIds, metrics, clock } = deps;
  const app = createExpressApp(requestIds);
  const rejectUnlessGet = methodNotAllowed('GET, HEAD', requestIds);
  app.use((req, _res, next) => {
    if (req.path === '/v1/events') getContext(req).accessChecks.closeOnRevocation(() => true);
    else if (hasRequestBody(req)) getContext(req).accessChecks.closeOnRevocation();
    next();
  });
  app.use(RECOVERY_PATHS, (req, _res, next) => {
    getContext(req).isRecovery = true;
    next();
  });
  addHealthRoutes(app.router, createHealthChecks(deps), requestIds);
  const renderMetrics = coalesce(clock, async () => {
    await deps.node()?.refreshReports('scrape');
    return Buffer.from(await metrics.text());
  });
  // Needs no credentials, so metrics must never expose user names or object keys.
  app
    .route('/metrics')
    .all(requireRole('none', deps))
    .get(async (_req, res) => sendText(res, 200, metrics.contentType, await renderMetrics(), requestIds.next()))
    .all(rejectUnlessGet);
  const requireViewer = requireRole('viewer', deps);
  app
    .route('/v1/openapi.json')
    .all(requireViewer)
    .get(serveOpenApi('admin', version, requestIds))
    .all(rejectUnlessGet);
  addStatusRoutes(app.router, deps);
  addManagementRoutes(app.router, deps);
  addFsckResultRoutes(app.router, deps);
  addActivityRoutes(app.router, deps);
  app.use(requireViewer);
  addFallbackHandlers(app, deps);
  return app;
}

/** Lets `dht status` show what a node that has not started is waiting for, such as the members of a restore. */
function rejectIfWaiting({ waitReason }: AdminDeps): null {
  const reason = waitReason();
  if (reason !== null) throw new DhtError('DHT_ERR_NOT_READY', `The node is starting: ${reason}.`);
  return null;
}

function addStatusRoutes(router: Router, deps: AdminDeps): void {
  const { requestIds, access, platform } = deps;
  const jsonHandler = jsonMiddleware(requestIds, () => deps.node() ?? rejectIfWaiting(deps));
  const rejectUnlessGet = methodNotAllowed('GET, HEAD', requestIds);
  const requireViewer = requireRole('viewer', deps);
  const streams = new EventStreams(deps.clock);
  const checkHolds = createHoldCheck(deps.store, deps.clock);
  const getRing = jsonHandler({}, async (node): Promise<RingView> => {
    const holds = await checkHolds();
    const ring = await getClusterStatus(node);
    return { ...ring, warnings: [...(deps.listDriveWarnings?.() ?? []), ...holds, ...ring.warnings] };
  });
  const getCapacity = jsonHandler({}, (node) => node.capacity());
  const getPreview = jsonHandler({}, (node, request) => previewChange(platform, node, request));
  const getPlacement = jsonHandler({}, (node, { req }) => explainPlacement(node, req));
  const getFsckPage = jsonHandler({}, (node, { req }) => checkObjects(deps, node, req));

  router.route('/v1/ring').all(requireViewer).get(getRing).all(rejectUnlessGet);
  router.route('/v1/ring/capacity').all(requireViewer).get(getCapacity).all(rejectUnlessGet);
  router.route('/v1/ring/preview').all(requireRole('operator', deps)).get(getPreview).all(rejectUnlessGet);
  // Requires the admin role, because it exposes the keys, sizes and digests of objects in any bucket.
  router.route('/v1/ring/lookup').all(requireRole('admin', deps)).get(getPlacement).all(rejectUnlessGet);
  router.route('/v1/fsck').all(requireRole('admin', deps)).get(getFsckPage).all(rejectUnlessGet);
  router
    .route('/v1/events')
    .all(requireViewer)
    .get((req, res) => streams.serve(requireStarted(deps.node()), req, res, requestIds.next()))
    .all(rejectUnlessGet);
  router
    .route('/v1/node')
    .all(requireViewer)
    .get(async (req, res) => {
      const requestId = requestIds.next();
      const node = requireStarted(deps.node());
      if (validateQuery(nodeQuery, req).files === 'false') return sendJson(res, 200, node.view(), requestId);
      const { limit, cursor = null } = validateQuery(filesPageQuery, req);
      // Fetch a single entry first, so that an unauthorized caller cannot make the node build a full page. `files` and
      // `backUpFiles` are the API's field names for the node's primary and non-primary replicas.
      let page = await node.files(cursor, 1);
      // Skip the role check for an empty node, which exposes no keys and may have no cluster to authenticate against.
      if (page.files.length + page.backUpFiles.length > 0 || page.cursor !== null) {
        const decision = await access.checkRole(req, 'admin', requestId);
        getAudit(req)?.recordDecision(decision.kind === 'allowed');
        if (decision.kind === 'rejected') return sendAuthRejection(req, res, decision, requestId);
        page = await node.files(cursor, limit);
      }
      sendJson(res, 200, { ...node.view(), ...page } satisfies NodeJson, requestId);
    })
    .all(rejectUnlessGet);
}

function addManagementRoutes(router: Router, deps: AdminDeps): void {
  const { requestIds, platform } = deps;
  const jsonHandler = jsonMiddleware(requestIds, deps.node);
  const rejectUnlessPost = methodNotAllowed('POST', requestIds);
  const requireOperator = requireRole('operator', deps);
  const tooLargeCode = 'DHT_ERR_REQUEST_INVALID';
  const join = jsonHandler({ schema: joinBody }, async (node, { body }) => {
    throwIfFailed(await node.join(body.seeds));
    return node.view();
  });
  const recover = jsonHandler({ schema: recoverBody, tooLargeCode }, async (node, { body }) => {
    throwIfFailed(await node.recover(body.acceptDataLoss, body.acceptSystemRecordLoss));
    return await getClusterStatus(node);
  });
  const remove = jsonHandler(
    { schema: removeMemberBody, maxBytes: MAX_MEMBER_BYTES, tooLargeCode, status: 202 },
    (node, request) => removeMember(platform, node, request),
  );
  const changeTopology = jsonHandler({ schema: topologyBody, tooLargeCode }, (node, { req, body }) => {
    getAudit(req)?.set({ change: JSON.stringify(body) });
    return node.changeTopology(body);
  });

  router.route('/v1/ring/topology').all(requireOperator).post(changeTopology).all(rejectUnlessPost);
  router.route('/v1/node/join').all(requireOperator).post(join).all(rejectUnlessPost);
  router.route('/v1/ring/recover').all(requireOperator).post(recover).all(rejectUnlessPost);
  router.route('/v1/ring/remove').all(requireOperator).post(remove).all(rejectUnlessPost);
  router
    .route('/v1/node/leave')
    .all(requireOperator)
    .post(async (req, res) => {
      const requestId = requestIds.next();
      const node = requireStarted(deps.node());
      const { force } = validateQuery(leaveQuery, req);
      // The body is ignored, but an aborted request must not take effect.
      const body = await collectSignedBody(req, res, MAX_JSON_BYTES);
      if (body.kind === 'aborted') return getAudit(req)?.finish(createDisconnectResult(requestId));
      throwIfFailed(await (force === 'true' ? node.leave() : node.remove()));
      sendJson(res, 202, node.view(), requestId);
    })
    .all(rejectUnlessPost);
  router
    .route('/v1/sign-in-link')
    .all(requireRole('admin', deps))
    .post((req, res) => sendJson(res, 200, createSignInLink(deps, req), requestIds.next()))
    .all(rejectUnlessPost);
}

function addFsckResultRoutes(router: Router, deps: AdminDeps): void {
  const jsonHandler = jsonMiddleware(deps.requestIds, deps.node);
  const options = { schema: fsckReportSchema, maxBytes: MAX_FSCK_REPORT_BYTES };
  router
    .route('/v1/fsck/results')
    .all(requireRole('admin', deps))
    .get(jsonHandler({}, () => deps.store.fsckResults.read()))
    .post(jsonHandler(options, (_node, { body }) => deps.store.fsckResults.record(body)))
    .all(methodNotAllowed('GET, HEAD, POST', deps.requestIds));
}

async function getClusterStatus(node: NodeService): Promise<RingView> {
  await node.refreshReports();
  return node.ring();
}

function explainPlacement(node: NodeService, req: IncomingMessage): Promise<ExplanationJson> {
  const parsed = parseObjectName(getRawQueryValue(parseRequestTarget(req.url ?? '').query, 'name') ?? '');
  if (parsed.kind === 'rejected') throw new DhtError(parsed.code, parsed.detail);
  return node.explainPlacement(parsed.name);
}

async function checkObjects(deps: AdminDeps, node: NodeService, req: IncomingMessage): Promise<FsckPageJson> {
  const { prefix, deep, cursor = null } = validateQuery(fsckQuery, req);
  // Records that await reconciliation after a restore would be reported as damaged.
  const reason = deps.maintenanceReason();
  if (reason !== null) throw new DhtError('DHT_ERR_NOT_READY', reason);
  const { buckets, ciphers, uploadData } = deps.store;
  const services = { registers: node.objects, replicas: node, buckets, ciphers, uploadData, clock: deps.clock };
  const page = await checkPage(services, { prefix, isDeep: deep === 'true', cursor });
  const recoveries = cursor === null ? node.ring().recoveries : [];
  const losses = recoveries.flatMap(({ atMs, lostShare: share }) => (share === undefined ? [] : [{ atMs, share }]));
  return losses.length === 0 ? page : { ...page, losses };
}

function createSignInLink(deps: AdminDeps, req: IncomingMessage): SignInLinkJson {
  if (deps.access.isAuthDisabled) return { path: '/' };
  const keyId = deps.adminKeyId();
  if (keyId === null) throw new DhtError('DHT_ERR_CONFLICT', 'No administrator access key is configured on this node.');
  getAudit(req)?.set({ targetAccessKeyId: keyId });
  return { path: deps.signInLinks.create(keyId) };
}

function throwIfFailed(outcome: JoinOutcome | LeaveOutcome | RecoverOutcome): void {
  if (outcome.kind === 'failed') throw new DhtError(outcome.code, outcome.detail);
}
