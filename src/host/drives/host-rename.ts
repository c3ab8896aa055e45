/**
 * Decides whether the drives of `dht server` take a new host name, as when one directory is restarted with URLs. Does
 * no I/O.
 *
 * A rename is a new manifest, in which each node has its new port and lists the directory names that it may still have.
 * The supervisor then renames each node directory when it finds one, so a crash or an absent drive only delays that.
 *
 * @see docs/internals/protocol/membership.md#renaming
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { parseAddress, type NodeAddress } from '../../common/domain/cluster/node-address.ts';
import type { HostList } from '../../compat/minio/server/server-drives.ts';
import { MAX_DRIVES_PER_HOST } from '../../compat/minio/server/server-hosts.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { RefusalError } from '../refusal.ts';
import {
  formatNodeDirectory,
  mergeManifests,
  parseManifest,
  type Inspection,
  type DriveManifest,
  type NodeRecord,
} from './drive-plan.ts';

const GUIDE = 'docs/operations/addresses.md';
/** Each interrupted rename adds one. */
const MAX_ALIASES = 8;

/** A node directory. Its host has dashes in place of colons. */
export interface StoredNode extends NodeAddress {
  /** The drive's data directory. */
  readonly directory: string;
  readonly name: string;
  readonly manifest: DriveManifest | null;
}

export interface HostRename {
  readonly manifest: DriveManifest;
  readonly previousHost: string;
  readonly previousPort: number;
  /** The ID of the rename that the drives had before, if any. */
  readonly previousId: string | undefined;
  readonly nodes: readonly StoredNode[];
}

/** The nodes that belong to one previous host, according to its manifest. */
interface Owner {
  readonly host: string;
  readonly known: DriveManifest | null;
  readonly records: readonly Required<NodeRecord>[];
  readonly nodes: readonly StoredNode[];
}

/**
 * Returns null if the drives keep their name. One that is named after another host then fails alone.
 *
 * @param id - Random. Tells the drives of this host from those of another.
 * @throws DhtError DHT_ERR_DATA_DIR_FOREIGN if as many drives belong to one other host as to another.
 */
export function planRename(
  settings: NodeSettings,
  drives: readonly Inspection[],
  { hasUrls, id }: { readonly hasUrls: boolean; readonly id: string },
): HostRename | null {
  const stored = drives.flatMap(findStoredNode);
  const host = toLabel(settings.host);
  const owner = chooseOwner(host, stored);
  if (owner === undefined || (owner.host === host && !(hasUrls && hasOtherPorts(settings.port, owner)))) return null;
  const { known, records, nodes } = owner;
  const previousPort = known?.basePort ?? Math.min(...nodes.map(({ port }) => port));
  const ports = assignPorts(records, previousPort, settings.port);
  // A copy on a misplaced drive must not override the new manifest either.
  const generation = Math.max(0, ...listManifests(drives).map((copy) => copy.generation)) + 1;
  const renamed = records.map(({ port: previous, directory, aliases = [] }) => {
    const port = ports.get(previous) ?? previous;
    const names = new Set([...aliases, formatNodeDirectory({ host, port })]);
    return { port, directory, aliases: [...names].slice(-MAX_ALIASES) };
  });
  const manifest = {
    generation,
    basePort: settings.port,
    initialPorts: (known?.initialPorts ?? []).flatMap((port) => ports.get(port) ?? []),
    nodes: renamed,
    rename: { id, generation },
  };
  return { manifest, previousHost: owner.host, previousPort, previousId: known?.rename?.id, nodes };
}

/** Returns the ID of the latest rename of these drives, if any. */
export function findRenameId(drives: readonly Inspection[]): string | undefined {
  return mergeManifests(listManifests(drives))?.rename?.id;
}

function listManifests(drives: readonly Inspection[]): readonly DriveManifest[] {
  return drives.flatMap((drive) => (drive.kind === 'readable' ? (parseManifest(drive.manifestText) ?? []) : []));
}

function findStoredNode(drive: Inspection): readonly StoredNode[] {
  if (drive.kind !== 'readable' || drive.nodeDirectories.length !== 1) return [];
  // An upload that was in flight during an unmount recreates a node directory on the mount point.
  if (!drive.hasNodeData && drive.manifestText === null) return [];
  const [name = ''] = drive.nodeDirectories;
  const separator = name.lastIndexOf('_');
  const address = { host: name.slice(0, separator), port: Number(name.slice(separator + 1)) };
  return [{ ...address, name, directory: drive.directory, manifest: parseManifest(drive.manifestText) }];
}

