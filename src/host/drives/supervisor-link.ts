/** A supervised node's connection to the drive supervisor. */
import { isSameToken } from '../../api/http/auth/credentials.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { assertNever } from '../../common/domain/errors/assert.ts';
import type { DriveControl } from '../../common/domain/drives/drive-control.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import type { SiblingDrives } from '../../common/ports/sibling-drives.ts';
import type { ServerOptions } from '../../compat/minio/server/server-options.ts';
import type { AuthRequirement } from '../../iam/identity/auth-requirement.ts';
import type { SecretProtection } from '../../iam/identity/secret-protection.ts';
import type { ExternalKey } from '../../model/encryption/external-key.ts';
import type { DhtNode } from '../../node/lifecycle/dht-node.ts';
import type { NodeTermination } from '../../node/lifecycle/node-options.ts';
import { exitProcess } from '../../platform/runtime/process/exit-process.ts';
import type { HttpServer } from '../../platform/runtime/http/http-server.ts';
import { POOL_THREADS } from '../../platform/runtime/disk/read-limit.ts';
import { openSiblingFile } from '../../platform/runtime/disk/sibling-file.ts';
import { connectToParent, type Connection } from '../../platform/runtime/process/supervised-process.ts';
import type { DriveFault } from '../../rpc/protocol/health-messages.ts';
import { getParity } from '../refusal.ts';
import {
  HEARTBEAT_MS,
  PROXY_TOKEN_HEADER,
  type DriveOutcome,
  type NodeCommand,
  type NodeEvent,
  type NodeReport,
  type PublicPorts,
  type RootKeyCheck,
} from './drive-state.ts';

/** The mutable state from which a node's process reports its health. */
export interface NodeProcessState {
  /** Null until the node has started. */
  node: DhtNode | null;
  /** The prerequisite that the process is waiting for before it starts the node, if any. */
  waitReason: string | null;
  /** Why the node's startup is blocked, if it is. */
  blockedReason: string | null;
  /** Why the node is draining, if it is. */
  drainReason: string | null;
  /** Why the node rejects clients although it has started, if it does. */
  maintenanceReason: string | null;
  /** Whether the root key and the configured buckets are stored. */
  isProvisioned: boolean;
}

export interface SupervisedNode {
  readonly scope: TaskScope;
  readonly state: NodeProcessState;
  readonly servers: {
    readonly gateway: HttpServer;
    readonly website: HttpServer | null;
    readonly console: HttpServer | null;
    readonly ports: Pick<PublicPorts, 'adminPort'>;
  };
  readonly services: {
    readonly authRequirement: AuthRequirement;
    readonly externalKey: ExternalKey;
    readonly secretProtection: SecretProtection;
  };
  /** Starts the node's graceful shutdown. */
  readonly stop: () => void;
}

export class SupervisorLink {
  readonly settings: NodeSettings;
  readonly minio: ServerOptions | null;
  readonly directoryId: string;
  readonly ports: PublicPorts;
  readonly socketDirectory: string | null;
  warnings: readonly string[] = [];
  faults: readonly DriveFault[] = [];
  readonly siblingDrives: SiblingDrives = {
    // These count toward the limit on reads, so they take no thread from an fsync.
    threadsMax: Math.floor(POOL_THREADS / 4),
    findDirectory: (memberName) => this.#siblingDirectories.get(memberName),
    open: openSiblingFile,
  };
  #siblingDirectories = new Map<string, string>();
  readonly #proxyToken: string;
  readonly #send: (report: NodeReport) => void;
  readonly #driveRequests = new Map<number, (outcome: DriveOutcome) => void>();
  #nextRequestId = 0;
  #node: SupervisedNode | null = null;
  #isDraining = false;
  #isReady = false;
  #finalState: Pick<NodeReport, 'state' | 'reason'> | null = null;

  private constructor(
    { settings, minio, directoryId, ports, proxyToken, socketDirectory }: Extract<NodeCommand, { kind: 'start' }>,
    send: (report: NodeReport) => void,
  ) {
    this.settings = settings;
    this.minio = minio;
    this.directoryId = directoryId;
    this.ports = ports;
    this.socketDirectory = socketDirectory;
    this.#proxyToken = proxyToken;
    this.#send = send;
  }

