/**
 * Decides which node runs on which drive, and with which settings. Does no I/O.
 *
 * A node's directory, `<host>_<port>`, ties it to its drive. Every drive also has a copy of the manifest, so that the
 * others remember a drive that is unreadable or unmounted: its port stays reserved, its empty mount point stays unused,
 * and no second cluster is bootstrapped.
 *
 * @see docs/operations/drives.md
 */
import * as z from 'zod';
import { getAdvertisedAddress, listPlannedNodes } from '../../config/parse-settings.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { formatAddress, parseAddress, type NodeAddress } from '../../common/domain/cluster/node-address.ts';
import { getNodeDirectory } from '../../node/lifecycle/node-storage.ts';
import type { StaticKey } from '../../iam/identity/secret-encryption.ts';
import { EXTERNAL_SECRET_MARKER } from '../../platform/runtime/secrets/local-secret.ts';
import { parseStoredSecret } from '../stored-secret.ts';
import {
  CONFIRMATION_FILE,
  UNMOUNTED_REASON,
  KEEP_DRIVE_ADVICE,
} from '../../common/domain/drives/drive-confirmation.ts';
import { quoteArgument } from '../../common/domain/formatting/shell-command.ts';
import { MANIFEST_FILE, type DriveContents } from '../../platform/runtime/disk/drive-files.ts';

const MAX_PORT = 65_535;
const SINGLE_SERVER_REASON =
  `the directory holds the data of a single server, which this cluster may lack. ${KEEP_DRIVE_ADVICE}. ` +
  'See docs/operations/addresses.md';

const nodeRecordSchema = z.object({
  port: z.number(),
  /** Null if another node's drive is now mounted there. */
  directory: z.string().nullable(),
  /** The names that the node's directory may have, until it has been renamed (host-rename.ts). */
  aliases: z.array(z.string()).readonly().optional(),
});
export type NodeRecord = z.infer<typeof nodeRecordSchema>;

const manifestSchema = z.object({
  /** Incremented by every change. */
  generation: z.number(),
  /** The value of --port. */
  basePort: z.number(),
  /** The nodes that may bootstrap a cluster. Empty once any node has been a member. */
  initialPorts: z.array(z.number()).readonly(),
  /** Every port ever assigned. */
  nodes: z.array(nodeRecordSchema).readonly(),
  /** The member that admitted this host, if the settings do not list it. */
  seed: z.string().optional(),
  /** The directories that `dht drive offline` has taken out of service. */
  offline: z.array(z.string()).readonly().optional(),
  /** The latest rename of the host. Copies from before its generation have other ports. */
  rename: z.object({ id: z.string(), generation: z.number() }).optional(),
});
export type DriveManifest = z.infer<typeof manifestSchema>;

export type Inspection = { readonly directory: string } & (
  | ({ readonly kind: 'readable' } & DriveContents)
  | { readonly kind: 'unreadable'; readonly detail: string }
);

export type DriveDecision =
  /** The node's directory is first renamed if it is still named `alias`. */
  | { readonly kind: 'run'; readonly port: number; readonly alias?: string }
  | { readonly kind: 'blocked'; readonly reason: string };

export interface DrivePlan {
  /** In the order of the inspections. */
  readonly decisions: readonly DriveDecision[];
  /** Must be durable on a drive before its node starts. Null while no drive has ever been used. */
  readonly manifest: DriveManifest | null;
}

interface NodeFinding {
  readonly kind: 'node';
  readonly port: number;
  readonly alias?: string;
}

/** What a drive alone reveals. `unknown` may hide a node's data; `unusable` does not. */
type Finding =
  | NodeFinding
  | { readonly kind: 'empty' }
  | { readonly kind: 'unknown' | 'unusable'; readonly reason: string };

/** Returns null if the text is absent or malformed. */
export function parseManifest(text: string | null): DriveManifest | null {
  try {
    return manifestSchema.parse(JSON.parse(text ?? ''));
  } catch {
    return null;
  }
}