/** Returns the host that accounts for the most drives, among them all that already have this host's name. */
function chooseOwner(host: string, stored: readonly StoredNode[]): Owner | undefined {
  const [best, second] = [...new Set(stored.map((node) => node.host))]
    .map((each) => describeOwner(each, stored))
    .filter(({ nodes }) => stored.every((node) => node.host !== host || nodes.includes(node)))
    .sort((a, b) => b.nodes.length - a.nodes.length || Number(b.host === host) - Number(a.host === host));
  if (best === undefined || best.host === host || second?.nodes.length !== best.nodes.length) return best;
  const misplaced = second.nodes.find((node) => !best.nodes.includes(node));
  if (misplaced === undefined) return best;
  throw new DhtError(
    'DHT_ERR_DATA_DIR_FOREIGN',
    `${best.nodes[0]?.directory ?? ''} belongs to the host ${best.host}, and ${misplaced.directory} to ` +
      `${second.host}. Mount only the drives of one host. Nothing was changed`,
  );
}

function describeOwner(host: string, stored: readonly StoredNode[]): Owner {
  const named = stored.filter((node) => node.host === host);
  const known = mergeManifests(named.map(({ manifest }) => manifest));
  const toRecord = ({ port, directory, aliases }: NodeRecord): Required<NodeRecord> => ({
    port,
    directory,
    aliases: aliases ?? [formatNodeDirectory({ host, port })],
  });
  const records = (known?.nodes ?? []).map(toRecord);
  const isRecorded = ({ name }: StoredNode): boolean => records.some(({ aliases }) => aliases?.includes(name));
  // The drive plan records the directory, unless several drives hold the same node.
  for (const node of named) if (!isRecorded(node)) records.push(toRecord({ port: node.port, directory: null }));
  return { host, known, records, nodes: stored.filter(isRecorded) };
}

/** Whether the nodes are outside the ports that the other hosts derive from the URLs, as after a new S3 port. */
function hasOtherPorts(basePort: number, { nodes }: Owner): boolean {
  return (
    nodes.every(({ manifest }) => manifest?.basePort !== basePort) &&
    nodes.some(({ port }) => port < basePort || port >= basePort + MAX_DRIVES_PER_HOST)
  );
}

/** Maps the previous ports to consecutive ones. Nodes keep their offsets, and so their order, if they can. */
function assignPorts(records: readonly NodeRecord[], from: number, to: number): ReadonlyMap<number, number> {
  const ports = new Map<number, number>();
  for (const { port } of records) if (port >= from && port - from < records.length) ports.set(port, port - from + to);
  const free = records.map((_, i) => to + i).filter((port) => ![...ports.values()].includes(port));
  for (const { port } of records) if (!ports.has(port)) ports.set(port, free.shift() ?? port);
  return ports;
}

/**
 * Returns the listed host that has the drives' previous name. It must confirm that it has been renamed too, because the
 * drives may otherwise be its own, mounted here by mistake. Returns null if no confirmation is needed.
 *
 * @param memberLists - For each node of the rename, the addresses of the members that it last knew.
 * @param hostList - Null if the arguments are directories.
 * @param canAsk - Whether the hosts serve enrollment.
 * @throws RefusalError if the cluster's other hosts could not reach this one, or if the host cannot be asked.
 */
export function findNamesake(
  { previousHost, previousPort }: HostRename,
  memberLists: readonly (readonly string[])[],
  hostList: HostList | null,
  canAsk: boolean,
): string | null {
  const members = memberLists.toSorted((a, b) => b.length - a.length)[0] ?? [];
  const joinedCount = memberLists.filter(({ length }) => length > 0).length;
  // No other host can own the drives of an entire cluster.
  if (members.length <= joinedCount) return null;
  if (hostList === null) throw refuseDirectories(previousHost, members);
  const named = hostList.hosts.filter(({ enrollment }) => toLabel(enrollment.host) === previousHost);
  const namesake = named.length === 1 ? named[0] : named.find(({ enrollment }) => enrollment.port + 1 === previousPort);
  if (namesake === undefined || namesake.name === hostList.self.name) return null;
  if (!canAsk) throw new RefusalError(describeMisplacedDrives(namesake.name, 'which is still in the URLs'));
  return namesake.name;
}

export function describeMisplacedDrives(namesake: string, finding: string): string {
  return (
    `the drives belong to the host ${namesake}, ${finding}. Nothing was changed. Mount this host's own drives, or ` +
    `empty ones. To give these drives this host's name anyway, start it once without ${namesake} in its URLs. ` +
    `See ${GUIDE}`
  );
}

/** @throws RefusalError if a drive that was listed in URLs is started alone, although other hosts are members. */
export function rejectLoneDrive(host: string, members: readonly string[]): void {
  if (members.some((address) => parseAddress(address)?.host !== host) && members.length > 1)
    throw refuseDirectories(toLabel(host), members);
}

function refuseDirectories(host: string, members: readonly string[]): RefusalError {
  const hosts = new Set(members.flatMap((address) => parseAddress(address)?.host ?? []));
  return new RefusalError(
    `these drives of the host ${host} hold only a part of a cluster of ${members.length} drives on ` +
      `${[...hosts].sort().join(', ')}. Nothing was changed. Start it with the cluster's URLs. To return to one ` +
      `host, then remove the other drives with "dht leave", or with "dht recover" if they are lost. See ${GUIDE}`,
  );
}

function toLabel(host: string): string {
  return host.replaceAll(':', '-');
}
