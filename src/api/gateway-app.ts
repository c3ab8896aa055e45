/**
 * The request listener of the gateway port. Bucket and object requests are routed by their raw target and bypass
 * express, which replaces the prototype of each request and thereby slows down all later property access.
 */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import { addBucketRoutes } from './v1/bucket-routes.ts';
import { Admission, type AdmissionDeps, type AdmissionOptions } from './http/admission.ts';
import { hasRequestBody } from './http/body-collector.ts';
import {
  sendError,
  addFallbackHandlers,
  hasDuplicateHost,
  methodNotAllowed,
  createExpressApp,
  requireRole,
} from './http/express-app.ts';
import { OperationMetrics, type OperationMetricsDeps } from './http/operation-metrics.ts';
import { getContext } from './http/request-context.ts';
import { ObjectRoutes, type ObjectRoutesOptions } from './v1/objects/object-routes.ts';
import { serveOpenApi } from './openapi-document.ts';
import { OPERATION_NAMES } from './s3/s3-operations.ts';
import type { S3Service } from './s3/s3-request.ts';
import { S3Routes } from './s3/s3-routes.ts';
import { STS_ACTIONS } from './sts/sts-actions.ts';
import type { StsService } from './sts/sts-request.ts';
import { StsRoutes } from './sts/sts-routes.ts';
import { addConfigRoutes, type ConfigRoutesDeps } from './v1/config-routes.ts';
import { addDeclarationRoutes, type DeclarationRoutesDeps } from './v1/declaration-routes.ts';
import { addKmsRoutes, type KmsRoutesDeps } from './v1/kms-routes.ts';
import { addPolicyRoutes } from './v1/policy-routes.ts';
import { addReplicationRoutes } from './v1/replication-routes.ts';
import { addWebhookRoutes } from './v1/webhook-routes.ts';
import { addTrustRoutes, type TrustRoutesDeps } from './v1/trust-routes.ts';
import { addUserRoutes, type UserRoutesDeps } from './v1/user-routes.ts';
import type { Log } from '../common/ports/log.ts';

export interface RouteHandler {
  /** Returns false, without touching the response, for a request that belongs to another handler. */
  tryHandle(req: IncomingMessage, res: ServerResponse): boolean;
}

export interface GatewayDeps
  extends
    AdmissionDeps,
    OperationMetricsDeps,
    UserRoutesDeps,
    TrustRoutesDeps,
    KmsRoutesDeps,
    DeclarationRoutesDeps,
    ConfigRoutesDeps {
  readonly log: Log;
  /** Returns null while the node is starting. */
  readonly service: () => S3Service | null;
  /** Returns null while the node is starting. */
  readonly sts?: () => StsService | null;
  /** Returns the bucket of a virtual-hosted-style request, or "" for a path-style request. */
  readonly hostBucket: (req: IncomingMessage) => string;
  /** Creates the routes that imitate another server (src/compat). They take precedence over S3. */
  readonly createCompatRoutes?: (metrics: OperationMetrics) => RouteHandler;
}

export type GatewayOptions = AdmissionOptions & ObjectRoutesOptions & { readonly version: string };

export function createGatewayApp(deps: GatewayDeps, options: GatewayOptions): RequestListener {
  const metrics = new OperationMetrics(deps, [...OPERATION_NAMES, ...STS_ACTIONS.keys()]);
  const admission = new Admission(deps, metrics, options);
  const objects = new ObjectRoutes({ admission, store: () => deps.service()?.store ?? null }, options);
  const s3 = new S3Routes({ ...deps, admission });
  const compat = deps.createCompatRoutes?.(metrics);
  const sts = new StsRoutes({ ...deps, admission, sts: () => deps.sts?.() ?? null });
  const app = createExpressApp(deps.requestIds);
  addUserRoutes(app.router, deps);
  addPolicyRoutes(app.router, deps);
  addTrustRoutes(app.router, deps);
  addKmsRoutes(app.router, deps);
  addConfigRoutes(app.router, deps);
  addDeclarationRoutes(app.router, deps);
  addReplicationRoutes(app.router, { ...deps, replication: () => deps.service()?.replication ?? null });
  addWebhookRoutes(app.router, { ...deps, notifications: () => deps.service()?.notifications ?? null });
  addBucketRoutes(app.router, { ...deps, store: () => deps.service()?.store ?? null });
  app.use(requireRole('none', deps));
  app
    .route('/v1/openapi.json')
    .get(serveOpenApi('gateway', options.version, deps.requestIds))
    .all(methodNotAllowed('GET, HEAD', deps.requestIds));
  addFallbackHandlers(app, deps);
  const listener: RequestListener = (req, res) => {
    try {
      if (hasRequestBody(req)) getContext(req).accessChecks.closeOnRevocation();
      if (hasDuplicateHost(req)) return void app(req, res);
      if (compat?.tryHandle(req, res) === true) return;
      if (sts.tryHandle(req)) return;
      // S3 comes first: on a virtual host the whole path is the key, even if it starts with /v1.
      if (!s3.tryHandle(req) && !objects.tryHandle(req)) app(req, res);
    } catch (error) {
      sendError(req, res, error, deps);
    }
  };
  // Expose the router, as an express app does, so that tests can enumerate the routes.
  return Object.assign(listener, { router: app.router });
}