  /** Waits for the node's settings. Resolves to null if this process has no supervisor. */
  static connect(): Promise<SupervisorLink | null> {
    return new Promise((resolve) => {
      let link: SupervisorLink | null = null;
      const send = connectToParent((message, connection) => {
        const command = message as NodeCommand;
        if (command.kind !== 'start') return void (link !== null && link.#handle(command, connection));
        link = new SupervisorLink(command, (report) => send?.(report));
        resolve(link);
      });
      if (send === null) resolve(null);
    });
  }

  /** Starts to report the node's state and to accept connections. */
  attach(node: SupervisedNode): void {
    this.#node = node;
    const beat = (): number => {
      this.#report();
      // Clients are waiting for a node that is not ready.
      return this.#isReady ? HEARTBEAT_MS : HEARTBEAT_MS / 2;
    };
    node.scope.every(HEARTBEAT_MS, 'heartbeat', beat, { startsNow: true });
  }

  /** Needs no timeout: the supervisor bounds its own work, and this process exits with it. */
  readonly controlDrive: DriveControl = async (request) => {
    const id = this.#nextRequestId++;
    const { promise, resolve } = Promise.withResolvers<DriveOutcome>();
    this.#driveRequests.set(id, resolve);
    this.#report({ driveRequest: { id, ...request } });
    const outcome = await promise;
    this.#driveRequests.delete(id);
    if ('code' in outcome) throw new DhtError(outcome.code, outcome.detail);
    return outcome.drive;
  };

  getForwardedPeer({
    headers,
  }: {
    readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  }): string | null {
    const [token = '', address] = String(headers[PROXY_TOKEN_HEADER] ?? '').split(' ');
    return address !== undefined && isSameToken(token, this.#proxyToken) ? address : null;
  }

  /** Until the supervisor knows, it also routes to nodes that are not ready, and MinIO's health checks alternate. */
  reportProvisioned(): void {
    this.#report();
  }

  reportTermination(termination: NodeTermination): void {
    if (termination.kind === 'left') this.#finish('left', 'its node left the cluster. Remove it from the drive list');
    else if (termination.kind === 'stopped') this.#finish('closed', 'the node is stopping');
    else this.#finish('failed', termination.detail);
  }

  /** Call only after the store and all listeners have been closed. */
  reportClosed(exitCode: number): void {
    this.#report({ exitCode });
  }

  reportStartupFailure(reason: string, isFatal: boolean): void {
    this.#send({ state: 'failed', reason, isFatal, isMember: false, adminPort: 0 });
  }

  #finish(state: NodeReport['state'], reason: string): void {
    this.#finalState = { state, reason };
    this.#report();
  }

  #report(event?: NodeEvent): void {
    if (this.#node === null) return;
    const { state, servers } = this.#node;
    const health = this.#finalState ?? assessHealth(state, this.minio !== null);
    this.#isReady = health.state === 'ready';
    // Makes keep-alive clients reconnect, and so move to another node.
    for (const server of [servers.gateway, servers.website]) server?.drain(this.#isDraining || !this.#isReady);
    const isMember = this.#isReady || state.node?.readiness().isOk === true;
    const cluster = state.node && { clusterId: state.node.clusterId };
    this.#send({
      ...health,
      ...cluster,
      ...event,
      isMember,
      isProvisioned: state.isProvisioned,
      adminPort: servers.ports.adminPort,
    });
  }

  #reportRootKey(id: number, check: RootKeyCheck): void {
    if (this.#node === null) return;
    const { state, services } = this.#node;
    this.#report({
      rootKeyCheck: { id, ...check },
      ...(state.node && { parity: getParity(state.node.ring()) }),
      isSecretEncrypted: services.secretProtection.isEncrypted,
    });
  }

  async #closeGateway(): Promise<void> {
    if (this.#node === null) return;
    const { gateway, website } = this.#node.servers;
    const graceMs = this.settings.httpDrain * 1000;
    await Promise.all([gateway.close(graceMs), website?.close(graceMs)]);
    this.#finish('closed', 'the node is stopping');
  }

  #handle(command: Exclude<NodeCommand, { kind: 'start' }>, connection: Connection | undefined): void {
    switch (command.kind) {
      case 'connection':
        return connection === undefined ? undefined : this.#node?.servers[command.server]?.adopt(connection);
      case 'faults':
        this.faults = command.faults;
        return void (this.warnings = command.warnings);
      case 'siblings':
        this.#node?.state.node?.recordHeartbeats(command.heartbeats);
        return void (this.#siblingDirectories = new Map(command.directories));
      case 'check-root-key':
        return void checkRootKey(this.#node).then((check) => this.#reportRootKey(command.id, check));
      case 'drive-reply':
        return this.#driveRequests.get(command.id)?.(command.outcome);
      case 'drain':
        this.#isDraining = true;
        return this.#report();
      case 'close-gateway':
        return void this.#closeGateway();
      case 'stop':
        return this.#node === null ? exitProcess(0) : this.#node.stop();
      default:
        return assertNever(command);
    }
  }
}

/** Provisioning has made the node's key the current one, so it remains that until it is revoked. */
export async function checkRootKey(
  node: {
    readonly state: Pick<NodeProcessState, 'isProvisioned'>;
    readonly services: {
      readonly authRequirement: Pick<AuthRequirement, 'refresh' | 'isRootKeyRevoked'>;
      readonly externalKey: Pick<ExternalKey, 'findRecord'>;
    };
  } | null,
): Promise<RootKeyCheck> {
  if (node?.state.isProvisioned !== true) return { verdict: 'unknown' };
  const { authRequirement, externalKey } = node.services;
  try {
    const record = await externalKey.findRecord().catch(ignoreLost);
    await authRequirement.refresh();
    const kmsKey = record?.isEnabled === true ? { name: record.name, fingerprint: record.fingerprint } : undefined;
    return { verdict: authRequirement.isRootKeyRevoked ? 'revoked' : 'current', kmsKey };
  } catch {
    return { verdict: 'unknown' };
  }
}

/** @param needsProvisioning - MinIO's health checks need it, and must not alternate between the nodes of a port. */
function assessHealth(state: NodeProcessState, needsProvisioning: boolean): Pick<NodeReport, 'state' | 'reason'> {
  if (state.blockedReason !== null) return { state: 'stalled', reason: state.blockedReason };
  if (state.drainReason !== null) return { state: 'closed', reason: state.drainReason };
  if (state.node === null) return { state: 'waiting', reason: state.waitReason ?? 'the node is starting' };
  if (state.maintenanceReason !== null) return { state: 'waiting', reason: state.maintenanceReason };
  const { isOk, reason } = state.node.readiness();
  if (isOk && needsProvisioning && !state.isProvisioned)
    return { state: 'waiting', reason: 'the node has yet to store the root key and the configured buckets' };
  return { state: isOk ? 'ready' : 'waiting', reason };
}
