/** Runs the cluster for a conversion in a child process, where only the import reaches it. */
import { formatAddress } from '../../common/domain/cluster/node-address.ts';
import { DEFAULT_REGION } from '../../common/s3-client/signing.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { ServerPlan } from '../../compat/minio/server/server-plan.ts';
import { LOOPBACK } from '../../config/parse-settings.ts';
import { DEFAULT_SETTINGS, type NodeSettings } from '../../config/settings.ts';
import type { Credential } from '../../iam/identity/identities.ts';
import { NodeHttpClient } from '../../platform/runtime/http/node-http-client.ts';
import { NodeRandom } from '../../platform/runtime/secrets/node-random.ts';
import { planConversionCache } from '../../platform/runtime/process/memory-limit.ts';
import { SupervisedProcess, type ProcessExit } from '../../platform/runtime/process/supervised-process.ts';
import { readClusterId } from '../copy/cluster-id.ts';
import { Endpoint } from '../copy/endpoint.ts';
import { rejectConversion } from '../sources/minio-volume/volume-refusal.ts';
import { CONVERSION_COMMAND } from './conversion-command.ts';

/** Otherwise glibc moves the buffers of batches to its heap, whose fragments take another 30 MiB. */
const MALLOC_TUNING = { MALLOC_MMAP_THRESHOLD_: String(128 * 1024) };
const SECRET_BYTES = 32;
const MAX_RESPONSE_BYTES = 64 * 2 ** 20;
const POLL_MS = 50;
const REQUEST_TIMEOUT_MS = 5_000;
const SLOW_START_MS = 60_000;
const STOP_TIMEOUT_MS = 120_000;

/** What a process needs to run the nodes of a `dht server`. */
export interface ServerSetup extends Pick<ServerPlan, 'environment' | 'options' | 'drives'> {
  readonly settings: NodeSettings;
}

export interface PrivateWork {
  /** Runs once the cluster can be read. It may be full until this has freed space. */
  readonly prepare: (clusterId: string, target: Endpoint) => Promise<void>;
  readonly write?: (target: Endpoint) => Promise<void>;
}

/**
 * Starts the cluster, runs `work` on it, and stops it. The cluster also ends with this process.
 *
 * @throws DhtError if the cluster exits by itself.
 */
export async function withPrivateCluster(
  setup: ServerSetup,
  { clock, log }: { readonly clock: Clock; readonly log: Log },
  work: PrivateWork,
): Promise<void> {
  const { promise: listening, resolve } = Promise.withResolvers<{ readonly httpPort: number }>();
  const child = new SupervisedProcess<ServerSetup, Awaited<typeof listening>>([CONVERSION_COMMAND], resolve, {
    defaultEnv: MALLOC_TUNING,
  });
  const http = new NodeHttpClient({ bytesMax: MAX_RESPONSE_BYTES });
  const sleeper = new Sleeper(clock);
  const key = { id: 'conversion', secret: new NodeRandom().hex(SECRET_BYTES) };
  child.send(toPrivateSetup(setup, key));
  const warnIfSlow = (): ReturnType<Clock['after']> =>
    clock.after(SLOW_START_MS, () =>
      log.warn('The nodes for the conversion are not ready yet', {
        advice: 'If a drive is full, free or enlarge it, and they continue. --log-level debug shows their log',
      }),
    );
  let slowStart = warnIfSlow();
  const waitFor = async (url: string): Promise<void> => {
    const request = { url, headers: {}, body: null, idleTimeoutMs: REQUEST_TIMEOUT_MS };
    while ((await http.send({ method: 'GET', ...request }).catch(() => null))?.status !== 200) {
      if (sleeper.isStopped) rejectConversion('the nodes have stopped');
      await sleeper.wait(POLL_MS);
    }
    slowStart.cancel();
  };
  const run = async (): Promise<void> => {
    const url = `http://${formatAddress({ host: LOOPBACK, port: (await listening).httpPort })}`;
    const credential = { key, region: DEFAULT_REGION };
    const target = new Endpoint({ clock, http }, 'dht', [url], credential);
    await waitFor(`${url}/minio/health/cluster/read`);
    await work.prepare(await readClusterId({ clock, http }, url, credential), target);
    if (work.write === undefined) return;
    slowStart = warnIfSlow();
    await waitFor(`${url}/minio/health/cluster`);
    await work.write(target);
  };
  try {
    await Promise.race([run(), child.exited.then(rejectExit)]);
  } finally {
    slowStart.cancel();
    child.kill('SIGTERM');
    if ((await sleeper.withTimeout(child.exited, STOP_TIMEOUT_MS)) === null) child.kill();
    sleeper.stop();
  }
}

function rejectExit({ description }: ProcessExit): never {
  return rejectConversion(
    `the nodes exited (${description}); see the log above. The next start resumes the conversion`,
  );
}

/** Keeps what decides how data is stored. Drops what faces clients, or would create, change or encrypt anything. */
function toPrivateSetup({ settings, options, drives }: ServerSetup, conversionKey: Credential): ServerSetup {
  return {
    environment: {},
    drives,
    settings: {
      ...settings,
      ...{ httpListen: LOOPBACK, httpPort: 0, adminListen: LOOPBACK, adminPort: 0, consolePort: 0, probePort: null },
      ...{
        tlsCertFile: null,
        tlsKeyFile: null,
        s3Domain: [],
        trustedProxies: [],
        websitePort: null,
        websiteDomain: [],
      },
      ...{ httpConnectionsMax: null, httpRequestsMax: DEFAULT_SETTINGS.httpRequestsMax * options.volumes.length },
      ...{ buckets: [], declarationFile: null, oidcProvidersFile: null },
      ...{ auditLog: null, drainDelay: 0, outAfter: 0, leavePolicy: 'never' },
      indexMemory: planConversionCache(settings.indexMemory, options.volumes.length),
      // Its start and stop would be taken for those of the server.
      logLevel: settings.logLevel === 'debug' ? 'debug' : 'error',
    },
    options: {
      ...options,
      consoleListen: null,
      consoleRedirect: null,
      initialBuckets: [],
      oidcProviders: [],
      encryptsAll: false,
      conversionKey,
    },
  };
}
