/**
 * Builds the commands that add or remove a node in this deployment: local processes, separate machines, or a Kubernetes
 * StatefulSet (which recreates pods unless it is scaled down).
 */
import { dirname, resolve } from 'node:path';
import { getAdvertisedAddress } from '../../config/parse-settings.ts';
import { DEFAULT_SETTINGS, type NodeSettings } from '../../config/settings.ts';
import { formatAddress, isLoopback, parseAddress } from '../../common/domain/cluster/node-address.ts';
import { formatShellCommand } from '../../common/domain/formatting/shell-command.ts';
import type { DeploymentPlatform, NextNode, Removal } from '../../api/admin/membership-changes.ts';
import { parseOrdinal } from '../../platform/kubernetes/ordinal.ts';
import { formatConsentCommand, formatScaleCommand, type Release } from '../../platform/kubernetes/scaling-rules.ts';
import { SECRET_FILE } from '../../platform/runtime/disk/drive-files.ts';
import { getHelmRelease } from '../../platform/runtime/process/process-manager.ts';

const PLACEHOLDER_HOST = 'new-node';

interface HostingSettings extends NodeSettings {
  /** Whether the node runs under the drive supervisor. */
  readonly isDrive?: boolean;
  /** Whether the command is `dht server`. */
  readonly isServer?: boolean;
}

/**
 * @param program - The command line that invokes this program.
 * @param port - Returns this node's bound peer port.
 * @param getKeyBits - Returns the cluster's key bits, which may differ from the setting.
 */
export function createDeploymentPlatform(
  settings: HostingSettings,
  program: readonly string[],
  port: () => number,
  getKeyBits = (): number => settings.keyBits,
): DeploymentPlatform {
  if (settings.kubernetesStatefulSet !== null) return createKubernetesPlatform(settings);
  return {
    describeNextNode: (host, members) =>
      settings.isServer === true && !isLoopback(getAdvertisedAddress(settings).host) && settings.isDrive === true
        ? planNextPool(settings, host || PLACEHOLDER_HOST, port())
        : planNextProcess({ ...settings, keyBits: getKeyBits() }, { program, port: port(), host, members }),
    describeRemoval: () => null,
  };
}

/** Every host of `dht server` lists all drives, so a new host is a new pool. Its drive is named like this one. */
function planNextPool({ dataDir, httpPort, tlsCertFile }: HostingSettings, host: string, port: number): NextNode {
  const scheme = tlsCertFile === null ? 'http' : 'https';
  const url = `${scheme}://${formatAddress({ host, port: httpPort })}${dirname(dataDir)}`;
  const command = formatShellCommand(['dht', 'server', 'CURRENT_ARGUMENTS', url]);
  return { name: formatAddress({ host, port }), command, isElsewhere: true };
}

function planNextProcess(
  settings: HostingSettings,
  {
    program,
    port,
    host,
    members,
  }: {
    readonly program: readonly string[];
    readonly port: number;
    readonly host: string;
    readonly members: readonly string[];
  },
): NextNode {
  const { keyBits, insecureTransport } = settings;
  const isElsewhere = !isLoopback(getAdvertisedAddress(settings).host);
  const isOpen = settings.anonymous && settings.rootAccessKey === null;
  const newHost = isElsewhere ? host || PLACEHOLDER_HOST : settings.host;
  const usedPorts = members.flatMap((name) => {
    const address = parseAddress(name);
    return address?.host === newHost ? [address.port] : [];
  });
  const address = { host: newHost, port: usedPorts.length === 0 ? DEFAULT_SETTINGS.port : Math.max(...usedPorts) + 1 };
  const secret = isElsewhere ? 'secret' : findSecretFile(settings);
  // A drive cannot be shared with another node.
  const dataDir = settings.isDrive === true ? `${DEFAULT_SETTINGS.dataDir}-${address.port}` : settings.dataDir;
  const flags = [
    ['--host', newHost],
    ...(address.port === DEFAULT_SETTINGS.port ? [] : [['--port', String(address.port)]]),
    // This node already uses the default ports on this machine, so let the OS choose free ports.
    ...(isElsewhere
      ? []
      : [
          ['--http-port', '0'],
          ['--admin-port', '0'],
          ['--data-dir', resolve(dataDir)],
        ]),
    ...(insecureTransport ? [['--insecure-transport']] : secret === null ? [] : [['--cluster-secret-file', secret]]),
    ...(keyBits === DEFAULT_SETTINGS.keyBits ? [] : [['--key-bits', String(keyBits)]]),
    ...(isOpen && !isElsewhere ? [['--anonymous', '--until-first-key']] : []),
    ['--join', formatAddress(settings.advertise ?? { host: settings.host, port })],
  ];
  return {
    name: formatAddress(address),
    command: formatShellCommand([...(isElsewhere ? ['dht'] : program), 'node', ...flags.flat()]),
    isElsewhere,
  };
}

/** Returns null if a local node inherits the secret from the environment or the shared data directory. */
function findSecretFile({ clusterSecret, clusterSecretFile, dataDir, isDrive }: HostingSettings): string | null {
  if (clusterSecretFile !== null) return resolve(clusterSecretFile);
  return isDrive === true && clusterSecret === null ? resolve(dataDir, SECRET_FILE) : null;
}

/** The names are empty outside Kubernetes. */
export function getRelease({ kubernetesStatefulSet, kubernetesNamespace }: NodeSettings): Release {
  const statefulSet = kubernetesStatefulSet ?? '';
  return { releaseName: getHelmRelease() ?? statefulSet, statefulSet, namespace: kubernetesNamespace ?? '' };
}

function createKubernetesPlatform(settings: NodeSettings): DeploymentPlatform {
  const { port, replicas, code } = settings;
  const release = getRelease(settings);
  const { statefulSet } = release;
  const findHighestOrdinal = (members: readonly string[]): number =>
    Math.max(-1, ...members.map((name) => parseOrdinal(parseAddress(name)?.host ?? '', statefulSet) ?? -1));
  const describeShrink = (count: number): Removal => {
    if (count === 0) return { refusal: 'The last node cannot be removed.' };
    if (code !== null || count >= replicas) return { command: formatScaleCommand(release, count) };
    return {
      refusal:
        `Fewer nodes than the replication factor of ${replicas} would remain. To keep fewer copies of every object, ` +
        `run "${formatConsentCommand(release, count)}".`,
    };
  };
  return {
    describeNextNode: (_, members) => {
      const ordinal = findHighestOrdinal(members) + 1;
      return {
        name: `${statefulSet}-${ordinal}:${port}`,
        command: formatScaleCommand(release, ordinal + 1),
        isElsewhere: false,
      };
    },
    describeDriveService: (drive) => {
      const ordinal = parseOrdinal(drive.split(':', 1)[0] ?? '', statefulSet);
      const pod = `${statefulSet}-${ordinal ?? 'N'}`;
      return (
        `On Kubernetes, each pod has one volume. Evict the pod ${pod} before you delete its claim; ` +
        'see docs/operations/kubernetes-maintenance.md#replace-a-volume.'
      );
    },
    describeRemoval: (member, members) => {
      const last = findHighestOrdinal(members);
      if (parseOrdinal(parseAddress(member)?.host ?? '', statefulSet) === last) return describeShrink(last);
      return {
        refusal:
          `Kubernetes would recreate this pod. Only the pod with the highest ordinal, ${statefulSet}-${last}, ` +
          'can be removed.',
      };
    },
  };
}
