/**
 * The commands that the health causes recommend. A host that is down cannot say how it is run, so all hosts are assumed
 * to be run like the responding one.
 */
import type { DeploymentStyle } from '../../../common/domain/status/deployment-style.ts';
import { KEEP_DRIVE_ADVICE } from '../../../common/domain/drives/drive-confirmation.ts';
import { toVariableName } from '../../../common/domain/settings/setting-names.ts';
import { quoteArgument } from '../../../common/domain/formatting/shell-command.ts';
import { formatNames, getHostName, type DriveNames } from '../drive-names.ts';

export interface AdviceContext {
  readonly names: DriveNames;
  /** If absent, the advice names no command that depends on it. */
  readonly deployment?: DeploymentStyle | undefined;
}

const MAX_LISTED_FAULTS = 3;
const QUOTED_COMMAND = /("(?:dht|kubectl|helm) [^"]*")/;
/** The value of a flag, as in "--join a:7400", must stay an address. */
const MEMBER_NAME = /(?<!--[a-z-]+ \S*)(?:\[[\da-f:.]+\]|[\w.-]+):\d+\b/gi;

/** @param stopped - The names of the members that do not run. */
export function adviseOnStoppedDrives(context: AdviceContext, stopped: readonly string[]): string {
  const { names } = context;
  const supervised = listSupervised(context, stopped);
  const others = stopped.filter((member) => !supervised.includes(member));
  const byFault = [...Map.groupBy(supervised, (member) => names.locate(member).fault?.reason ?? null)];
  const findings = byFault
    .slice(0, MAX_LISTED_FAULTS)
    .map(([fault, members]) =>
      fault === null
        ? `Check that its host still lists ${names.format(members)}, and that ${formatNames(members)} is reachable.`
        : `${names.format(members)}: ${fault.replace(/\.$/, '')}.`,
    );
  const restart = others.length === 0 ? [] : [adviseOnRestart(context, others)];
  return [...restart, ...findings].join(' ');
}

/** Gives up the members' data, so it is safe only while the other members have all of it. */
export function adviseOnReplacement(context: AdviceContext, stopped: readonly string[], canLeave: boolean): string {
  const { names, deployment } = context;
  // The advice for several drives names none, so it would also seem to cover the one to keep.
  if (stopped.some((member) => names.locate(member).fault?.reason.includes(KEEP_DRIVE_ADVICE))) return '';
  // The supervisor's reason already names the next command for an offline drive, and a starting one may be new.
  const failed = stopped.filter((member) => (names.locate(member).fault?.state ?? 'down') === 'down');
  if (failed.length === 0) return '';
  const supervised = listSupervised(context, stopped).filter((member) => failed.includes(member));
  const [member = ''] = supervised;
  if (supervised.length > 0) {
    const drive = supervised.length === 1 ? quoteArgument(names.locate(member).name) : 'HOST:/path';
    return (
      `To replace a failed drive, run "dht drive offline ${drive}", ${adviseOnSwap(deployment)}, and run ` +
      `"dht drive replace ${drive}".`
    );
  }
  // Kubernetes would recreate the pod of a member that has left.
  if (deployment?.manager?.kind === 'kubernetes')
    return 'To replace a lost volume, see docs/operations/kubernetes-maintenance.md#volume-loss.';
  if (deployment?.command === 'server')
    return 'To replace a permanently lost host, start "dht server" under its name with empty drives.';
  const target = deployment !== undefined && failed.length === 1 ? failed.join() : 'HOST:PORT';
  return `Replace a permanently lost node${canLeave ? `, or run "dht leave ${quoteArgument(target)}"` : ''}.`;
}

/** The chart takes variables only. */
export function formatSetting({ deployment }: Pick<AdviceContext, 'deployment'>, flag: string): string {
  return deployment?.manager?.kind === 'kubernetes' ? toVariableName(flag) : flag;
}

/**
 * Rewords a message from a member or a layer that knows neither the drives nor the deployment. Under a supervisor or
 * `dht server`, it then names drives instead of members. Quoted commands stay as they are, so that they can be run.
 */
export function adaptMessage({ names, deployment }: AdviceContext, message: string): string {
  if (deployment?.command !== 'server' && deployment?.isSupervised !== true) return message;
  return message
    .split(QUOTED_COMMAND)
    .map((part, index) => (index % 2 === 0 ? part.replace(MEMBER_NAME, (member) => names.locate(member).name) : part))
    .join('');
}

export function adviseOnJoin({ deployment }: Pick<AdviceContext, 'deployment'>): string {
  if (deployment?.manager?.kind === 'kubernetes') return 'Run "kubectl get pods", and check that the others start.';
  if (deployment?.command === 'server') return 'Start "dht server" with the same drives on the other hosts.';
  const manual = deployment?.isSupervised === true ? '' : ' A node started with --no-join needs "dht join HOST:PORT".';
  return `Start the other initial nodes, or correct --join.${manual}`;
}

/** Returns the members that a running supervisor restarts by itself. */
function listSupervised({ names, deployment }: AdviceContext, stopped: readonly string[]): readonly string[] {
  return stopped.filter((member) => {
    const { fault, host } = names.locate(member);
    return fault !== null || (deployment?.isSupervised === true && !names.coversHost(stopped, host));
  });
}

function adviseOnRestart({ names, deployment }: AdviceContext, members: readonly string[]): string {
  if (deployment === undefined) return `Restart or reconnect ${names.format(members)}.`;
  const { command, manager } = deployment;
  const hosts = [...new Set(members.map((member) => names.locate(member).host))];
  const target = deployment.isSupervised ? formatNames(hosts) : names.format(members);
  switch (manager?.kind) {
    case 'kubernetes': {
      const pod = getHostName({ name: members[0] ?? '' }).split('.', 1)[0] ?? '';
      const namespace = manager.namespace === null ? '' : ` --namespace ${manager.namespace}`;
      return (
        `Kubernetes restarts ${target}, unless a scale-down removed the pod; in that case, scale up again. ` +
        `If the restart fails, run "kubectl describe pod ${pod}${namespace}".`
      );
    }
    case 'systemd':
      return (
        `Restart or reconnect ${target}: there, run "journalctl -u ${quoteArgument(manager.unit)}" and ` +
        `"systemctl restart ${quoteArgument(manager.unit)}".`
      );
    case 'container':
      return `Restart or reconnect ${target}: run "docker logs" and "docker restart" for its container.`;
    case undefined:
      return `Restart or reconnect ${target}: there, run "dht ${command}" with the same arguments as before.`;
  }
}

/** A running container does not see what its host mounts later. */
function adviseOnSwap(deployment: DeploymentStyle | undefined): string {
  const kind = deployment?.manager?.kind;
  if (kind === 'kubernetes') return 'delete its PersistentVolumeClaim and its pod';
  const mount = 'mount the new one at the same path';
  return kind === 'container' ? `${mount}, run "docker restart" for its container` : mount;
}
