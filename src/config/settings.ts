/**
 * The schema of a node's settings. The NodeSettings type, the parser, `--help` and docs/reference/settings.md are all
 * derived from it. Flag and variable names follow the property name: `httpPort` is --http-port and DHT_HTTP_PORT, so
 * renaming a property is a breaking change.
 */
import * as z from 'zod';
import { assert } from '../common/domain/errors/assert.ts';
import type { CertificateSettings } from '../common/domain/settings/certificate-settings.ts';
import { PROTOCOL_VERSIONS } from '../common/domain/cluster/protocol-versions.ts';
import { MAX_KEY_BITS, MIN_KEY_BITS } from '../common/domain/cluster/ring-position.ts';
import { MAX_REPLICATION_FACTOR } from '../common/domain/cluster/topology.ts';
import { DEFAULT_S3_PROFILE, S3_PROFILES } from '../common/domain/cluster/s3-profile.ts';
import {
  ACCESS_KEY,
  ADDRESS,
  BOOLEAN,
  BUCKET_NAMES,
  CODE,
  CORS_ORIGINS,
  DIRECTORIES,
  FILE,
  HOST,
  HOST_PATTERNS,
  HOSTS,
  integer,
  IP_RANGES,
  KUBERNETES_NAME,
  matching,
  defineEnum,
  ORIGIN,
  PORT,
  seconds,
  SECRET,
  SECRET_KEY,
  SEED_ADDRESSES,
  type ValueType,
  VAULT_NAME,
  VAULT_PATH,
  WEIGHT,
} from './value-types.ts';

export const DEFAULT_HTTP_CONNECTIONS = 4096;
/** The default is lower with TLS, because OpenSSL's handshake buffers can use 250 KiB per connection. */
export const DEFAULT_HTTPS_CONNECTIONS = 1536;

/** Variables that configure the CLI. A node ignores them. */
export const COMMAND_LINE_ENVIRONMENT: readonly string[] = [
  'DHT_URL',
  'DHT_ADMIN_URL',
  'DHT_TOKEN',
  'DHT_TOKEN_FILE',
  'DHT_IMPORT_KEY',
];

const MONTH_SECONDS = 30 * 86_400;

interface SettingOptions {
  readonly help: string;
  /** Describes a default that is computed at startup. */
  readonly defaultText?: string;
  /** For secrets, which `ps` would expose if they were flags. */
  readonly isEnvironmentOnly?: true;
}

type SettingMetadata = Omit<ValueType<unknown>, 'schema'> & SettingOptions & { readonly defaultText: string };

const metadata = new Map<z.ZodType, SettingMetadata>();

function setting<T, Default extends T | null>(
  { schema, ...type }: ValueType<T>,
  defaultValue: Default,
  options: SettingOptions,
): z.ZodType<T | Extract<Default, null>, string | undefined> {
  const field = schema.optional().transform((value) => value ?? (defaultValue as T));
  metadata.set(field, { ...type, defaultText: [defaultValue].join() || 'none', ...options });
  return field;
}

