/** Detects what runs this host's main process, and lets the commands in its container find its ports. */
import { existsSync, lstatSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import type { ProcessManager } from '../../common/domain/deployment-style.ts';

/** Private to a container, emptied by its restart, and writable even on a read-only root file system. */
const ENDPOINTS_FILE = '/dev/shm/dht-endpoints';
const NAMESPACE_FILE = '/var/run/secrets/kubernetes.io/serviceaccount/namespace';
const CONTAINER_FILES = ['/.dockerenv', '/run/.containerenv'];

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
  // A development container does not exist for the servers that its shell starts.
  if (!/(?:^|[\0/])(?:dht(?:\.js)?|minio|docker-entrypoint\.sh)(?:\0|$)/.test(read('/proc/1/cmdline') ?? ''))
    return null;
  if (KUBERNETES_SERVICE_HOST)
    return { kind: 'kubernetes', namespace: variables['POD_NAMESPACE'] ?? read(NAMESPACE_FILE)?.trim() ?? null };
  return container || CONTAINER_FILES.some((path) => read(path) !== null) ? { kind: 'container' } : null;
}

export interface LocalEndpoints {
  readonly gatewayUrl: string;
  readonly adminUrl: string;
}

/** Does nothing outside a container, or if the file cannot be written. */
export function publishEndpoints({ gatewayUrl, adminUrl }: LocalEndpoints): void {
  const { kind } = detectProcessManager() ?? {};
  if (kind !== 'container' && kind !== 'kubernetes') return;
  try {
    rmSync(ENDPOINTS_FILE, { force: true });
    writeFileSync(ENDPOINTS_FILE, `${gatewayUrl} ${adminUrl}`, { flag: 'wx', mode: 0o644 });
  } catch {
    // The commands then need --url and --admin-url.
  }
}

/** Ignores a file that the owner of the main process did not write, because credentials follow these URLs. */
export function readEndpoints(path = ENDPOINTS_FILE, mainProcess = '/proc/1'): LocalEndpoints | null {
  if (!existsSync(mainProcess) || lstatSync(path, { throwIfNoEntry: false })?.uid !== statSync(mainProcess).uid)
    return null;
  const [gatewayUrl, adminUrl] = readOptional(path)?.split(' ') ?? [];
  return gatewayUrl && adminUrl ? { gatewayUrl, adminUrl } : null;
}

function readOptional(path: string): string | null {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return null;
  }
}
