import type { WeightPolicy } from '../../../common/domain/cluster/topology.ts';
import type { Credential } from '../../../iam/identity/identities.ts';
import type { ProviderConfig } from '../../../iam/oidc/provider-config.ts';
import type { ExternalKeySetting } from '../../../model/encryption/external-key.ts';
import type { RequiredParity } from './storage-class.ts';

export interface InitialBucket {
  readonly name: string;
  readonly policy?: string | null;
}

/**
 * The behavior of `dht server` that no setting of `dht node` selects. Contains secrets, and must stay in memory. The
 * supervisor sends it to its nodes as JSON.
 */
export interface ServerOptions {
  readonly command: 'node' | 'server';
  /** The interface of the console, or null if it is off. Defaults to the gateway's. */
  readonly consoleListen?: string | null;
  /** Null if browsers are not redirected to the console. A null `url` is derived from each request. */
  readonly consoleRedirect: { readonly url: string | null } | null;
  /** Set by MINIO_API_CORS_ALLOW_ORIGIN, which overrides --cors-origins. */
  readonly corsOrigins?: readonly string[] | undefined;
  /** In milliseconds, or null if unset. The expiry overrides --stale-upload-expiry; the interval is that of scans. */
  readonly staleUploads: { readonly expiryMs: number | null; readonly intervalMs: number | null };
  /** Whether the gateway port serves the metrics without authentication. */
  readonly hasPublicMetrics: boolean;
  /** The parity that the cluster must have, if the operator has set one. */
  readonly parity: RequiredParity | null;
  /** A volume records its first peer port and keeps it. It is `unrecorded` until a node has run on the volume. */
  readonly peerPort: 'configured' | 'unrecorded' | 'recorded';
  /** Created at startup besides those of --buckets. A policy applies only to a bucket that is created then. */
  readonly initialBuckets?: readonly InitialBucket[];
  /** The directories in which an empty directory becomes a bucket. */
  readonly volumes: readonly string[];
  /** The `volumes` of all nodes of the host, if a supervisor runs them. */
  readonly hostVolumes?: readonly string[];
  readonly oidcProviders: readonly ProviderConfig[];
  readonly kmsKey: ExternalKeySetting | null;
  /** The files from which MinIO's variables may have supplied a key or a secret. */
  readonly secretFiles?: readonly string[];
  /** Whether objects are encrypted even if neither the request nor the bucket selects encryption. */
  readonly encryptsAll: boolean;
  /** Whether `kmsKey` is compared with the cluster's at startup. */
  readonly checksKmsKey: boolean;
  /** Whether all members together may return to a replaced root key. */
  readonly mayReuseRootKey: boolean;
  /** Whether a supervised drive whose node has left stays out after a restart. */
  readonly marksDecommissioned: boolean;
  /** Set if the process has already passed MinIO's liveness check, which must then not fail while the nodes start. */
  readonly isLiveAtOnce?: boolean;
  /**
   * Set for the private cluster of a conversion, which accepts only this key, as root. It also applies no lifecycle
   * rules, and makes no buckets of directories.
   */
  readonly conversionKey?: Credential;
  /** Set for such a cluster if each import of MinIO's identities first erases those of the previous one. */
  readonly replacesIdentities?: boolean;
  /** Tells `dht minio-files` where to look. The paths are absolute. */
  readonly minioDrives?: {
    readonly id: string;
    readonly clusterId: string | null;
    readonly directories: readonly string[];
  };
  /** Applies without --weight. */
  readonly defaultWeight: Exclude<WeightPolicy, 'auto'>;
}

/** The options of `dht node`. */
export const DEFAULT_SERVER_OPTIONS: ServerOptions = {
  command: 'node',
  consoleRedirect: null,
  staleUploads: { expiryMs: null, intervalMs: null },
  hasPublicMetrics: false,
  parity: null,
  peerPort: 'configured',
  volumes: [],
  oidcProviders: [],
  kmsKey: null,
  encryptsAll: false,
  checksKmsKey: false,
  mayReuseRootKey: false,
  marksDecommissioned: false,
  defaultWeight: 'default-equal',
};