/** Parses the text of each setting. An absent setting gets its default, which is null if it is optional. */
export const settingsSchema = z.object({
  host: setting(HOST, 'localhost', {
    help:
      'Host name of this node. Together with --port, it determines the name of the node, its hash ring position and ' +
      'its directory. If you change either, the node no longer uses its data; to move it, use --advertise.',
  }),
  port: setting(PORT, 7400, { help: 'Port for connections from other nodes.' }),
  advertise: setting(ADDRESS, null, {
    help:
      'Address that other nodes connect to, if it differs from --host and --port. To move a node, change this ' +
      'setting and --join, and keep --host and --port.',
    defaultText: 'host:port',
  }),
  listen: setting(HOST, null, {
    help: 'Interface to bind for the peer port.',
    defaultText: 'loopback if --host and --advertise are loopback, otherwise all interfaces',
  }),
  httpListen: setting(HOST, null, {
    help: 'Interface to bind for the gateway and the console.',
    defaultText: 'loopback if --host is loopback, otherwise all interfaces',
  }),
  adminListen: setting(HOST, null, {
    help:
      'Interface to bind for the admin port. If it is not loopback, changes through that port always require ' +
      'credentials. In a cluster without access keys, pass --cluster-secret-file to the dht command.',
    defaultText: 'loopback',
  }),
  httpPort: setting(PORT, 8080, { help: 'Gateway port, which serves the S3 and /v1 object APIs.' }),
  adminPort: setting(PORT, 9464, {
    help: 'Admin port, which serves health checks, metrics, and node and cluster administration.',
  }),
  consolePort: setting(PORT, 0, {
    help: 'Web console port. 0 selects 9080 if it is free, otherwise an ephemeral port, which is logged.',
  }),
  websitePort: setting(PORT, null, {
    help:
      'Port that serves buckets as static websites, anonymously and read-only. It uses the interface and the TLS ' +
      'certificate of the gateway. See docs/guides/websites.md.',
  }),
  websiteDomain: setting(HOSTS, [], {
    help:
      'Base domains of websites. With example.net, the bucket docs is served at docs.example.net. Any other host ' +
      'name selects the bucket of that name. No name of the console or the S3 API may be under these domains.',
  }),
  publicUrl: setting(ORIGIN, null, {
    help: 'External URL of the gateway, used in the presigned URLs that the console generates.',
    defaultText: "the console's host with the gateway's port",
  }),
  probePort: setting(PORT, null, {
    help:
      'Dedicated port for Kubernetes probes (/livez, /readyz and /startupz), unaffected by load on the admin ' +
      'port. Binds the same interface as the peer port.',
  }),
  dataDir: setting(DIRECTORIES, './data', {
    help:
      'Data directory. This node stores its files in DIRECTORY/HOST_PORT/. With several directories, one node ' +
      'runs per drive, on consecutive ports from --port and behind one gateway; see docs/operations/deployment.md.',
  }),
  join: setting(SEED_ADDRESSES, [], {
    help: 'Addresses of nodes in the cluster to join. It is enough that one is reachable.',
  }),
  bootstrapExpect: setting(integer(1, 100), 1, {
    help:
      'Number of nodes that bootstrap a new cluster: the first COUNT addresses of --join. Use the same list on ' +
      'every node, including the node itself. The cluster is created only if all of them are reachable and empty.',
  }),
  noJoin: setting(BOOLEAN, false, {
    help:
      'Keep an empty node waiting until you run "dht join". By default, an empty node without --join bootstraps' +
      ' a new cluster.',
  }),
  restore: setting(matching('ID', /^[\w.-]{1,63}$/, 'up to 63 letters, digits, dots, hyphens or underscores'), null, {
    help:
      'Restore the cluster from a file backup or volume snapshots of all nodes. Use the same ID on every node, and a ' +
      'new ID for each restore. It takes effect once, so it can stay set. A node with this setting never bootstraps ' +
      'a cluster. See docs/operations/restore.md.',
  }),
  restoreWithout: setting(SEED_ADDRESSES, [], {
    help: 'Names of the members that have no snapshot, which --restore then removes. Use the same list on every node.',
  }),
  minioAccept: setting(matching('DIGEST', /^[0-9a-f]{12}$/, '12 hexadecimal digits'), null, {
    help:
      'If "dht server" refuses to convert a MinIO volume, it lists the problems and prints a digest. Set this ' +
      'to that digest to accept exactly those problems. It can stay set. See ' +
      'docs/guides/minio-drop-in.md#conversion-details.',
    isEnvironmentOnly: true,
  }),
  minioFiles: setting(defineEnum('MODE', ['keep', 'delete', 'force-delete']), 'keep', {
    help:
      'For "dht server" on a volume of MinIO: "delete" deletes the original MinIO files of each key once it is ' +
      'converted, so that a nearly full volume fits. There is then no way back to MinIO. "force-delete" does the ' +
      'same, but skips the check that MinIO has shut down, so make sure yourself that it has. See ' +
      'docs/guides/minio-drop-in.md#free-minios-space.',
    isEnvironmentOnly: true,
  }),
  replicas: setting(integer(1, MAX_REPLICATION_FACTOR), 3, {
    help:
      'Replication factor: the number of copies of each object. Applies only at bootstrap; change it later with' +
      ' "dht topology replicas".',
  }),
  code: setting(CODE, null, {
    help:
      'Erasure code, in place of --replicas: K data shards and M parity shards, of which any M may be lost. At least ' +
      'K + M nodes must bootstrap the cluster. Applies only at bootstrap; change it later with "dht topology code".',
  }),
  keyBits: setting(integer(MIN_KEY_BITS, MAX_KEY_BITS, 'M'), MAX_KEY_BITS, {
    help:
      'Size of the hash space in bits (M); the hash ring has 2^M positions. You normally keep the default. Applies ' +
      'only at bootstrap.',
  }),
  tokens: setting(integer(1, 256), 16, {
    help:
      'Number of positions (tokens) that each node has on the hash ring. More tokens balance data more evenly. ' +
      'Applies only at bootstrap.',
  }),
  candidates: setting(integer(1, 64), 8, {
    help:
      'Candidate positions evaluated for each token; the one that balances the ring best is used. You normally keep ' +
      'the default. Applies only at bootstrap.',
  }),
  zone: setting(matching('NAME', /^[\w.-]{1,63}$/, 'up to 63 letters, digits, dots, hyphens or underscores'), '', {
    help:
      'Zone of this node, such as its rack or availability zone. Replicas are spread evenly over zones. A ' +
      'change applies at the next start.',
  }),
  machine: setting(matching('NAME', /^[\w.-]{1,253}$/, 'up to 253 letters, digits, dots, hyphens or underscores'), '', {
    help:
      'Failure domain of this node within its zone. Give nodes that share a host the same name, so that replicas are ' +
      'placed on different hosts. By default, each node counts as a machine of its own, and the nodes of several ' +
      'data directories are labeled with their host.',
  }),
  weight: setting(WEIGHT, 1, {
    help:
      'Capacity of this node relative to the others; auto derives it from the size of its volume. Applies only when ' +
      'the node joins; change it later with "dht topology weights". If unset, a joining node follows the members: ' +
      'it uses auto if their weights are derived from size, and otherwise their median weight.',
    defaultText: 'in a new cluster, 1 with "dht node" and auto with "dht server"',
  }),
  outAfter: setting(seconds(0, MONTH_SECONDS), 600, {
    help:
      'Time that a member may be down before it is automatically removed and its data is re-replicated, provided ' +
      'that enough other members are up. 0 disables automatic removal. Use the same value on all nodes.',
  }),
  protocolMax: setting(integer(PROTOCOL_VERSIONS.min, PROTOCOL_VERSIONS.max, 'VERSION'), PROTOCOL_VERSIONS.max, {
    help:
      'Highest version of the protocol between nodes that this node offers. Nodes agree on a version by themselves, ' +
      'also during an upgrade, so leave this unset. It does not keep a data directory readable by an older release.',
  }),
  clusterSecret: setting(SECRET, null, {
    help: 'Cluster secret, which authenticates and encrypts traffic between nodes.',
    isEnvironmentOnly: true,
  }),
  clusterSecretFile: setting(FILE, null, {
    help:
      'File containing the cluster secret (at least 32 bytes; generate one with openssl rand -hex 32). A ' +
      'non-loopback host needs this or DHT_CLUSTER_SECRET. On loopback, the bootstrap node generates a secret.',
    defaultText: 'cluster-secret in the data directory (loopback only)',
  }),
  insecureTransport: setting(BOOLEAN, false, {
    help:
      'Use unauthenticated, unencrypted TCP between nodes. Intended for debugging or for a service mesh that ' +
      'provides encryption.',
  }),
  rootAccessKey: setting(ACCESS_KEY, null, {
    help:
      'Root access key, which has full access and is used to create other users and keys. A new cluster needs ' +
      'it, or else --anonymous. Use the same value on all nodes: starting one node ' +
      'with a new access key or secret key revokes the previous pair on all nodes. With "dht node", a revoked pair ' +
      'never works again, even if you set it again. See docs/operations/credentials.md.',
    isEnvironmentOnly: true,
  }),
  rootSecretKey: setting(SECRET_KEY, null, { help: 'Secret key for DHT_ROOT_ACCESS_KEY.', isEnvironmentOnly: true }),
  anonymous: setting(BOOLEAN, false, {
    help:
      'Serve clients without credentials. Anyone who reaches this node can then read and change all data of the ' +
      'cluster, even if the other nodes require authentication. Local clients, including those of a local proxy, ' +
      'can also manage users, keys and nodes. Cannot be combined with a root key, except with --until-first-key.',
  }),
  untilFirstKey: setting(BOOLEAN, false, {
    help:
      'Ignore --anonymous if the cluster has ever had a root key or an access key, or if the S3 or admin port is ' +
      'not bound to loopback. "dht dev" sets both flags.',
  }),
  declarationFile: setting(FILE, null, {
    help:
      'YAML or JSON file of buckets, users, groups and policies. The cluster applies it, without a restart, ' +
      'whenever you raise the number in its "revision" field. See docs/guides/declarations.md.',
  }),
  rootKeyFile: setting(FILE, null, {
    help: 'File containing ACCESS_KEY:SECRET_KEY, as an alternative to DHT_ROOT_ACCESS_KEY and DHT_ROOT_SECRET_KEY.',
  }),
  oidcKeyMaxDuration: setting(seconds(0, 31_536_000), 2_592_000, {
    help: 'Longest lifetime of an access key that a single sign-on user creates. 0 forbids new ones.',
  }),
  oidcProvidersFile: setting(FILE, null, {
    help:
      'JSON file of OpenID Connect providers, for AssumeRoleWithWebIdentity and console sign-in; see ' +
      'docs/guides/single-sign-on.md. Use the same file on all nodes. Changes are reloaded within seconds.',
  }),
  vaultAddress: setting({ ...ORIGIN, allowedValues: 'a URL without a path, such as https://vault:8200' }, null, {
    help:
      'Vault or OpenBao server whose transit engine can hold the keys of SSE-S3 and SSE-KMS. Use the same Vault ' +
      'settings on all nodes. See docs/guides/protect-keys.md#vault.',
  }),
  vaultNamespace: setting(VAULT_PATH, null, { help: 'Vault namespace of the transit engine and the auth method.' }),
  vaultMount: setting(VAULT_PATH, 'transit', { help: 'Mount path of the transit engine.' }),
  vaultKey: setting(VAULT_NAME, 'dht', { help: 'Name of the transit key, which must exist.' }),
  vaultTokenFile: setting(FILE, null, {
    help: 'File containing a Vault token. It is read for each request, and the token is renewed.',
  }),
  vaultKubernetesRole: setting(VAULT_NAME, null, {
    help: "Role for Vault's Kubernetes auth method, as an alternative to --vault-token-file.",
  }),
  vaultKubernetesMount: setting(VAULT_PATH, 'kubernetes', { help: 'Mount path of the Kubernetes auth method.' }),
  vaultKubernetesTokenFile: setting(FILE, '/var/run/secrets/kubernetes.io/serviceaccount/token', {
    help: 'Service account token for the Kubernetes auth method.',
  }),
  vaultCaFile: setting(FILE, null, { help: 'PEM certificates to trust for Vault instead of the default authorities.' }),
  vaultAllowHttp: setting(BOOLEAN, false, {
    help: 'Allow an http:// address other than loopback. Keys and tokens then cross the network unencrypted.',
  }),
  vaultCacheDuration: setting(seconds(1, 86_400), 300, {
    help:
      'How long a node keeps an encryption key in memory after Vault has decrypted it. After that, encrypted ' +
      'objects need Vault again.',
  }),
  buckets: setting(BUCKET_NAMES, [], { help: 'Buckets to create at startup if they do not exist.' }),
  s3Profile: setting(defineEnum('PROFILE', S3_PROFILES), DEFAULT_S3_PROFILE, {
    help:
      'Whether the cluster follows the defaults of MinIO or of AWS where they differ; see ' +
      'docs/reference/minio-differences.md#s3-profiles. Applies only at bootstrap; change it later with ' +
      '"dht topology profile".',
  }),
  corsOrigins: setting(CORS_ORIGINS, null, {
    help: 'Origins whose scripts may use STS, and the buckets that have no CORS configuration.',
    defaultText: '* with the S3 profile minio and authentication, otherwise none',
  }),
  staleUploadExpiry: setting(seconds(0, 31_536_000), null, {
    help:
      'Time after which an idle multipart upload is aborted, unless a lifecycle rule covers it. 0 keeps such ' +
      'uploads. Use the same value on all nodes.',
    defaultText: 'one day with the S3 profile minio, otherwise 0',
  }),
  s3Domain: setting(HOSTS, [], {
    help:
      'Base domains for virtual-hosted-style requests. With s3.example.org, the bucket photos is served at ' +
      'photos.s3.example.org. If several match, the longest applies.',
  }),
  s3Region: setting(
    matching('NAME', /^[a-z0-9-]{1,64}$/, 'up to 64 lowercase letters, digits or hyphens'),
    'us-east-1',
    { help: 'Region reported to S3 clients. Signatures for any region are accepted.' },
  ),
  stsMaxDuration: setting(seconds(900, 604_800), 43_200, {
    help: 'Longest lifetime that a client may request for temporary credentials.',
  }),
  webhooks: setting(matching('JSON', /^\s*\[.*\]\s*$/s, 'a JSON array'), null, {
    help:
      'Webhooks for bucket notifications: a JSON array of {"name", "endpoint", "authToken", "ca", "timeoutSeconds"}, ' +
      'of which the last three are optional. Use the same value on all nodes.',
    isEnvironmentOnly: true,
  }),
  webhooksFile: setting(FILE, null, { help: 'File of further webhooks, in the format of DHT_WEBHOOKS.' }),
  brokers: setting(matching('JSON', /^\s*\[.*\]\s*$/s, 'a JSON array'), null, {
    help:
      'Message brokers for bucket notifications: a JSON array of {"type", "name", ...}, where the type is kafka, ' +
      'amqp or nats. See docs/guides/notifications.md#message-brokers. Use the same value on all nodes.',
    isEnvironmentOnly: true,
  }),
  brokersFile: setting(FILE, null, { help: 'File of further message brokers, in the format of DHT_BROKERS.' }),
  eventBacklogLimit: setting(integer(100, 100_000_000), 1_000_000, {
    help: 'Undelivered notifications of one bucket, above which its writes fail with SlowDown. No event is dropped.',
  }),
  lifecycleDay: setting(seconds(1, 86_400), 86_400, {
    help:
      'Length of a day in lifecycle rules. Lower it only on a test cluster: even if set on only one node, a lower ' +
      'value deletes real objects early, in every bucket that has an expiration rule.',
  }),
  allowedHosts: setting(HOST_PATTERNS, [], {
    help:
      'Further host names of this node. The website port never serves a site under them. A node without ' +
      'authentication also trusts web pages from these hosts. To stop other websites from using the browser of a ' +
      'visitor, such a node rejects requests for unknown host names, and from pages of other origins. IP addresses, ' +
      'names without a dot, --host, --advertise and the names in the TLS certificate are always known. With ' +
      'authentication, the S3 API does not make this check, and CORS rules alone decide which pages may use it.',
  }),
  trustedProxies: setting(IP_RANGES, [], {
    help:
      'Reverse proxies whose X-Forwarded-For and X-Forwarded-Proto headers determine the client address and ' +
      'scheme.',
  }),
  tlsCertFile: setting(FILE, null, {
    help:
      'PEM certificate for the gateway, followed by any intermediate certificates. Enables HTTPS and requires ' +
      '--tls-key-file. Changes apply to new connections within seconds.',
  }),
  tlsKeyFile: setting(FILE, null, { help: 'PEM private key for --tls-cert-file.' }),
  kubernetesNamespace: setting(KUBERNETES_NAME, null, {
    help:
      'Namespace of this pod. Enables the Kubernetes integration, which reads the desired number of pods and shares ' +
      'the cluster secret and ID through a Secret.',
  }),
  kubernetesStatefulSet: setting(KUBERNETES_NAME, null, {
    help: 'StatefulSet of this pod. --host must then be the pod name, which ends with its ordinal.',
  }),
  kubernetesSecret: setting(KUBERNETES_NAME, null, {
    help:
      'Secret shared by all nodes. The nodes populate its "secret", "clusterId" and "rootKey" entries if they are ' +
      'empty. An existing --cluster-secret-file takes precedence over "secret". A node with a root key of its own, ' +
      'or with --anonymous, does not use "rootKey".',
  }),
  kubernetesSecretDir: setting({ ...FILE, placeholder: 'DIRECTORY' }, null, {
    help:
      'Directory at which --kubernetes-secret is mounted, so that a restart can read the root key without the ' +
      'Kubernetes API. If you give the Helm chart a Secret of your own, the node reads it from the same path with ' +
      '"-supplied" appended. See docs/operations/kubernetes.md.',
  }),
  kubernetesZone: setting(BOOLEAN, false, {
    help:
      'If --zone is empty, read it from the topology.kubernetes.io/zone label of the Kubernetes node that --machine ' +
      'names. Requires permission to get nodes.',
  }),
  leavePolicy: setting(defineEnum('POLICY', ['auto', 'never', 'always']), 'never', {
    help:
      'Whether the node leaves the cluster on a stop signal. "never" keeps its membership for a restart. "auto" ' +
      'leaves only if a StatefulSet scale-down removed its pod. "always" hands off its data and leaves at every ' +
      'stop. If the other nodes cannot take over its data, the node stops and remains a member.',
  }),
  reapAfter: setting(seconds(60, MONTH_SECONDS), 600, {
    help:
      'Time after which a member is removed from the cluster if a StatefulSet scale-down deleted its pod before it ' +
      'could leave. For members that are down for other reasons, see --out-after.',
  }),
  drainDelay: setting(seconds(0, 300), 0, {
    help:
      'Time that the gateway keeps serving after a stop signal while reporting not ready, so that load balancers ' +
      'can deregister it.',
  }),
  httpDrain: setting(seconds(0, 3600), 3, { help: 'Grace period for in-flight requests at shutdown.' }),
  httpConnectionsMax: setting(integer(1, 1_000_000), null, {
    help:
      'Maximum concurrent gateway connections. At the limit, the client with the most idle connections loses ' +
      'one. The open file limit (ulimit -n) may reduce this value. With TLS, allow 250 KiB of memory per ' +
      'connection.',
    defaultText: `${DEFAULT_HTTP_CONNECTIONS}, or ${DEFAULT_HTTPS_CONNECTIONS} with TLS (shared with --website-port)`,
  }),
  httpRequestsMax: setting(integer(1, 100_000), 1024, {
    help:
      'Maximum concurrent object requests, capped at 75% of the connection limit. Excess requests get 503 with ' +
      'Retry-After. One user, or all anonymous clients together, may use at most 75% of the limit. Allow 256 KiB ' +
      'of memory per request, because a stalled download buffers that much.',
  }),
  driveProcesses: setting(integer(1, 1000), null, {
    help:
      'Number of processes that run the nodes of a host with several drives. It is at most the number of drives. ' +
      'Fewer processes need less CPU time and memory, and more can use more cores. It has no effect with one drive.',
    defaultText: '1 with up to two cores, otherwise one for each core',
  }),
  hashThreads: setting(integer(0, 64), null, {
    help:
      'Maximum byte threads of each process. They serve the S3 connections and the transfers between nodes, hash ' +
      'and encrypt uploads, and recompute missing shards. They start when needed, and exit once they have no work ' +
      'or connections. With 0, the main thread does that work. If this is not set, a process with fewer than three ' +
      'cores keeps its connections on the main thread, where small requests cost less.',
    defaultText: "the process's share of the cores minus 1, at most 4, and fewer with little memory",
  }),
  indexMemory: setting(integer(16, 99_999_999, 'MIB'), null, {
    help:
      'Size of the index cache, in MiB. It affects speed, and does not limit the number of objects. The drives of a ' +
      'host share it, and each gets at least 16.',
    defaultText: 'a third of the host or container memory that the processes leave',
  }),
  diskReserve: setting(integer(64, 99_999_999, 'MIB'), null, {
    help:
      'Free space to keep on each file system for deletes and compaction, in MiB. With less free space, new uploads ' +
      'fail with 507. The node raises the reserve if it needs more; see docs/reference/file-systems.md#space-levels.',
    defaultText: '1024, or 8% of a volume below 12.5 GiB',
  }),
  metricsBuckets: setting(integer(0, 1000), 0, {
    help:
      'Name buckets in the metrics even without credentials, so that anyone who can reach the admin port can read ' +
      'the names. This many of the largest buckets are named, and as many (at most 100) of the busiest and of those ' +
      'nearest their quota. With 0, only a scrape with credentials sees names, 20 of each. Set the same value on ' +
      'all nodes.',
  }),
  metricsTokenFile: setting(FILE, null, {
    help:
      'File containing a bearer token of at least 32 characters, with which a scrape of /metrics on the admin port ' +
      'sees bucket names. It permits nothing else. The file is reloaded when it changes, and may be missing at first.',
  }),
  metricsPerPeer: setting(BOOLEAN, false, {
    help:
      'Export two metrics about each other node: the time since the last contact, and how strongly this node ' +
      'suspects that it is down. In a cluster of n nodes, each of these metrics has n^2 series.',
  }),
  logLevel: setting(defineEnum('LEVEL', ['debug', 'info', 'warn', 'error']), 'info', { help: 'Minimum log level.' }),
  auditLog: setting({ ...FILE, allowedValues: 'a path or "-"' }, null, {
    help:
      'Audit log file, or "-" for standard output. Records one JSON line for every write, denied request, console ' +
      'sign-in and lifecycle deletion. The format is described in docs/operations/audit-log.md.',
  }),
  auditReads: setting(BOOLEAN, false, {
    help: 'Also record authorized reads and listings in the audit log. Has no effect without --audit-log.',
  }),
  logFormat: setting(defineEnum('FORMAT', ['auto', 'json', 'text']), 'auto', {
    help: 'Log format. "auto" selects text on a terminal and JSON lines otherwise.',
  }),
});

