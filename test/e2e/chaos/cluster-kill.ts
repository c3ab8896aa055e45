/**
 * Kills the dht process in a pod, using the first available method:
 *
 * 1. `hook`: runs the program in DHT_TEST_CONTAINER_KILL with the Kubernetes node name and the container ID.
 * 2. `exec`: sends SIGKILL from inside the container. The kernel ignores such a signal to PID 1, but the chart sets
 *    `shareProcessNamespace`, so dht is not PID 1.
 * 3. `delete`: deletes the pod with a one-second grace period (SIGTERM, then SIGKILL). A grace period of zero would
 *    remove the pod from the API before its process exits, so the kill could not be confirmed.
 */
import { PassThrough } from 'node:stream';
import { Exec, type V1ContainerStatus, type V1Pod } from '@kubernetes/client-node';
import { runCommand, toNodeArgument, pollUntil, type KubeClient } from '../../deploy/kube/kube-client.ts';

export type KillMethod = 'hook' | 'exec' | 'delete';

export const KILL_METHOD_TEXT: Readonly<Record<KillMethod, string>> = {
  hook: 'SIGKILL through DHT_TEST_CONTAINER_KILL',
  exec: 'SIGKILL through pods/exec',
  delete: 'pod deletion with a 1 s grace period (SIGTERM, then SIGKILL)',
};

export interface Kill {
  readonly method: KillMethod;
  /** Resolves once Kubernetes reports the process dead. Rejects if it survived or exited in another way. */
  confirm(): Promise<void>;
}

const CONTAINER = 'dht';
const SIGKILL_EXIT_CODE = 137;
const EXEC_TIMEOUT_MS = 30_000;
const CONFIRM_TIMEOUT_MS = 60_000;

/** Runs in the container. Written for Node.js, because the image may not have a shell. */
const KILL_SCRIPT = `
const fs = require('node:fs');
const isNode = (pid) => {
  try {
    return /dht\\.js[\\0 ]node([\\0 ]|$)/.test(fs.readFileSync('/proc/' + pid + '/cmdline', 'utf8'));
  } catch {
    return false;
  }
};
const pid = fs.readdirSync('/proc').map(Number).find((pid) => pid > 1 && pid !== process.pid && isNode(pid));
if (pid === undefined) process.exit(3);
process.kill(pid, 'SIGKILL');
`;

/** Resolves as soon as the kill has been sent. Rejects if the pod has no running container or the hook fails. */
export async function killPod(client: KubeClient, name: string): Promise<Kill> {
  const pod = await client.core.readNamespacedPod({ namespace: client.namespace, name });
  const status = findContainer(pod);
  const containerId = status?.containerID;
  if (containerId === undefined || status?.state?.running === undefined) throw new Error(`${name} is not running`);
  const hook = process.env['DHT_TEST_CONTAINER_KILL'] ?? '';
  const method = hook !== '' ? 'hook' : (await execKill(client, name)) ? 'exec' : 'delete';
  if (method === 'hook')
    await runCommand(hook, [toNodeArgument(pod.spec?.nodeName ?? ''), containerId.replace(/^.*:\/\//, '')]);
  if (method === 'delete') await client.deletePod(name, 1);
  return { method, confirm: () => confirmExit(client, pod, containerId, method) };
}

/** Returns false if exec is forbidden or the script found no process to kill. */
async function execKill(client: KubeClient, name: string): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const timer = setTimeout(resolve, EXEC_TIMEOUT_MS, false);
  const [output, script] = [new PassThrough().resume(), ['node', '-e', KILL_SCRIPT]];
  new Exec(client.config)
    .exec(client.namespace, name, CONTAINER, script, output, null, null, false, ({ status, details }) => {
      // The script may itself be killed when the container is torn down.
      const exitCode = details?.causes?.find(({ reason }) => reason === 'ExitCode')?.message;
      resolve(status === 'Success' || Number(exitCode) === SIGKILL_EXIT_CODE);
    })
    .catch(() => {
      resolve(false);
    });
  return await promise.finally(() => {
    clearTimeout(timer);
  });
}

async function confirmExit(client: KubeClient, pod: V1Pod, containerId: string, method: KillMethod): Promise<void> {
  const { name = '', uid } = pod.metadata ?? {};
  let exitCode: number | undefined;
  await pollUntil(
    async () => {
      const { items } = await client.core.listNamespacedPod({
        namespace: client.namespace,
        fieldSelector: `metadata.name=${name}`,
      });
      const current = items.find(({ metadata }) => metadata?.uid === uid);
      if (current === undefined) return true;
      const { state, lastState } = findContainer(current) ?? {};
      exitCode = [state?.terminated, lastState?.terminated].find(
        (termination) => termination?.containerID === containerId,
      )?.exitCode;
      return exitCode !== undefined;
    },
    CONFIRM_TIMEOUT_MS,
    `${name} is dead after ${KILL_METHOD_TEXT[method]}`,
  );
  if (method !== 'delete' && exitCode !== undefined && exitCode !== SIGKILL_EXIT_CODE)
    throw new Error(`${name} exited with code ${exitCode}, so it did not receive SIGKILL`);
}

function findContainer(pod: V1Pod): V1ContainerStatus | undefined {
  return pod.status?.containerStatuses?.find(({ name }) => name === CONTAINER);
}