/** @param current - The manifest of the previous plan, if any. */
export function planDrives(
  settings: NodeSettings,
  drives: readonly Inspection[],
  current: DriveManifest | null,
): DrivePlan {
  const copies = drives.map((drive) => (drive.kind === 'readable' ? parseManifest(drive.manifestText) : null));
  const known = mergeManifests([current, ...copies]);
  const expectsDataDrive = hasDataDrive(drives);
  const findings = drives.map((drive) => ({ drive, finding: examineDrive(settings, drive, expectsDataDrive, known) }));
  const isUnused = known === null && findings.every(({ finding }) => finding.kind !== 'node');
  const hiding = findings.find(({ finding }) => finding.kind === 'unknown')?.drive.directory;
  const isNew = isUnused && hiding === undefined;
  const holders = findings.flatMap(({ drive: { directory }, finding }) => {
    if (finding.kind !== 'node') return [];
    const unfinished = finding.alias !== undefined && known?.nodes.find(({ port }) => port === finding.port);
    return [{ ...unfinished, port: finding.port, directory }];
  });
  let nodes = holders
    .filter((holder) => findRival(holder, holders, known) === undefined)
    .reduce(assignPort, known?.nodes ?? []);
  const decisions = findings.map(({ drive, finding }): DriveDecision => {
    const { directory } = drive;
    if ('reason' in finding) return { kind: 'blocked', reason: finding.reason };
    if (finding.kind === 'node') return decideExistingNode(drive, finding, holders, known);
    if (isUnused && hiding !== undefined && settings.join.length === 0)
      return block(`not creating a cluster, because ${hiding} may hold one. Fix it or remove it from the drive list`);
    // A directory that ran a single node has no manifest, so only a new installation can be sure that --port is free.
    const taken = [...nodes, ...holders].map(({ port }) => port).concat(isNew ? [] : [settings.port]);
    const port = nodes.find((node) => node.directory === directory)?.port ?? findFreePort(settings, taken);
    if (port > MAX_PORT) return block('no port is left above --port');
    nodes = assignPort(nodes, { port, directory });
    return { kind: 'run', port };
  });
  if (nodes.length === 0) return { decisions, manifest: null };
  const initialPorts = isNew ? nodes.map(({ port }) => port) : (known?.initialPorts ?? []);
  return { decisions, manifest: reviseManifest(known, { ...known, basePort: settings.port, initialPorts, nodes }) };
}

/** Whether no readable drive shows any trace of a node. */
export function isUnusedHost(drives: readonly Inspection[]): boolean {
  return drives.every((it) => it.kind !== 'readable' || (it.manifestText === null && it.nodeDirectories.length === 0));
}

/**
 * Returns why an unused host of `dht server` must not start. It needs all its drives, because the other hosts derive
 * their ports from the arguments, and because a missing one may hold a cluster.
 *
 * @param expectsDataDrive - Whether another host has one. Only that tells a wiped host from one with no drive mounted.
 */
export function listFirstStartProblems(
  settings: NodeSettings,
  drives: readonly Inspection[],
  expectsDataDrive = false,
): readonly string[] {
  return drives.flatMap((drive) => {
    const finding = examineDrive(settings, drive, expectsDataDrive || hasDataDrive(drives), null);
    return 'reason' in finding ? [`${drive.directory}: ${finding.reason}`] : [];
  });
}

/** Records that the cluster exists, after which no node of this host bootstraps one. */
export function markBootstrapped(manifest: DriveManifest): DriveManifest {
  return reviseManifest(manifest, { ...manifest, initialPorts: [] });
}

/** Records a member to join, because a host that restarts with its secret does not enroll again. */
export function recordSeed(manifest: DriveManifest, seed: string): DriveManifest {
  return reviseManifest(manifest, { ...manifest, seed });
}

/** Records the drives that are out of service. Their own copies are not updated, so the others must remember. */
export function recordOffline(manifest: DriveManifest, offline: readonly string[]): DriveManifest {
  return reviseManifest(manifest, { ...manifest, offline });
}

/**
 * Returns the directories that stay out of service after a restart. The confirmation file ends that, because
 * `dht drive` needs a running node on the host.
 */
export function listOfflineDirectories(drives: readonly Inspection[]): readonly string[] {
  const readable = drives.filter((drive) => drive.kind === 'readable');
  const { offline = [] } = mergeManifests(readable.map(({ manifestText }) => parseManifest(manifestText))) ?? {};
  return offline.filter((path) => !readable.some(({ directory, isConfirmed }) => directory === path && isConfirmed));
}

function reviseManifest(
  previous: DriveManifest | null,
  { basePort, initialPorts, nodes, seed, offline = [], rename }: Omit<DriveManifest, 'generation'>,
): DriveManifest {
  const generation = previous?.generation ?? 0;
  const sorted = nodes.toSorted((a, b) => a.port - b.port);
  const next = {
    generation,
    basePort,
    initialPorts,
    nodes: sorted,
    ...(seed !== undefined && { seed }),
    ...(offline.length > 0 && { offline }),
    ...(rename && { rename }),
  };
  return JSON.stringify(next) === JSON.stringify(previous) ? next : { ...next, generation: generation + 1 };
}

/** The newest copy wins, but a port from any copy stays reserved. */
export function mergeManifests(copies: readonly (DriveManifest | null)[]): DriveManifest | null {
  const sorted = copies.filter((copy) => copy !== null).sort((a, b) => a.generation - b.generation);
  const newest = sorted.at(-1);
  if (newest === undefined) return null;
  const nodes = sorted
    .flatMap((copy) => (copy.generation < (newest.rename?.generation ?? 0) ? [] : copy.nodes))
    .reduce(assignPort, []);
  return { ...newest, nodes: nodes.toSorted((a, b) => a.port - b.port) };
}