export type NodeSettings = Readonly<z.output<typeof settingsSchema>> & {
  /** The settings that come from a flag or a variable instead of their default. */
  readonly explicitKeys?: readonly string[];
  /** Set by a supervisor: how many of its drives are on the file system of this one. */
  readonly directoryCount?: number;
  /** Set by a supervisor: the number of its node processes, and of the drives in this node's. */
  readonly processCount?: number;
  readonly drivesInProcess?: number;
  /** Set by a supervisor. See `listPlannedNodes`. */
  readonly listedNodes?: readonly string[];
  /** Set by a supervisor that has enrolled: the text of the drive's secret file, even if it could not be written. */
  readonly storedSecret?: string | null;
  /** Set by `dht server`. */
  readonly certificates?: CertificateSettings;
};

export const DEFAULT_SETTINGS: NodeSettings = settingsSchema.parse({});

export interface Setting extends SettingMetadata {
  readonly key: string;
  /** The flag without its leading dashes, or null for an environment-only setting. */
  readonly flag: string | null;
  readonly environment: string;
}

export const SETTINGS: readonly Setting[] = Object.entries(settingsSchema.shape).map(([key, field]) => {
  const details = metadata.get(field);
  assert(details !== undefined, 'every field must be created with setting()');
  const words = key.split(/(?=[A-Z])/);
  const flag = details.isEnvironmentOnly ? null : words.join('-').toLowerCase();
  return { ...details, key, flag, environment: `DHT_${words.join('_').toUpperCase()}` };
});
