/** A supervised node's connection to the drive supervisor. */
import { isSameToken } from '../../api/http/auth/credentials.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { assertNever } from '../../common/domain/errors/assert.ts';
import type { DriveControl } from '../../common/domain/drives/drive-control.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { EXIT } from '../../common/domain/errors/exit-codes.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import type { Pipes } from '../../common/ports/pipes.ts';
import type { SiblingDrives } from '../../common/ports/sibling-drives.ts';
import type { ServerOptions } from '../../compat/minio/server/server-options.ts';
import type { AuthRequirement } from '../../iam/identity/auth-requirement.ts';
import type { SecretProtection } from '../../iam/identity/secret-protection.ts';
import type { ExternalKey } from '../../model/encryption/external-key.ts';
import type { DhtNode } from '../../node/lifecycle/dht-node.ts';
import type { NodeTermination } from '../../node/lifecycle/node-options.ts';
import { NodeResources } from '../../platform/runtime/process/node-resources.ts';
import type { ByteThreads } from '../../platform/runtime/threads/byte-threads.ts';
import type { HttpServer } from '../../platform/runtime/http/http-server.ts';
import { DriveIo } from '../../platform/runtime/disk/drive-io.ts';
import { openSiblingFile } from '../../platform/runtime/disk/sibling-file.ts';
import type { Connection } from '../../platform/runtime/process/supervised-process.ts';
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
import type { RunCommand, RunReport } from './process-messages.ts';

/** What the nodes of one process share. */
export interface ProcessServices {
  /** Each drive's share of the thread pool. */
  readonly driveThreads: number;
  readonly pipes: Pipes;
  readonly threads: ByteThreads;
  readonly readProcessMetrics: () => Promise<string>;
}

/** The mutable state from which a node reports its health. */
export interface NodeProcessState {
  /** Null until the node has started. */
  node: DhtNode | null;
  /** The prerequisite that the node is waiting for before it starts, if any. */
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
  readonly process: ProcessServices;
  readonly resources: NodeResources;
  readonly siblingDrives: SiblingDrives;
  #siblingDirectories = new Map<string, string>();
  readonly #proxyToken: string;
  readonly #send: (report: RunReport) => void;
  #peerPort: { readonly opening: PromiseWithResolvers<void>; readonly accept: (it: Connection) => void } | null = null;
  #hasExited = false;
  readonly #driveRequests = new Map<number, (outcome: DriveOutcome) => void>();
  #nextRequestId = 0;
  #node: SupervisedNode | null = null;
  #isDraining = false;
  #isReady = false;
  #finalState: Pick<NodeReport, 'state' | 'reason'> | null = null;

  constructor(
    { settings, minio, directoryId, ports, proxyToken, socketDirectory }: Extract<NodeCommand, { kind: 'start' }>,
    process: ProcessServices,
    send: (report: RunReport) => void,
  ) {
    this.settings = settings;
    this.minio = minio;
    this.directoryId = directoryId;
    this.ports = ports;
    this.socketDirectory = socketDirectory;
    this.#proxyToken = proxyToken;
    this.#send = send;
    this.process = process;
    this.resources = new NodeResources(new DriveIo(process.driveThreads));
    this.siblingDrives = this.#createSiblingDrives();
  }

  /** Another drive may hang, so these reads take none of the node's own threads, and do not delay its exit. */
  #createSiblingDrives(): SiblingDrives {
    const io = new DriveIo(this.process.driveThreads);
    this.resources.defer(() => io.close());
    return {
      threadsMax: Math.floor(this.process.driveThreads / 4),
      findDirectory: (memberName) => this.#siblingDirectories.get(memberName),
      open: (path) => openSiblingFile(io, path),
    };
  }

  /** Whether the node's HTTP ports are open. */
  get isServing(): boolean {
    return this.#node !== null && !this.#hasExited;
  }

  /** Ends the node as the end of its process would. The supervisor learns of it once the drive has been released. */
  exit(code: number): void {
    if (this.#hasExited) return;
    this.#hasExited = true;
    void this.resources.close().then(() => this.#send({ kind: 'exit', code }));
  }

  /** See `NodeNetworkOptions.openPort`. */
  readonly openPeerPort = async (host: string, port: number, accept: (it: Connection) => void): Promise<() => void> => {
    const opening = Promise.withResolvers<void>();
    this.#peerPort = { opening, accept };
    if (!this.#hasExited) this.#send({ kind: 'listen', host, port });
    await opening.promise;
    return () => {
      this.#peerPort = null;
      this.#send({ kind: 'unlisten' });
    };
  };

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

  reportStartupFailure(reason: string, isFatal: boolean): void {
    this.#send({ kind: 'report', report: { state: 'failed', reason, isFatal, isMember: false, adminPort: 0 } });
  }

  #finish(state: NodeReport['state'], reason: string): void {
    this.#finalState = { state, reason };
    this.#report();
  }

  #report(event?: NodeEvent): void {
    if (this.#node === null || this.#hasExited) return;
    const { state, servers } = this.#node;
    const health = this.#finalState ?? assessHealth(state, this.minio !== null);
    this.#isReady = health.state === 'ready';
    // Makes keep-alive clients reconnect, and so move to another node.
    for (const server of [servers.gateway, servers.website]) server?.drain(this.#isDraining || !this.#isReady);
    const isMember = this.#isReady || state.node?.readiness().isOk === true;
    const cluster = state.node && { clusterId: state.node.clusterId };
    const { isProvisioned } = state;
    const { adminPort } = servers.ports;
    this.#send({ kind: 'report', report: { ...health, ...cluster, ...event, isMember, isProvisioned, adminPort } });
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

  handle(command: Exclude<RunCommand, { kind: 'start' }>, connection?: Connection): void {
    if (this.#hasExited) return void connection?.destroy();
    switch (command.kind) {
      case 'connection':
        return connection && this.#node?.servers[command.server]?.adopt(connection);
      case 'peer-connection':
        return connection && (this.#peerPort === null ? void connection.destroy() : this.#peerPort.accept(connection));
      case 'listening':
        if (command.error === null) return this.#peerPort?.opening.resolve();
        return this.#peerPort?.opening.reject(Object.assign(new Error(), command.error));
      case 'abort':
        return this.exit(EXIT.ERROR);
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
        return this.#node === null ? this.exit(EXIT.OK) : this.#node.stop();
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
