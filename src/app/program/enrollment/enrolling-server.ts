/** Connects the supervisor of `dht server` to the other hosts in its arguments. */
import { MemoryBudget } from '../../../api/http/memory-budget.ts';
import { encodeRawProblem } from '../../../api/http/problem.ts';
import { getContext, withRequestContext, type RequestContextDeps } from '../../../api/http/request-context.ts';
import { RequestIds } from '../../../api/http/request-ids.ts';
import { isApiPath, parseRequestTarget } from '../../../api/http/request-target.ts';
import { S3Error } from '../../../api/http/s3-error.ts';
import { buildCorsHeaders } from '../../../api/s3/cors.ts';
import { sendS3Error } from '../../../api/s3/s3-routes.ts';
import { assertDefined } from '../../../common/domain/assert.ts';
import { isWildcardHost, formatAddress } from '../../../common/domain/node-address.ts';
import { Sleeper } from '../../../common/pacing/sleeper.ts';
import { TaskScope } from '../../../common/pacing/task-scope.ts';
import type { Log } from '../../../common/ports/log.ts';
import { HealthRoutes } from '../../../compat/minio/health-routes.ts';
import { ADMIN_PATH } from '../../../compat/minio/minio-routes.ts';
import type { HostList, LocateHost } from '../../../compat/minio/server/server-drives.ts';
import { rejectSetting } from '../../../compat/minio/server/server-error.ts';
import { findOwnHosts } from '../../../compat/minio/server/server-hosts.ts';
import type { CorsRule } from '../../../model/buckets/bucket.ts';
import { exitProcess } from '../../../platform/runtime/exit-process.ts';
import { HttpServer } from '../../../platform/runtime/http-server.ts';
import { getHostName, isLocalAddress } from '../../../platform/runtime/machine-identity.ts';
import { resolveHost } from '../../../platform/runtime/name-resolver.ts';
import { deriveArgon2Key } from '../../../platform/runtime/node-argon2.ts';
import { NodeClock } from '../../../platform/runtime/node-clock.ts';
import { NodeNetwork } from '../../../platform/runtime/node-network.ts';
import { NodeRandom } from '../../../platform/runtime/node-random.ts';
import { onStopSignal } from '../../../platform/runtime/process-signals.ts';
import type { TransportKeys } from '../../../platform/runtime/cluster-secret.ts';
import type { TlsIdentity } from '../../../platform/runtime/tls-identity.ts';
import { getBindInterfaces, getOwnHost, LOOPBACK } from '../../config/parse-settings.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { openAudit } from '../audit.ts';
import { createSettingFiles, loadRootKey, watchGatewayTls } from '../credentials.ts';
import type { SupervisedServer } from '../drives/supervise.ts';
import type { Enroll } from '../drives/supervisor.ts';
import { HTTP_STALL_THRESHOLDS, MAX_ADMIN_CONNECTIONS } from '../limits.ts';
import type { App } from '../servers.ts';
import { Enrollment } from './enrollment.ts';

const MAX_HANDSHAKES = 64;
const DNS_POLL_MS = 1_000;
const POLLS_PER_REPORT = 15;

/** Waits until exactly one of the candidates is this machine. Runs before the log exists. */
export const locateHost: LocateHost = async (candidates, gateway) => {
  let isWaiting = true;
  // As PID 1, the process would otherwise ignore the signal.
  onStopSignal(() => isWaiting && exitProcess(0));
  const resolve = (host: string): Promise<string | null> => resolveHost(host).catch(() => null);
  for (let polls = 0; ; polls++) {
    const bound = gateway.host === null || isWildcardHost(gateway.host) ? null : await resolve(gateway.host);
    const isOwnAddress = (address: string): boolean => (bound === null ? isLocalAddress(address) : address === bound);
    const matches = await findOwnHosts(candidates, { hostName: getHostName(), isOwnAddress, resolve });
    const [self] = matches;
    isWaiting = self === undefined;
    if (matches.length > 1)
      rejectSetting(
        `${matches.map(formatAddress).join(' and ')} are all this machine. Give each its own port, or name this ` +
          'one in --address HOST:PORT',
      );
    if (self !== undefined) return self;
    if (polls % POLLS_PER_REPORT === 0)
      process.stderr.write(
        `dht server: waiting until one of ${candidates.map(({ host }) => host).join(', ')} resolves to ` +
          `${bound ?? 'an address of this machine'}. None matches its host name, ${getHostName()}\n`,
      );
    await new Sleeper(new NodeClock()).wait(DNS_POLL_MS);
  }
};

