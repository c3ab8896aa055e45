/** Translates several drives or hosts into the settings of this host's drive supervisor. */
import { formatCode, getCodeWidth, type ErasureCode } from '../../../common/domain/bodies/erasure-code.ts';
import { formatAddress, type NodeAddress } from '../../../common/domain/cluster/node-address.ts';
import type { Environment } from '../../../config/parse-settings.ts';
import { identifyKey, type ExternalKeySetting } from '../../../model/encryption/external-key.ts';
import type { ListenAddress } from './server-arguments.ts';
import type { ServerEnvironment } from './server-environment.ts';
import { rejectSetting } from './server-error.ts';
import { getMachine, type Deployment, type ServerHost } from './server-hosts.ts';
import type { Redundancy } from './storage-class.ts';

/** Every host must derive the same names and ports for all nodes, and authenticate its peers. */
const DERIVED_VARIABLES = [
  ...['DHT_HOST', 'DHT_PORT', 'DHT_ADVERTISE', 'DHT_JOIN', 'DHT_BOOTSTRAP_EXPECT'],
  'DHT_INSECURE_TRANSPORT',
];

/** Waits until it knows which of the candidates this process is. */
export type LocateHost = (candidates: readonly ServerHost[], gateway: ListenAddress) => Promise<ServerHost>;

/** A host's name is its S3 address. */
export interface ListedHost {
  readonly name: string;
  readonly enrollment: NodeAddress;
}

export interface HostList {
  /** The same on every host, in the same order. */
  readonly hosts: readonly ListedHost[];
  readonly self: ListedHost;
  /** Describes the drives, the code and the KMS key. Hosts form a cluster only if theirs are equal. */
  readonly configuration: string;
}

export interface DrivesPlan {
  /** Node settings that the operator has not chosen, so a cluster that differs from them causes no warning. */
  readonly defaults: {
    readonly code?: ErasureCode;
    readonly replicas?: number;
    readonly join?: readonly NodeAddress[];
    readonly bootstrapExpect?: number;
  };
  /** Null if the arguments are local directories. */
  readonly hostList: HostList | null;
}

/** @throws DhtError DHT_ERR_SETTING_INVALID if this process cannot be any of the hosts. */
export async function selectHost(
  { scheme, hosts }: Deployment,
  gateway: ListenAddress,
  locate: LocateHost,
): Promise<ServerHost> {
  const candidates = hosts.filter(({ port }) => port === gateway.port);
  const [first] = candidates;
  if (first === undefined)
    rejectSetting(`no URL has the port of this server, ${gateway.port}; set --address to the port in its own URLs`);
  return scheme === null ? first : await locate(candidates, gateway);
}

/** @throws DhtError DHT_ERR_SETTING_INVALID if a setting conflicts. */
export function translateHost(
  { scheme, hosts }: Deployment,
  self: ServerHost,
  environment: ServerEnvironment,
): Environment {
  const { variables } = environment;
  if (scheme === null)
    return {
      DHT_HOST: variables['DHT_HOST'] ?? self.host,
      DHT_PORT: variables['DHT_PORT'] ?? String(self.peerPort),
    };
  const conflict = environment.findSetting(...DERIVED_VARIABLES);
  if (conflict !== undefined)
    rejectSetting(`${conflict} cannot be combined with drive URLs, which determine how the hosts connect`);
  return {
    DHT_HOST: self.host,
    DHT_PORT: String(self.peerPort),
    DHT_MACHINE: variables['DHT_MACHINE'] ?? getMachine(hosts, self),
  };
}

export function planHosts(
  { scheme, hosts }: Deployment,
  self: ServerHost,
  { code }: Redundancy,
  kmsKey: ExternalKeySetting | null,
): DrivesPlan {
  const redundancy = code === null ? {} : code.dataShards === 1 ? { replicas: getCodeWidth(code) } : { code };
  if (scheme === null) return { defaults: redundancy, hostList: null };
  const join = hosts.flatMap(({ host, peerPort, directories }) =>
    directories.map((_, i) => ({ host, port: peerPort + i })),
  );
  const toListed = (host: ServerHost): ListedHost => ({
    name: formatAddress(host),
    enrollment: { host: host.host, port: host.peerPort - 1 },
  });
  const fingerprint = kmsKey === null ? '' : identifyKey(kmsKey).fingerprint;
  const configuration = [...join.map(formatAddress), code === null ? '' : formatCode(code), fingerprint].join();
  return {
    defaults: { ...redundancy, join, bootstrapExpect: join.length },
    hostList: { hosts: hosts.map(toListed), self: toListed(self), configuration },
  };
}
