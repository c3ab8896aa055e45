/** The messages between the supervisor and its nodes, and the routing and restart decisions. Does no I/O. */
import { dirname, resolve } from 'node:path';
import type { DriveRequest, SupervisedDrive } from '../../common/domain/drives/drive-control.ts';
import type { ErrorCode } from '../../common/domain/errors/error-catalog.ts';
import type { ServerOptions } from '../../compat/minio/server/server-options.ts';
import type { ExternalKeyId } from '../../model/encryption/object-cipher.ts';
import { MAX_FAULT_TEXT_BYTES, MAX_FAULTS, type DriveFault } from '../../rpc/protocol/health-messages.ts';
import type { NodeSettings } from '../../config/settings.ts';

/**
 * The first argument of a node process, before its drives. The settings may contain secrets, and arrive as a message.
 */
export const DRIVE_NODE_COMMAND = 'drive-node';

/**
 * "TOKEN ADDRESS": the peer of a request that the supervisor forwards. The token is needed because any local user can
 * connect to a node's admin port. The name must not start with x-dht-, because clients must sign such headers.
 */
export const PROXY_TOKEN_HEADER = 'dht-proxy-token';

export const HEARTBEAT_MS = 1_000;
/** The siblings of a node that has been silent for this long ping it. By then it would have missed two pings. */
export const HEARTBEAT_LATE_MS = 1_500;
/** A node that has been silent for this long gets no new connections. */
export const UNRESPONSIVE_MS = 3_000;
const MIN_RESTART_DELAY_MS = 1_000;
const MAX_RESTART_DELAY_MS = 60_000;

export interface PublicPorts {
  readonly httpPort: number;
  readonly adminPort: number;
  readonly consolePort: number;
  readonly websitePort?: number;
}

export type NodeCommand =
  | {
      readonly kind: 'start';
      readonly settings: NodeSettings;
      /** Null unless the command is `dht server`. */
      readonly minio: ServerOptions | null;
      /** Identifies the data directory that the supervisor inspected. */
      readonly directoryId: string;
      readonly ports: PublicPorts;
      readonly proxyToken: string;
      /** Holds the Unix sockets of the nodes. Null if they must use TCP. */
      readonly socketDirectory: string | null;
    }
  | { readonly kind: 'connection'; readonly server: 'gateway' | 'console' | 'website' }
  | { readonly kind: 'faults'; readonly faults: readonly DriveFault[]; readonly warnings: readonly string[] }
  /** The member name and data directory of each drive that is serving. */
  | {
      readonly kind: 'siblings';
      /** The names of the serving nodes whose heartbeat is not late. */
      readonly heartbeats: readonly string[];
      readonly directories: readonly (readonly [string, string])[];
    }
  | { readonly kind: 'check-root-key'; readonly id: number }
  | { readonly kind: 'drive-reply'; readonly id: number; readonly outcome: DriveOutcome }
  /** The steps of a shutdown, in order. */
  | { readonly kind: 'drain' | 'close-gateway' | 'stop' };

export type DriveOutcome =
  | { readonly drive: SupervisedDrive | null }
  | { readonly code: ErrorCode; readonly detail: string };

/** According to a quorum. `unknown` if there is none, or the node has yet to store its key. */
export type RootKeyVerdict = 'current' | 'revoked' | 'unknown';

export interface RootKeyCheck {
  readonly verdict: RootKeyVerdict;
  /** The cluster's KMS key, if it has one that is enabled. */
  readonly kmsKey?: ExternalKeyId | undefined;
}

/** What every report contains. */
export interface NodeHeartbeat {
  /** `waiting` nodes respond, but are not ready. `closed` nodes serve only their peers. */
  readonly state: 'waiting' | 'ready' | 'stalled' | 'closed' | 'failed' | 'left';
  readonly reason: string;
  /** With `clusterId`, the input of `assessMembership`. */
  readonly isMember: boolean;
  readonly clusterId?: string | null;
  /** Whether the root key and the configured buckets are stored. */
  readonly isProvisioned?: boolean;
  /** The node's own admin port on the loopback interface. */
  readonly adminPort: number;
}

/** The reply to `check-root-key`. */
export interface RootKeyReply {
  readonly rootKeyCheck: RootKeyCheck & { readonly id: number };
  /** The cluster's parity. Absent until the node has started. */
  readonly parity?: number;
  /** Whether the drive holds the cluster secret in encrypted form. */
  readonly isSecretEncrypted: boolean;
}

