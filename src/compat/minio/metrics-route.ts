/**
 * Serves dht's metrics and MinIO's main gauges at the paths that Prometheus scrapes from MinIO. No other route accepts
 * a Prometheus token.
 */
import type { HttpListener, HttpRequest, HttpResponse } from '../../common/ports/http-exchange.ts';
import { implementMetrics, type MetricsSource } from '../../api/admin/metrics-handler.ts';
import type { RouteHandler } from '../../api/gateway-app.ts';
import { createRejection, type Authenticator } from '../../api/http/auth/authenticator.ts';
import { addOperations } from '../../api/http/routing/dispatcher.ts';
import { createListener, createRouter } from '../../api/http/routing/router.ts';
import { createAnonymousSource, type CallerSource } from '../../api/http/auth/gate.ts';
import { parseRequestTarget } from '../../api/http/request/request-target.ts';
import { S3Error } from '../../api/http/errors/s3-error.ts';
import { isPossiblySigned } from '../../api/http/auth/signature.ts';
import { GetMetrics, GetMinioMetrics } from '../../common/operations/process.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { findGaugeGroups, formatGauges, type GaugeSource } from './minio-gauges.ts';
import { parsePrometheusToken } from './prometheus-token.ts';

const METRICS_PATH =
  /^\/minio\/(?:v2\/metrics\/(?:cluster|node|bucket|resource)|metrics\/v3(?:\/.*)?|prometheus\/metrics)$/;

const MISSING_TOKEN = 'Send the token of "mc admin prometheus generate", or set MINIO_PROMETHEUS_AUTH_TYPE=public.';

export interface MetricsRouteDeps {
  readonly clock: Clock;
  readonly metrics: MetricsSource;
  readonly access: Authenticator;
  /** Whether no credentials are needed. */
  readonly isPublic: boolean;
  /** Resolves to null while the node is starting. */
  readonly fetchGaugeSource?: () => Promise<GaugeSource | null>;
}

export class MetricsRoute implements RouteHandler {
  readonly #deps: MetricsRouteDeps;
  /** By the gauge groups that they serve, of which there are only a few combinations. */
  readonly #apps = new Map<string, HttpListener>();

  constructor(deps: MetricsRouteDeps) {
    this.#deps = deps;
  }

  /** Leaves a signed request to the bucket named "minio". */
  tryHandle(req: HttpRequest, res: HttpResponse): boolean {
    const { path } = parseRequestTarget(req.url ?? '');
    if (req.method !== 'GET' || !METRICS_PATH.test(path) || isPossiblySigned(req)) return false;
    const groups = findGaugeGroups(path);
    const app = this.#apps.get(groups.join()) ?? this.#createApp(groups);
    this.#apps.set(groups.join(), app);
    app(Object.assign(req, { url: (this.#deps.isPublic ? GetMetrics : GetMinioMetrics).path }), res);
    return true;
  }

  #createApp(groups: readonly string[]): HttpListener {
    const { metrics, fetchGaugeSource, isPublic } = this.#deps;
    const text = async (): Promise<string> => {
      // This comes first, because it also refreshes the reports behind dht's cluster-wide gauges.
      const source = await fetchGaugeSource?.();
      return (source ? formatGauges(groups, source) : '') + (await metrics.text());
    };
    const deps = { ...this.#deps, metrics: { contentType: metrics.contentType, text } };
    return isPublic ? createPublicApp(deps) : createPrivateApp(deps);
  }
}

function createPublicApp({ clock, metrics }: MetricsRouteDeps): HttpListener {
  const router = createRouter();
  const access = createAnonymousSource({ configured: [], allowed: ['*'] });
  addOperations(router, [implementMetrics(clock, metrics)], { access });
  return createListener(router);
}

function createPrivateApp({ clock, metrics, access }: MetricsRouteDeps): HttpListener {
  const callers: CallerSource = {
    hosts: access.hosts,
    isSignedForBucket: (req) => access.isSignedForBucket(req),
    authenticate: (req) => {
      const { authorization } = req.headers;
      if (authorization === undefined && !access.isAuthDisabled)
        return Promise.resolve(createRejection('DHT_ERR_FORBIDDEN', new S3Error('AccessDenied', MISSING_TOKEN)));
      const token = parsePrometheusToken(authorization ?? '', clock.wallNow());
      return token === null ? access.authenticate(req) : access.authenticateDelegated(req, token);
    },
  };
  const router = createRouter();
  addOperations(router, [implementMetrics(clock, metrics, GetMinioMetrics)], { access: callers });
  return createListener(router);
}
