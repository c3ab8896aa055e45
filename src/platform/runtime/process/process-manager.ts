/** Detects what runs this host's main process. */
import { readFileSync } from 'node:fs';
import type { ProcessManager } from '../../../common/domain/status/deployment-style.ts';

const NAMESPACE_FILE = '/var/run/secrets/kubernetes.io/serviceaccount/namespace';
const CONTAINER_FILES = ['/.dockerenv', '/run/.containerenv'];
/** The arguments of a process, which may be a shell with a script such as "mkdir /data/a && minio server /data". */
const SERVER_COMMAND = /(?:^|[\0\s/])(?:dht(?:\.js)?|minio|docker-entrypoint\.sh)(?:\0|$| +(?:server|node)\b)/;

export interface ProcessEnvironment {
  readonly variables: Readonly<Record<string, string | undefined>>;
  /** This process and its parent, which may be the drive supervisor. */
  readonly pids: readonly number[];
  /** Returns null if the file is unreadable. */
  readonly read: (path: string) => string | null;
}

export function detectProcessManager(
  { variables, pids, read }: ProcessEnvironment = {
    variables: process.env,
    pids: [process.pid, process.ppid],
    read: readOptional,
  },
): ProcessManager | null {
  const { NOTIFY_SOCKET, INVOCATION_ID, SYSTEMD_EXEC_PID = pids[0], KUBERNETES_SERVICE_HOST, container } = variables;
  // A shell inherits INVOCATION_ID from the service that started its terminal.
  if (NOTIFY_SOCKET || (INVOCATION_ID && pids.includes(Number(SYSTEMD_EXEC_PID)))) {
    const [, unit = 'dht'] = /\/([\w@.-]+)\.service$/m.exec(read('/proc/self/cgroup') ?? '') ?? [];
    return { kind: 'systemd', unit };
  }
  // In the chart's pods, PID 1 is the pause container.
  const isInChart = isChartPod(Boolean(variables['DHT_PROBE_PORT']), variables);
  // A development container does not exist for the servers that its shell starts.
  if (!isInChart && !SERVER_COMMAND.test(read('/proc/1/cmdline') ?? '')) return null;
  if (KUBERNETES_SERVICE_HOST)
    return { kind: 'kubernetes', namespace: variables['POD_NAMESPACE'] ?? read(NAMESPACE_FILE)?.trim() ?? null };
  return container || CONTAINER_FILES.some((path) => read(path) !== null) ? { kind: 'container' } : null;
}

/** Recognizes a pod of the chart by its probe port, which the chart sets even without API access. */
export function isChartPod(hasProbePort: boolean, variables: ProcessEnvironment['variables'] = process.env): boolean {
  return hasProbePort && Boolean(variables['KUBERNETES_SERVICE_HOST']);
}

/** Returns the name of the Helm release in a pod of the chart, and otherwise null. */
export function getHelmRelease(): string | null {
  return process.env['HELM_RELEASE'] ?? null;
}

function readOptional(path: string): string | null {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return null;
  }
}