/** @throws DhtError DHT_ERR_SETTING_INVALID for an unreadable root key or certificate, or without Argon2. */
export async function prepareEnrollment(
  settings: NodeSettings,
  hostList: HostList,
  defaultCors: readonly CorsRule[],
  log: Log,
): Promise<Required<Pick<SupervisedServer, 'enroll' | 'serveWaiting'>>> {
  const clock = new NodeClock();
  const random = new NodeRandom();
  const files = createSettingFiles(settings, clock);
  const { rootAccessKey, rootSecretKey } = await loadRootKey(settings, files);
  const rootKey = {
    id: assertDefined(rootAccessKey, 'a root key'),
    secret: assertDefined(rootSecretKey, 'a root key'),
  };
  const deps = {
    log,
    random,
    audit: openAudit(settings, clock, log, hostList.self.name)?.log ?? null,
    deriveArgon2Key: deriveArgon2Key ?? rejectSetting('drive URLs need Node.js 24.7 or later'),
    createNetwork: (keys: TransportKeys) =>
      new NodeNetwork({ secret: null, keys, ownHost: getOwnHost(settings), handshakesMax: MAX_HANDSHAKES }),
  };
  const options = { ...hostList, rootKey, listenHost: getBindInterfaces(settings).listen };
  const waitingScope = new TaskScope(clock, log);
  let waiting: HttpServer | null = null;
  const tls = await watchGatewayTls(settings, { scope: waitingScope, files, log }, (it) => waiting?.renewTls(it));
  const contextDeps = { clock, log, requestIds: new RequestIds(random), memoryBudget: new MemoryBudget(clock) };
  waiting = await startWaitingServer(contextDeps, defaultCors, tls);
  const enroll: Enroll = async (scope, drives, found) => {
    const admission = await new Enrollment({ ...deps, scope, drives }, { ...options, ...found }).start();
    waitingScope.stop();
    void waiting.close(0);
    return admission;
  };
  return { enroll, serveWaiting: (connection) => waiting.adopt(connection) };
}

/** Serves requests until the nodes can start, so that a liveness probe does not restart a waiting host. */
async function startWaitingServer(
  deps: RequestContextDeps,
  defaultCors: readonly CorsRule[],
  tls: TlsIdentity | null,
): Promise<HttpServer> {
  const { clock, requestIds } = deps;
  const health = new HealthRoutes({ clock, isReady: () => false, fetchClusterHealth: () => Promise.resolve(null) });
  const app: App = (req, res) => {
    if (health.tryHandle(req, res)) return;
    const { path } = parseRequestTarget(req.url ?? '');
    if (isApiPath(path) || ADMIN_PATH.test(path)) return void res.writeHead(503, { 'retry-after': '1' }).end();
    // No preflight is approved: the browser would cache that, although the bucket's own rules may forbid the request.
    getContext(req).corsHeaders = buildCorsHeaders(req, defaultCors);
    sendS3Error(getContext(req), new S3Error('ServiceUnavailable', 'The server is waiting for other hosts.'));
  };
  const server = await HttpServer.start(withRequestContext(deps, app), {
    host: LOOPBACK,
    port: 0,
    connectionsMax: MAX_ADMIN_CONNECTIONS,
    tls,
    progress: HTTP_STALL_THRESHOLDS,
    formatErrorResponse: (parserCode) => encodeRawProblem(parserCode, requestIds.next()),
  });
  server.drain();
  return server;
}
