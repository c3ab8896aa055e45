/**
 * How nodes are started and ended where this one runs: as processes beside it, on other machines, or as pods of a
 * StatefulSet, which Kubernetes starts again unless their number is lowered.
 */
import { resolve } from 'node:path';
import { shellText } from '../../cli/commands/dev-processes.ts';
import type { NodeSettings } from '../config/node-settings.ts';
import { isLoopback } from '../config/parse-settings.ts';
import { SETTINGS } from '../config/settings-catalogue.ts';
import { addressText, parseAddress } from '../../common/domain/node-address.ts';
import type { Hosting, NextNode } from '../../api/admin/ring-changes.ts';
import { ordinalOf } from '../../platform/kubernetes/ordinal.ts';

/** Stands in the command where nobody has said one yet. */
const NEW_HOST = 'new-node';

/** `program`: how this program is called. `port`: by which this node is in the ring. */
export function hostingOf(settings: NodeSettings, program: readonly string[], port: () => number): Hosting {
  const { kubernetesStatefulSet, kubernetesNamespace } = settings;
  if (kubernetesStatefulSet !== null)
    return kubernetesHosting(kubernetesStatefulSet, kubernetesNamespace ?? 'default', settings.port);
  return {
    next: (host, members) => nextProcess(settings, { program, port: port(), host, members }),
    removal: () => null,
  };
}

function nextProcess(
  settings: NodeSettings,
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
  const { keyBits, insecureTransport, clusterSecretFile } = settings;
  const isElsewhere = !isLoopback(settings.host);
  const newHost = isElsewhere ? host || NEW_HOST : settings.host;
  const taken = members.flatMap((name) => {
    const address = parseAddress(name);
    return address?.host === newHost ? [address.port] : [];
  });
  const address = { host: newHost, port: taken.length === 0 ? SETTINGS.port.default : Math.max(...taken) + 1 };
  const secret = isElsewhere ? 'secret' : clusterSecretFile === null ? null : resolve(clusterSecretFile);
  const flags = [
    ['--host', newHost],
    ...(address.port === SETTINGS.port.default ? [] : [['--port', String(address.port)]]),
    // Others on this machine have the usual ones.
    ...(isElsewhere
      ? []
      : [
          ['--http-port', '0'],
          ['--admin-port', '0'],
          ['--data-dir', resolve(settings.dataDir)],
        ]),
    ...(insecureTransport ? [['--insecure-transport']] : secret === null ? [] : [['--cluster-secret-file', secret]]),
    ...(keyBits === SETTINGS.keyBits.default ? [] : [['--key-bits', String(keyBits)]]),
    ['--join', addressText({ host: settings.host, port })],
  ];
  return {
    name: addressText(address),
    command: shellText([...(isElsewhere ? ['npx', 'dht'] : program), 'node', ...flags.flat()]),
    isElsewhere,
  };
}

function kubernetesHosting(statefulSet: string, namespace: string, port: number): Hosting {
  const lastOf = (members: readonly string[]): number =>
    Math.max(-1, ...members.map((name) => ordinalOf(parseAddress(name)?.host ?? '', statefulSet) ?? -1));
  const scaled = (count: number): string =>
    `helm upgrade ${statefulSet} ./charts/dht --namespace ${namespace} --reset-then-reuse-values ` +
    `--set replicaCount=${count}`;
  return {
    next: (_, members) => {
      const ordinal = lastOf(members) + 1;
      return { name: `${statefulSet}-${ordinal}:${port}`, command: scaled(ordinal + 1), isElsewhere: false };
    },
    removal: (member, members) => {
      const last = lastOf(members);
      if (ordinalOf(parseAddress(member)?.host ?? '', statefulSet) === last) return { command: scaled(last) };
      return {
        refusal:
          'Kubernetes starts this pod again. Only the last one can be taken away, which is ' +
          `${statefulSet}-${last}.`,
      };
    },
  };
}
