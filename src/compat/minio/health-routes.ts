/**
 * MinIO's unauthenticated health checks. Responses have no body, so they reveal only pass or fail.
 *
 * @see docs/reference/minio-server.md#health-checks
 */
import type { HttpRequest, HttpResponse } from '../../common/ports/http-exchange.ts';
import { coalesce } from '../../api/admin/coalesce.ts';
import { hasRequestBody } from '../../api/http/bodies/body-collector.ts';
import { parseRequestTarget } from '../../api/http/request/request-target.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { RingView } from '../../node/status/node-service.ts';

/**
 * Compose files and testcontainers start their clients as soon as the liveness check passes, so it fails until the node
 * is first ready. It passes after this time regardless, because a liveness probe must not kill a slow recovery.
 */
export const LIVENESS_STARTUP_MS = 20_000;
/** These parameters address an object in a bucket named "minio". Others, such as a cache buster, are ignored. */
const S3_QUERY = /(?:^|&)(?:X-Amz-Signature|Signature|versionId)=/;

export type ClusterHealth = Pick<RingView, 'health' | 'causes' | 'tolerance'>;

export interface HealthRoutesDeps {
  readonly clock: Clock;
  /** Whether the liveness check passes before the node is first ready. */
  readonly isLiveAtOnce?: boolean | undefined;
  /** Whether the node waits for its disk, lock or index build. It is then live, as a restart would not help. */
  readonly isWaiting?: () => boolean;
  /** Whether the node serves clients, is not draining, and has created its initial users and buckets. */
  readonly isReady: () => boolean;
  /** Returns the cluster's verdict from current reports, or null while the node is starting. */
  readonly fetchClusterHealth: () => Promise<ClusterHealth | null>;
}

export class HealthRoutes {
  readonly #deps: HealthRoutesDeps;
  readonly #startedAt: MonotonicMs;
  readonly #fetchClusterHealth: HealthRoutesDeps['fetchClusterHealth'];
  #hasBeenReady = false;
  /** Each check returns an HTTP status. */
  readonly #checks = new Map<string, (query: string) => number | Promise<number>>([
    ['/minio/health/live', () => toStatus(this.#isLive())],
    ['/minio/health/ready', () => toStatus(this.#isReady())],
    ['/minio/health/cluster', (query) => this.#checkCluster(isWritable, query)],
    ['/minio/health/cluster/read', (query) => this.#checkCluster(isReadable, query)],
  ]);

  constructor(deps: HealthRoutesDeps) {
    this.#deps = deps;
    this.#startedAt = deps.clock.monotonicNow();
    this.#fetchClusterHealth = coalesce(deps.clock, deps.fetchClusterHealth);
  }

  /** Handles only an unsigned GET or HEAD, so that these keys remain usable in a bucket named "minio". */
  tryHandle(req: HttpRequest, res: HttpResponse): boolean {
    const { path, query } = parseRequestTarget(req.url ?? '');
    const check = this.#checks.get(path);
    if (check === undefined || (req.method !== 'GET' && req.method !== 'HEAD')) return false;
    if (req.headers.authorization !== undefined || S3_QUERY.test(query) || hasRequestBody(req)) return false;
    const respond = (status: number): void =>
      void res.writeHead(status, { 'content-length': 0, 'cache-control': 'no-store' }).end();
    Promise.resolve(check(query)).then(respond, () => respond(503));
    return true;
  }

  #isReady(): boolean {
    const isReady = this.#deps.isReady();
    this.#hasBeenReady ||= isReady;
    return isReady;
  }

  #isLive(): boolean {
    if (this.#deps.isLiveAtOnce === true || this.#deps.isWaiting?.() === true) return true;
    const uptimeMs = elapsedMs(this.#startedAt, this.#deps.clock.monotonicNow());
    return this.#isReady() || this.#hasBeenReady || uptimeMs >= LIVENESS_STARTUP_MS;
  }

  async #checkCluster(isAvailable: (cluster: ClusterHealth) => boolean, query: string): Promise<number> {
    const cluster = this.#isReady() ? await this.#fetchClusterHealth() : null;
    if (cluster === null || !isAvailable(cluster)) return 503;
    return query.split('&').includes('maintenance=true') && !cluster.tolerance.canStopHost ? 412 : 200;
  }
}

function toStatus(isOk: boolean): number {
  return isOk ? 200 : 503;
}

export function isWritable({ health }: ClusterHealth): boolean {
  return health !== 'unavailable';
}

export function isReadable({ causes, tolerance }: ClusterHealth): boolean {
  return (
    tolerance.isAvailable && causes.every(({ health, code }) => health !== 'unavailable' || code === 'writes-rejected')
  );
}
