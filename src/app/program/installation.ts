/** What a node has to do with its installation on Kubernetes. */
import { EXIT } from '../../cli/commands/exit-code.ts';
import type { NodeSettings } from '../config/node-settings.ts';
import { Installation } from '../../platform/kubernetes/installation.ts';
import { KubernetesClusterInfo } from '../../platform/kubernetes/kubernetes-cluster-info.ts';
import { PromMeter } from '../../platform/metrics/prom-meter.ts';
import { DhtNode } from '../../node/lifecycle/dht-node.ts';
import type { Log } from '../../common/ports/log.ts';
import { endProcess } from '../../platform/runtime/end-process.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { NodeRandom } from '../../platform/runtime/node-random.ts';

/** Milliseconds that a call to the Kubernetes API may take; three of them fit into the drain delay. */
const KUBERNETES_CALL_TIMEOUT_MS = 3_000;

/** Milliseconds between two looks at which ring this node is in, until it is in one. */
const RING_POLL_MS = 1_000;

/** Null: this process is no pod of a StatefulSet. */
export async function installationOf(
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
      reapAfterMs: settings.reapAfter * 1000,
    },
  );
}

/** Ends the process when its ring is not the installation's; tells the ring of members that nobody wants any more. */
export function keepToInstallation(installation: Installation, node: DhtNode, clock: NodeClock, log: Log): void {
  const check = (): void => {
    const { clusterId } = node.view();
    if (clusterId === null) {
      clock.after(RING_POLL_MS, check);
      return;
    }
    void installation.foreignRing(clusterId).then((wrong) => {
      if (wrong === null) return;
      log.error('This node is in another ring than its installation', { detail: wrong });
      endProcess(EXIT.ERROR);
    });
  };
  check();
  node.expectMembers(() => installation.wantedMembers);
  installation.watchOrphans(
    () => node.membersDown(),
    (names) => {
      node.orphaned(names);
    },
  );
}
