/**
 * The request listener of the gateway port. Bucket and object requests are routed by their raw target, and bypass
 * the router of the JSON operations for speed.
 */
import type { HttpListener, HttpRequest, HttpResponse } from '../common/ports/http-exchange.ts';
import { GetGatewayOpenApi } from '../common/operations/process.ts';
import { Admission, type AdmissionDeps, type AdmissionOptions } from './http/admission/admission.ts';
import { hasRequestBody } from './http/bodies/body-collector.ts';
import { addOperations, requireAccess } from './http/routing/dispatcher.ts';
import { sendError, sendProblem, createListener, hasDuplicateHost, createRouter } from './http/routing/router.ts';
import { implementOpenApi } from './http/routing/openapi.ts';
import { OperationMetrics, type OperationMetricsDeps } from './http/telemetry/operation-metrics.ts';
import { PageHosts } from './http/browser/page-hosts.ts';
import { getContext } from './http/request/request-context.ts';
import { isServiceWorkerRequest, Sandbox, type SandboxDeps } from './http/browser/sandbox.ts';
import { ObjectRoutes, type ObjectRoutesOptions } from './v1/objects/object-routes.ts';
import { OPERATION_NAMES } from './s3/s3-operations.ts';
import type { S3Service } from './s3/s3-request.ts';
import { S3Routes } from './s3/s3-routes.ts';
import { STS_ACTIONS } from './sts/sts-actions.ts';
import type { StsService } from './sts/sts-request.ts';
import { StsRoutes } from './sts/sts-routes.ts';
import { implementArchive } from './v1/archive-handler.ts';
import { implementBucketOperations, type BucketServices } from './v1/bucket-handlers.ts';
import { implementConfigurationOperations, type ConfigurationServices } from './v1/configuration-handlers.ts';
import { implementIdentityOperations, type IdentityServices } from './v1/identity-handlers.ts';
import { implementRewind } from './v1/rewind-handlers.ts';
import { implementTrace, type TraceServices } from './v1/trace-handler.ts';
import { handleWebsiteRequest, WEBSITE_OPERATION } from './website/website-routes.ts';

export interface RouteHandler {
  /** Returns false, without touching the response, for a request that belongs to another handler. */
  tryHandle(req: HttpRequest, res: HttpResponse): boolean;
}

export interface GatewayDeps extends AdmissionDeps, OperationMetricsDeps, Omit<SandboxDeps, 'access' | 'pageHosts'> {
  readonly services: S3Service & StsService & BucketServices & ConfigurationServices & IdentityServices & TraceServices;
  /** Returns the bucket of a virtual-hosted-style request, or "" for a path-style request. */
  readonly hostBucket: (req: HttpRequest) => string;
  /** Creates the routes that imitate another server (src/compat). They take precedence over S3. */
  readonly createCompatRoutes?: (metrics: OperationMetrics) => RouteHandler;
}

export type GatewayOptions = AdmissionOptions & ObjectRoutesOptions & { readonly version: string };

export function createGatewayApp(deps: GatewayDeps, options: GatewayOptions): HttpListener {
  const metrics = new OperationMetrics(deps, [...OPERATION_NAMES, ...STS_ACTIONS.keys(), WEBSITE_OPERATION]);
  const admission = new Admission(deps, metrics, options);
  const sandbox = new Sandbox({ ...deps, pageHosts: new PageHosts(deps.services.store.documents) });
  const objects = new ObjectRoutes({ admission, sandbox, store: deps.services.store }, options);
  const s3 = new S3Routes({ ...deps, admission, service: { ...deps.services, sandbox } });
  const compat = deps.createCompatRoutes?.(metrics);
  const sts = new StsRoutes({ ...deps, admission, service: deps.services });
  const app = createJsonApp(deps, sandbox, options.version);
  return (req, res) => {
    try {
      deps.services.store.jobs.recordRequest();
      const { website } = getContext(req);
      if (website !== null) return handleWebsiteRequest({ admission, service: deps.services }, req, website.bucket);
      if (hasRequestBody(req)) getContext(req).accessChecks.closeOnRevocation();
      if (hasDuplicateHost(req)) return void app(req, res);
      if (isServiceWorkerRequest(req))
        return sendProblem(getContext(req), 'DHT_ERR_FORBIDDEN', 'Only the website port serves service workers.');
      if (compat?.tryHandle(req, res) === true) return;
      if (sts.tryHandle(req)) return;
      // S3 comes first: on a virtual host the whole path is the key, even if it starts with /v1.
      if (!s3.tryHandle(req) && !objects.tryHandle(req)) app(req, res);
    } catch (error) {
      sendError(getContext(req), error);
    }
  };
}

function createJsonApp(deps: GatewayDeps, sandbox: Sandbox, version: string): HttpListener {
  const { access, services, bucketTraffic } = deps;
  const router = createRouter();
  const implementations = [
    ...implementBucketOperations(services, sandbox),
    ...implementRewind(services),
    implementArchive(services.store, bucketTraffic),
    ...implementIdentityOperations(services),
    ...implementConfigurationOperations(services),
    implementTrace(services),
    implementOpenApi(GetGatewayOpenApi, version),
  ];
  addOperations(router, implementations, { access, store: services.store, identities: services.identities });
  // Only a caller who may list the routes learns that one does not exist.
  router.use((req, _res, next) => requireAccess(access, getContext(req), GetGatewayOpenApi).then(() => next()));
  return createListener(router);
}
