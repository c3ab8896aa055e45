/** Connects a node to its Kubernetes installation (its StatefulSet and shared Secret). */
import { EXIT } from '../../cli/commands/exit-code.ts';
import type { NodeSettings } from '../config/settings.ts';
import { Installation } from '../../platform/kubernetes/installation.ts';
import { KubernetesClusterInfo } from '../../platform/kubernetes/kubernetes-cluster-info.ts';
import { PromMeter } from '../../platform/metrics/prom-meter.ts';
import { DhtNode } from '../../node/lifecycle/dht-node.ts';
import type { Log } from '../../common/ports/log.ts';
import { exitProcess } from '../../platform/runtime/exit-process.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { NodeRandom } from '../../platform/runtime/node-random.ts';

/** Short enough for three API calls to finish during the shutdown delay (--drain-delay). */
const KUBERNETES_CALL_TIMEOUT_MS = 3_000;

/** Polling interval until the node has joined a cluster. */
const CLUSTER_ID_POLL_MS = 1_000;

/** Returns null unless the Kubernetes settings are set. */
export async function loadInstallation(
  settings: NodeSettings,
  deps: { readonly clock: NodeClock; readonly random: NodeRandom; readonly log: Log; readonly meter: PromMeter },
): Promise<Installation | null> {
  const { kubernetesNamespace, kubernetesStatefulSet, kubernetesSecret } = settings;
  if (kubernetesNamespace === null || kubernetesStatefulSet === null || kubernetesSecret === null) return null;
  const info = await KubernetesClusterInfo.load(deps, {
    namespace: kubernetesNamespace,
    statefulSet: kubernetesStatefulSet,
    secret: kubernetesSecret,
    callTimeoutMs: KUBERNETES_CALL_TIMEOUT_MS,
  });
  return new Installation(
    { ...deps, info, random: deps.random.fork('installation') },
    {
      podName: settings.host,
      statefulSet: kubernetesStatefulSet,
      leavePolicy: settings.leavePolicy,
      orphanRemovalDelayMs: settings.reapAfter * 1000,
    },
  );
}

/** Returns the node's zone, or null if it should come from the Kubernetes API but cannot be read. */
export async function resolveZone(
  { zone, machine, kubernetesZone }: NodeSettings,
  installation: Installation | null,
): Promise<string | null> {
  return zone === '' && kubernetesZone && installation !== null ? await installation.readZone(machine) : zone;
}

/**
 * Exits the process if the node's cluster ID differs from the ID in the Secret. Also reports orphans: members whose
 * pods were removed by a scale-down before they could leave the cluster.
 */
export function monitorInstallation(installation: Installation, node: DhtNode, clock: NodeClock, log: Log): void {
  const check = (): void => {
    const { clusterId } = node.view();
    if (clusterId === null) {
      clock.after(CLUSTER_ID_POLL_MS, check);
      return;
    }
    void installation.checkClusterId(clusterId).then((mismatch) => {
      if (mismatch === null) return;
      log.error('Cluster ID does not match the Kubernetes installation', { detail: mismatch });
      exitProcess(EXIT.ERROR);
    });
  };
  check();
  node.setExpectedMembers(() => installation.desiredMembers);
  installation.watchOrphans(
    () => node.listMemberDowntimes(),
    (names) => {
      node.reportOrphans(names);
    },
  );
}