function assignPort(nodes: readonly NodeRecord[], record: NodeRecord): readonly NodeRecord[] {
  const others = nodes.filter(({ port }) => port !== record.port);
  return [...others.map((node) => (node.directory === record.directory ? { ...node, directory: null } : node)), record];
}

function findFreePort(settings: NodeSettings, taken: number[]): number {
  const { port, httpPort, adminPort, consolePort, websitePort, probePort } = settings;
  const unavailable = new Set([...taken, httpPort, adminPort, consolePort, websitePort, probePort]);
  let candidate = port;
  while (unavailable.has(candidate)) candidate++;
  return candidate;
}

const block = (reason: string): DriveDecision => ({ kind: 'blocked', reason });

function decideExistingNode(
  drive: Inspection,
  finding: NodeFinding,
  holders: NodeRecord[],
  known: DriveManifest | null,
): DriveDecision {
  const { port } = finding;
  const rival = findRival({ port, directory: drive.directory }, holders, known);
  if (rival !== undefined) return block(`${rival.directory ?? ''} holds a node with the same port, ${port}`);
  if (drive.kind !== 'readable' || !drive.isWritable) return block('the directory is not writable');
  return { ...finding, kind: 'run' };
}

/** Of several drives that hold the same node, only the one in the manifest may run. */
function findRival(holder: NodeRecord, holders: NodeRecord[], known: DriveManifest | null): NodeRecord | undefined {
  if (known?.nodes.some(({ port, directory }) => port === holder.port && directory === holder.directory)) return;
  return holders.find(({ port, directory }) => port === holder.port && directory !== holder.directory);
}

function examineDrive(
  settings: NodeSettings,
  drive: Inspection,
  expectsDataDrive: boolean,
  known: DriveManifest | null,
): Finding {
  if (drive.kind === 'unreadable') return { kind: 'unknown', reason: drive.detail };
  const record = known?.nodes.find(({ directory }) => directory === drive.directory);
  // A node directory proves nothing: an upload in flight during an unmount recreates it on the mount point.
  const isPresent = drive.isConfirmed || drive.manifestText !== null || drive.hasNodeData;
  const suspicion = isPresent ? null : suspectMountPoint(drive, expectsDataDrive, record);
  const command = `touch ${quoteArgument(drive.volume?.directory ?? drive.directory)}/${CONFIRMATION_FILE}`;
  if (suspicion !== null) {
    const advice = `Mount the drive. If this is a new drive, use "dht drive replace", or run: ${command}`;
    return { kind: 'unknown', reason: `the directory holds no data, ${suspicion}. ${advice}` };
  }
  if (drive.volume?.isDecommissioned === true) {
    const advice = `Remove the drive from the arguments. To use it again, run: ${command}`;
    return { kind: 'unusable', reason: `its node has left the cluster. ${advice}` };
  }
  return findRenamedNode(settings.host, drive, record, known) ?? examineContents(settings, drive, record);
}

/** Returns null unless the drive's node directory has one of the names in an unfinished rename. */
function findRenamedNode(
  host: string,
  { nodeDirectories: [name, ...others] }: DriveContents,
  record: NodeRecord | undefined,
  known: DriveManifest | null,
): NodeFinding | null {
  if (name === undefined || others.length > 0) return null;
  const isRenamed = ({ port }: NodeRecord): boolean => formatNodeDirectory({ host, port }) === name;
  if (record !== undefined && isRenamed(record)) return null;
  const match = [record, ...(known?.nodes ?? [])].find((each) => each?.aliases?.includes(name));
  return match === undefined || isRenamed(match) ? null : { kind: 'node', port: match.port, alias: name };
}

/** Returns `<host>_<port>`. */
export function formatNodeDirectory(address: NodeAddress): string {
  return getNodeDirectory('', address).slice(1);
}

function examineContents(settings: NodeSettings, drive: DriveContents, record: NodeRecord | undefined): Finding {
  if (drive.nodeDirectories.length > 0) return identifyNode(settings.host, drive, record);
  if (drive.manifestText !== null && parseManifest(drive.manifestText) === null)
    return { kind: 'unknown', reason: `${MANIFEST_FILE} is malformed` };
  return drive.isWritable ? { kind: 'empty' } : { kind: 'unusable', reason: 'the directory is not writable' };
}

