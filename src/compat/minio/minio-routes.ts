/**
 * Routes MinIO's own endpoints, which share the gateway port with S3.
 *
 * "minio" is a valid bucket name, so only the paths that MinIO's clients use are claimed. Any other path under /minio/,
 * and every virtual-hosted-style or console request, addresses a bucket.
 */
import type { HttpRequest, HttpResponse } from '../../common/ports/http-exchange.ts';
import type { RouteHandler } from '../../api/gateway-app.ts';
import { parseRequestTarget } from '../../api/http/request/request-target.ts';
import { getContext } from '../../api/http/request/request-context.ts';
import { findConsoleLocation, type ConsoleRedirect } from './console-redirect.ts';
import { HealthRoutes, type HealthRoutesDeps } from './health-routes.ts';

/** The calls of `mc admin kms` are claimed only to report that they are not implemented. */
export const ADMIN_PATH =
  /^\/minio\/(?:admin\/v\d+\/|kms\/v1\/(?:status|metrics|apis|version|key\/(?:create|list|status))$)/;

export interface MinioRoutesDeps extends HealthRoutesDeps {
  /** Returns the bucket of a virtual-hosted-style request, or "" for a path-style request. */
  readonly hostBucket: (req: HttpRequest) => string;
  /** If omitted, the gateway port has no metrics. */
  readonly metrics?: RouteHandler;
  /** If omitted, the service root is always ListBuckets. */
  readonly consoleRedirect?: ConsoleRedirect;
  /** Serves the admin API. It must authenticate and authorize each request, and always send a response. */
  readonly serveAdmin?: (req: HttpRequest, res: HttpResponse) => void;
}

export class MinioRoutes implements RouteHandler {
  readonly #deps: MinioRoutesDeps;
  readonly #health: HealthRoutes;

  constructor(deps: MinioRoutesDeps) {
    this.#deps = deps;
    this.#health = new HealthRoutes(deps);
  }

  tryHandle(req: HttpRequest, res: HttpResponse): boolean {
    if (req.url !== '/' && req.url?.includes('/minio/') !== true) return false;
    const { hostBucket, serveAdmin, metrics } = this.#deps;
    if (hostBucket(req) !== '' || getContext(req).isConsole) return false;
    if (req.url === '/') return this.#tryRedirect(req, res);
    if (serveAdmin === undefined || !ADMIN_PATH.test(parseRequestTarget(req.url).path))
      return this.#health.tryHandle(req, res) || metrics?.tryHandle(req, res) === true;
    serveAdmin(req, res);
    return true;
  }

  #tryRedirect(req: HttpRequest, res: HttpResponse): boolean {
    const { consoleRedirect } = this.#deps;
    const location = consoleRedirect === undefined ? null : findConsoleLocation(req, consoleRedirect);
    if (location !== null) res.writeHead(307, { location, 'content-length': 0, 'cache-control': 'no-store' }).end();
    return location !== null;
  }
}

/** As in MinIO, the host minio.DOMAIN is the server itself instead of a bucket. */
export function reserveMinioHost(
  hostBucket: MinioRoutesDeps['hostBucket'],
  isReserved: () => boolean,
): MinioRoutesDeps['hostBucket'] {
  return (req) => {
    const bucket = hostBucket(req);
    return bucket === 'minio' && isReserved() ? '' : bucket;
  };
}