export type NodeEvent =
  | RootKeyReply
  /** The supervisor responds with `drive-reply`. */
  | { readonly driveRequest: DriveRequest & { readonly id: number } }
  /** The startup has failed. A fatal failure applies to the nodes of all drives, so the supervisor must exit. */
  | { readonly isFatal: boolean };

/** A heartbeat, with at most one event. */
export type NodeReport = NodeHeartbeat | (NodeHeartbeat & NodeEvent);

export type NodeMembership =
  /** An `unknown` node has yet to read its drive. An `empty` one has no cluster. */
  | { readonly kind: 'unknown' | 'empty' }
  /** An `assigned` node has a cluster, but is not ready to serve it. */
  | { readonly kind: 'assigned' | 'serving'; readonly clusterId: string };

export interface DriveStatus {
  readonly directory: string;
  /** Null until a node is assigned. */
  readonly name: string | null;
  readonly state: NodeReport['state'] | 'starting' | 'unresponsive' | 'offline';
  readonly reason: string;
  readonly adminPort: number | null;
  readonly restarts: number;
}

/** Returns the state of a running node, given its latest report and the time since then or since its start. */
export function assessNode(report: NodeReport | null, silentMs: number): Pick<DriveStatus, 'state' | 'reason'> {
  if (report === null) return { state: 'starting', reason: 'the node is starting' };
  if (silentMs > UNRESPONSIVE_MS) return { state: 'unresponsive', reason: 'the node process does not respond' };
  return { state: report.state, reason: report.reason };
}

export function assessMembership(report: NodeHeartbeat | null): NodeMembership {
  if (report?.clusterId === undefined) return { kind: 'unknown' };
  if (report.clusterId === null) return { kind: 'empty' };
  return { kind: report.isMember ? 'serving' : 'assigned', clusterId: report.clusterId };
}

/** Returns the ready nodes. Failing that, those that can tell a client why, or that may merely be overloaded. */
export function listRoutable<T extends Pick<DriveStatus, 'state'>>(drives: readonly T[]): readonly T[] {
  const byState = Map.groupBy(drives, ({ state }) => state);
  return byState.get('ready') ?? byState.get('waiting') ?? byState.get('stalled') ?? byState.get('unresponsive') ?? [];
}

/**
 * Selects the node for the console and the admin API. It changes only when it must, because sign-in links, the sign-in
 * throttle and event cursors are local to a process.
 */
export function selectPrimary<T extends Pick<DriveStatus, 'state' | 'directory'>>(
  drives: readonly T[],
  previous: string | null,
): T | undefined {
  const routable = listRoutable(drives);
  return routable.find(({ directory }) => directory === previous) ?? routable[0];
}

/** Doubles the delay after each failure, unless the node had been running for a while. */
export function getRestartDelayMs(previousDelayMs: number, uptimeMs: number): number {
  if (uptimeMs > 2 * MAX_RESTART_DELAY_MS) return MIN_RESTART_DELAY_MS;
  return Math.min(MAX_RESTART_DELAY_MS, Math.max(MIN_RESTART_DELAY_MS, 2 * previousDelayMs));
}

/** Returns one sentence for each drive that does not serve. */
export function listDriveWarnings(drives: readonly DriveStatus[]): readonly string[] {
  return drives
    .filter(({ state }) => state !== 'ready')
    .map(
      ({ directory, name, reason }) =>
        `Drive ${directory}${name === null ? '' : ` (${name})`} is not serving: ${reason}`,
    );
}

/**
 * Describes the drives that do not serve to the other hosts.
 *
 * @param isServer - `dht server` keeps each data directory inside the drive that the operator has named.
 */
export function listDriveFaults(drives: readonly DriveStatus[], isServer: boolean): readonly DriveFault[] {
  const truncate = (text: string): string =>
    text.slice(0, new TextEncoder().encodeInto(text, new Uint8Array(MAX_FAULT_TEXT_BYTES)).read);
  return drives
    .filter(({ state }) => state !== 'ready')
    .slice(0, MAX_FAULTS)
    .map(({ directory, name, state, reason }) => ({
      path: truncate(resolve(isServer ? dirname(directory) : directory)),
      member: name ?? '',
      reason: truncate(reason),
      state: state === 'offline' ? state : ['starting', 'waiting', 'closed'].includes(state) ? 'starting' : 'down',
    }));
}

/** The host is ready as long as any drive is. */
export function assessHost(drives: readonly DriveStatus[]): { readonly isOk: boolean; readonly reason: string } {
  const readyCount = drives.filter(({ state }) => state === 'ready').length;
  const summary = `${readyCount} of ${drives.length} drives are serving`;
  return { isOk: readyCount > 0, reason: [summary, ...listDriveWarnings(drives)].join('. ') };
}