function identifyNode(host: string, drive: DriveContents, record: NodeRecord | undefined): Finding {
  const names = drive.nodeDirectories;
  const ports = names
    .map((name) => Number(name.slice(name.lastIndexOf('_') + 1)))
    .filter((port, index) => formatNodeDirectory({ host, port }) === names[index]);
  const port = ports.length === 1 ? ports[0] : ports.find((candidate) => candidate === record?.port);
  if (port !== undefined) return { kind: 'node', port };
  // The hosts of a growing server form an empty cluster if its volume is absent. This drive then has the only copy.
  if (drive.volume !== undefined && host !== 'localhost' && names.some((name) => name.startsWith('localhost_')))
    return { kind: 'unknown', reason: SINGLE_SERVER_REASON };
  const reason =
    `the directory holds ${names.join(', ')}, but a drive must hold one node of --host ${host}. ` +
    "Mount this host's own drive, or an empty one";
  return { kind: 'unknown', reason };
}

/** Returns why an empty directory may be the mount point of an absent drive, or null. */
function suspectMountPoint(
  drive: DriveContents,
  expectsDataDrive: boolean,
  record: NodeRecord | undefined,
): string | null {
  if (record !== undefined) return `but it held the node with port ${record.port}`;
  if (drive.isUnmounted) return `and ${UNMOUNTED_REASON}`;
  return drive.isOnRootDevice && expectsDataDrive ? 'and it is on the root file system' : null;
}

/** Whether any directory is outside the root file system. */
export function hasDataDrive(drives: readonly Inspection[]): boolean {
  return drives.some((drive) => drive.kind === 'readable' && !drive.isOnRootDevice);
}

/** Returns the secret for a drive that has none: the most common valid one, so that a damaged copy does not spread. */
export function findStoredSecret(drives: readonly Inspection[], kmsKey: StaticKey | null = null): string | null {
  const readable = drives.filter((drive) => drive.kind === 'readable');
  // Once drives have deleted their secret, one that was absent then may hold a revoked one.
  const marked = readable.filter(({ otherEntries }) => otherEntries?.includes(EXTERNAL_SECRET_MARKER));
  const copies = (marked.length > 0 ? marked : readable).flatMap(({ secret }) => secret ?? []);
  const countVotes = (text: string): number =>
    isValidSecret(text, kmsKey) ? copies.filter((it) => it === text).length : 0;
  return copies.toSorted((a, b) => countVotes(b) - countVotes(a))[0] ?? null;
}

function isValidSecret(text: string, kmsKey: StaticKey | null): boolean {
  try {
    parseStoredSecret(text, kmsKey);
    return true;
  } catch {
    return false;
  }
}

/** Returns each group of directories that share a device, and so fail together. */
export function findSharedDevices(drives: readonly Inspection[]): readonly (readonly string[])[] {
  const readable = drives.filter((drive) => drive.kind === 'readable');
  return [...Map.groupBy(readable, ({ device }) => device).values()]
    .filter((group) => group.length > 1)
    .map((group) => group.map(({ directory }) => directory));
}

export interface DriveAssignment {
  readonly directory: string;
  readonly port: number;
  readonly manifest: DriveManifest;
  readonly driveCount: number;
  /** The ports of all drives that may run. */
  readonly runningPorts?: readonly number[];
  /** This drive's share of the index cache. */
  readonly cacheMib: number;
}

/** Derives the settings of one drive's node from those of the host. */
export function deriveNodeSettings(settings: NodeSettings, assignment: DriveAssignment): NodeSettings {
  const { directory, port, manifest, driveCount, runningPorts = [], cacheMib } = assignment;
  const { initialPorts, nodes } = manifest;
  const advertised = getAdvertisedAddress(settings);
  const advertise = (nodePort: number) => ({ host: advertised.host, port: advertised.port + nodePort - settings.port });
  const siblings = [...new Set([...initialPorts, ...nodes.map((node) => node.port)])].map(advertise);
  const seeds = [...settings.join, parseAddress(manifest.seed ?? '') ?? [], ...siblings].flat();
  const initialCount = settings.join.length > 0 ? settings.bootstrapExpect : initialPorts.length;
  const divide = (limit: number): number => Math.ceil(limit / driveCount);
  const isRequestLimitSet = settings.explicitKeys?.includes('httpRequestsMax') === true;
  return {
    ...settings,
    dataDir: directory,
    port,
    advertise: settings.advertise === null ? null : advertise(port),
    machine: settings.machine || advertised.host.replaceAll(':', '-'),
    join: seeds.filter((a, i) => seeds.findIndex((b) => a.host === b.host && a.port === b.port) === i),
    bootstrapExpect: initialPorts.includes(port) ? initialCount : 0,
    listedNodes: [...new Set([...listPlannedNodes(settings), ...runningPorts.map(advertise).map(formatAddress)])],
    indexMemory: cacheMib,
    httpConnectionsMax: settings.httpConnectionsMax === null ? null : divide(settings.httpConnectionsMax),
    httpRequestsMax: isRequestLimitSet ? divide(settings.httpRequestsMax) : settings.httpRequestsMax,
    // The supervisor serves the probes and waits for the drain delay.
    probePort: null,
    drainDelay: 0,
  };
}
