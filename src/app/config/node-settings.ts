/** What a node can be told, as typed values. The catalogue beside this file says how each is written and checked. */
import type { NodeAddress } from '../../common/domain/node-address.ts';

export const LOG_LEVELS = ['debug', 'info', 'warn', 'error'] as const;
export const LOG_FORMATS = ['auto', 'json', 'text'] as const;

/** What a signal to end means: see kubernetes/shutdown-decision.ts. */
export const LEAVE_POLICIES = ['auto', 'never', 'always'] as const;

export type LeavePolicy = (typeof LEAVE_POLICIES)[number];
export type LogLevel = (typeof LOG_LEVELS)[number];
export type LogFormat = (typeof LOG_FORMATS)[number];

export interface NodeSettings {
  readonly host: string;
  readonly port: number;
  /** Null: peers dial `host:port`. */
  readonly advertise: NodeAddress | null;
  /** Interfaces to bind. Null: loopback when `host` is loopback, else all; `adminListen` null is always loopback. */
  readonly listen: string | null;
  readonly httpListen: string | null;
  readonly adminListen: string | null;
  readonly httpPort: number;
  readonly adminPort: number;
  readonly consolePort: number;
  /** Where clients reach the gateway; null: under the name by which a browser calls the console. */
  readonly publicUrl: string | null;
  /** Null: probes are answered on the admin port alone. */
  readonly probePort: number | null;
  readonly dataDir: string;
  readonly join: readonly NodeAddress[];
  readonly bootstrapExpect: number;
  readonly noJoin: boolean;
  readonly replicas: number;
  readonly keyBits: number;
  readonly tokens: number;
  readonly candidates: number;
  readonly zone: string;
  /** Seconds; 0: never. */
  readonly outAfter: number;
  /** The highest version of the peer protocol that this node speaks. */
  readonly protocolMax: number;
  readonly clusterSecret: string | null;
  readonly clusterSecretFile: string | null;
  readonly insecureTransport: boolean;
  /** A file of `name:token` lines; null: object requests need no token. */
  readonly gatewayTokensFile: string | null;
  /** The key that may do everything; both or neither. */
  readonly rootAccessKey: string | null;
  readonly rootSecretKey: string | null;
  /** A file of `id:secret`, in place of the two. */
  readonly rootKeyFile: string | null;
  readonly usersFile: string | null;
  /** Everybody gets in, also where the ring has a root key elsewhere. */
  readonly anonymous: boolean;
  /** Buckets made at the start where they aren't there. */
  readonly buckets: readonly string[];
  /** The name below which buckets are host names; null: they are only in the path. */
  readonly s3Domain: string | null;
  readonly s3Region: string;
  /** Seconds that a day of a lifecycle rule lasts. */
  readonly lifecycleDay: number;
  /** Names of this node beside its own, and of sites whose pages may use it. */
  readonly allowedHosts: readonly string[];
  /** IP addresses and CIDR ranges whose X-Forwarded-For and X-Forwarded-Proto headers are honored. */
  readonly trustedProxies: readonly string[];
  /** Both or neither; null: the gateway speaks plain HTTP. */
  readonly tlsCertFile: string | null;
  readonly tlsKeyFile: string | null;
  /** Where this node's StatefulSet and the installation's Secret are; all three or none. */
  readonly kubernetesNamespace: string | null;
  readonly kubernetesStatefulSet: string | null;
  readonly kubernetesSecret: string | null;
  /** Whether the gateway's tokens are in that Secret. */
  readonly kubernetesTokens: boolean;
  readonly leavePolicy: LeavePolicy;
  /** Seconds. */
  readonly reapAfter: number;
  readonly drainDelay: number;
  readonly httpDrain: number;
  /** Null: the default, which depends on whether TLS is enabled. */
  readonly httpConnectionsMax: number | null;
  readonly httpRequestsMax: number;
  /** MiB. Null: it follows from the memory limit. */
  readonly indexMemory: number | null;
  readonly metricsPerPeer: boolean;
  readonly logLevel: LogLevel;
  /** Null: none; "-": the standard output. */
  readonly auditLog: string | null;
  readonly auditReads: boolean;
  readonly logFormat: LogFormat;
}
