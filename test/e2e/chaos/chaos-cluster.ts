/**
 * The interface between chaos scenarios and a cluster driver, either local processes (local-cluster.ts) or Kubernetes
 * pods (kubernetes-cluster.ts). Nodes are identified by their StatefulSet ordinals.
 *
 * Every action has a driver-specific timeout. Optional actions are declared as capabilities, and a scenario fails if
 * the driver lacks a capability that it needs.
 */
import type { NodeView, RingView } from '../../../src/node/status/node-service.ts';
import type { AuditedNode } from '../histories/audit.ts';

export type Capability =
  /** Keeps a killed node down for a given time. */
  | 'delayed-restart'
  /** SIGSTOP and SIGCONT. */
  | 'pause'
  /** Faults on individual links, per direction. */
  | 'links'
  | 'swap-addresses'
  /** Puts a node of another cluster at a node's address. */
  | 'foreign-node'
  | 'full-disk'
  | 'corruption'
  | 'api-faults'
  | 'clock'
  | 'slow'
  | 'evict'
  /** Bootstraps additional clusters. */
  | 'bootstrap'
  /** Gateways serve TLS from certificate files. */
  | 'certificate'
  | 'secret';

/** A Kubernetes API fault: an HTTP status to return, `hang` to never respond, or null for no fault. */
export type ApiFault = 'hang' | 400 | 403 | 404 | 410 | 500 | null;

export type LinkFault =
  | { readonly kind: 'blocked' }
  | { readonly kind: 'reset' }
  | { readonly kind: 'slow'; readonly delayMs: number };

export type CorruptionKind = 'body-bit-flip' | 'missing-body' | 'truncated-log' | 'log-bit-flip';

/** In step `certificate-only`, the certificate has been replaced but the private key has not. */
export type CertificateStep = 'certificate-only' | 'renewed';

/**
 * The stages of a cluster secret rotation. In `old-and-new`, a node connects with the old secret and accepts both; in
 * `new-and-old`, it connects with the new secret and accepts both.
 */
export type SecretStep = 'old-and-new' | 'new-and-old' | 'new';

export interface ChaosNode extends AuditedNode {
  readonly ordinal: number;
  readonly isReady: boolean;
  view(): Promise<NodeView>;
  ring(): Promise<RingView>;
  /** Sums the series whose labels contain `labels`. Returns null if the node does not respond. */
  metric(name: string, labels?: string): Promise<number | null>;
}

export interface ChaosCluster {
  readonly capabilities: ReadonlySet<Capability>;
  /** Explains why a capability is unavailable. */
  explainUnsupported(capability: Capability): string;
  /** The desired node count. */
  readonly replicas: number;
  /** Indexed by ordinal. Includes unresponsive nodes. */
  readonly nodes: readonly ChaosNode[];
  /** Load-balances over the ready nodes. */
  readonly serviceUrl: string;

  /** Sends SIGKILL to all the nodes at once. They restart automatically after at least `downMs`. */
  kill(ordinals: readonly number[], downMs?: number): Promise<void>;
  /** Restarts a node gracefully, like a pod deletion. Resolves when the old process has exited. */
  restart(ordinal: number): Promise<void>;
  /** Restarts the nodes one at a time, waiting for each to become ready. */
  rollingRestart(): Promise<void>;
  /** Restarts a node if the disruption budget allows it. Returns whether it did. */
  evict(ordinal: number): Promise<boolean>;
  /** Sets the desired node count without waiting. */
  scale(replicas: number): Promise<void>;
  /** Kills the nodes and wipes their volumes. They restart after at least `downMs`. */
  wipeVolumes(ordinals: readonly number[], downMs?: number): Promise<void>;
  pause(ordinal: number): Promise<void>;
  resume(ordinal: number): Promise<void>;
  /** Applies a fault to the traffic from `from` to `to`. */
  setLinkFault(from: readonly number[], to: readonly number[], fault: LinkFault): Promise<void>;
  swapAddresses(a: number, b: number): Promise<void>;
  /** Kills the node and starts a node of another cluster at its address. */
  replaceWithForeignNode(ordinal: number): Promise<void>;
  fillDisk(ordinal: number): Promise<void>;
  freeDisk(ordinal: number): Promise<void>;
  /** Kills the node and corrupts its files before it restarts. Returns the number of files affected. */
  corruptFiles(ordinal: number, kind: CorruptionKind): Promise<number>;
  setApiFault(fault: ApiFault): Promise<void>;
  /** Sets the offset of a node's wall clock. */
  shiftClock(ordinal: number, offsetMs: number): Promise<void>;
  /** Blocks the node's event loop for the given fraction of the time. */
  slowDown(ordinal: number, busyFraction: number): Promise<void>;
  replaceCertificate(ordinal: number, step: CertificateStep): Promise<void>;
  /** Changes the cluster secret that nodes read at their next start. */
  rotateSecret(step: SecretStep): Promise<void>;
  /**
   * Bootstraps a separate cluster with random start and connection delays. Returns the cluster IDs that its nodes
   * report.
   */
  bootstrapNewCluster(random: () => number): Promise<ReadonlySet<string>>;

  /** Clears all injected faults. */
  heal(): Promise<void>;
  /**
   * Returns why the cluster is not healthy, or null if all desired nodes serve in one epoch and all data is fully
   * replicated.
   */
  findHealthProblem(): Promise<string | null>;
  /** Returns the milliseconds waited. Rejects on timeout. */
  waitUntilHealthy(timeoutMs: number): Promise<number>;
  /** Returns the milliseconds waited. Rejects on timeout. */
  waitUntilReady(ordinals: readonly number[], timeoutMs: number): Promise<number>;
  /** Process exits that the scenario did not cause. */
  readonly unexpectedExits: readonly string[];
  /** Returns log lines that indicate a bug, such as unhandled rejections. */
  findFatalLogLines(): Promise<readonly string[]>;
  /** Returns the open file count per process, or an empty map if unavailable. */
  countOpenFiles(): Promise<ReadonlyMap<string, number>>;
  /** Stops the cluster and returns the location of its data and logs, which are deleted unless `keepData` is set. */
  stop(keepData: boolean): Promise<string>;
}
