/** Prepares `dht server` in a pod of the chart, which replaces a MinIO release. Source: docs/guides/minio-helm.md. */
import { assertDefined } from '../../common/domain/errors/assert.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Log } from '../../common/ports/log.ts';
import { parseRootKey } from '../../compat/minio/server/root-credentials.ts';
import { rejectSetting } from '../../compat/minio/server/server-error.ts';
import type { ServerPlan } from '../../compat/minio/server/server-plan.ts';
import { LOOPBACK } from '../../config/parse-settings.ts';
import type { NodeSettings } from '../../config/settings.ts';
import type { Credential } from '../../iam/identity/identities.ts';
import type { Installation } from '../../platform/kubernetes/installation.ts';
import { parseOrdinal } from '../../platform/kubernetes/ordinal.ts';
import { findTakeoverRefusal } from '../../platform/kubernetes/takeover-rules.ts';
import { PromMeter } from '../../platform/metrics/prom-meter.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { getBuildInfo } from '../../platform/runtime/program/program-version.ts';
import { NodeRandom } from '../../platform/runtime/secrets/node-random.ts';
import { loadInstallation } from './installation.ts';
import { waitForInstallationSecret } from './secret-wait.ts';

export interface PreparedSettings {
  readonly serving: NodeSettings;
  readonly converting: NodeSettings;
}

/**
 * Outside the chart, changes nothing. A pod that has data needs the API server only while MinIO's claim is attached.
 *
 * @throws DhtError DHT_ERR_MINIO_VOLUME if the pod must not start.
 */
export async function prepareTakeover(plan: ServerPlan, settings: NodeSettings, log: Log): Promise<PreparedSettings> {
  if (settings.kubernetesSecret === null) return { serving: settings, converting: settings };
  if (isAttached(plan) && settings.minioFiles !== 'keep')
    rejectSetting("remove DHT_MINIO_FILES: deleting MinIO's files frees no space on the pod's own volume");
  const scope = new TaskScope(new NodeClock(), log);
  try {
    const deps = { scope, log, random: new NodeRandom(), meter: new PromMeter(getBuildInfo()) };
    const installation = assertDefined(await loadInstallation(settings, deps), 'the installation');
    const secret = await waitForInstallationSecret(settings, installation, { clock: scope.clock, log });
    if (plan.options.peerPort === 'unrecorded') await checkEmptyPod(plan, settings, installation);
    const rootKey = isAttached(plan) ? plan.rootKey : null;
    const serving = { ...settings, ...(rootKey && (await adoptRootKey(rootKey, installation))) };
    return { serving, converting: isolate(serving, secret) };
  } finally {
    scope.stop();
  }
}

/** The chart mounts MinIO's Secret together with its claim. A root key in plain variables is the user's own. */
function isAttached({ environment }: ServerPlan): boolean {
  return 'MINIO_ROOT_USER_FILE' in environment;
}

async function checkEmptyPod(plan: ServerPlan, settings: NodeSettings, installation: Installation): Promise<void> {
  const refusal = findTakeoverRefusal({
    ordinal: parseOrdinal(settings.host, settings.kubernetesStatefulSet ?? ''),
    isAttached: isAttached(plan),
    isFromMinio: plan.isFromMinio,
    clusterId: await installation.readClusterId(),
  });
  if (refusal !== null) throw new DhtError('DHT_ERR_MINIO_VOLUME', `${refusal}. See docs/guides/minio-helm.md`);
}

/** Precedes the conversion, because MinIO's Secret is deleted with its release. */
async function adoptRootKey(
  { id, secret }: Credential,
  installation: Installation,
): Promise<Pick<NodeSettings, 'rootAccessKey' | 'rootSecretKey'>> {
  if (id.includes(':')) rejectSetting('the chart cannot store a root user with a colon; rename it in MinIO first');
  return parseRootKey(await installation.adoptRootKey(`${id}:${secret}`));
}

/**
 * The conversion's cluster shares only the secret with the installation. It may yet be discarded, so no other pod may
 * join it, and the Secret must not record it.
 */
function isolate(settings: NodeSettings, clusterSecret: string | null): NodeSettings {
  return {
    ...settings,
    ...{ clusterSecret, listen: LOOPBACK, join: [], bootstrapExpect: 1 },
    ...{ kubernetesNamespace: null, kubernetesStatefulSet: null, kubernetesSecret: null, kubernetesZone: false },
    explicitKeys: (settings.explicitKeys ?? []).filter((key) => key !== 'join'),
  };
}
