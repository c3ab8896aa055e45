/**
 * The one catalogue of settings: flag, environment name, default, unit, what is allowed, and how the text becomes a
 * value. The parser, `--help` and docs/reference/settings.md all follow from it, so none of them
 * can lag behind another.
 *
 * The mapped type makes the compiler ask for an entry for every field of NodeSettings, and for the right kind of value.
 */
import { isInRange } from '../../model/access/ip-range.ts';
import { CLUSTER_SECRET_BYTES_MIN } from '../../common/domain/limits.ts';
import { addressText, isSameAddress, parseAddress, type NodeAddress } from '../../common/domain/node-address.ts';
import { PROTOCOL_VERSIONS } from '../../common/domain/protocol-versions.ts';
import { KEY_BITS_MAX, KEY_BITS_MIN } from '../../common/domain/ring-position.ts';
import { isHost } from './host-name.ts';
import { LEAVE_POLICIES, LOG_FORMATS, LOG_LEVELS, type NodeSettings } from './node-settings.ts';

export interface Setting<T> {
  /** Null: only from the environment (a secret doesn't belong where `ps` shows it). */
  readonly flag: string | null;
  readonly environment: string;
  /** value: one text. list: repeatable flag, commas in the environment. switch: a flag without a value. */
  readonly arity: 'value' | 'list' | 'switch';
  /** Stands for the value in the help. */
  readonly placeholder: string;
  readonly default: T;
  /** The default as the help shows it; may be a rule ("host:port"). */
  readonly defaultText: string;
  readonly unit: string;
  /** What is allowed, in words that end an error message. */
  readonly allowed: string;
  readonly help: string;
  /** The text's value; undefined when it is not allowed. */
  parse(text: string): T | undefined;
}

export type SettingsCatalogue = { readonly [K in keyof NodeSettings]: Setting<NodeSettings[K]> };

export const HTTP_CONNECTIONS_DEFAULT = 4096;
/** Lower, because OpenSSL buffers a ClientHello of up to 128 KiB and Node cannot limit that: 250 KiB per connection. */
export const HTTPS_CONNECTIONS_DEFAULT = 1536;

const PORT_MAX = 65_535;
const REPLICAS_MAX = 9;
const TOKENS_MAX = 256;
const CANDIDATES_MAX = 64;
const BOOTSTRAP_MAX = 100;
/** A month: longer means never. */
const OUT_AFTER_MAX = 2_592_000;
const SECRET_CHARACTERS_MAX = 4096;

function integer(min: number, max: number): { readonly allowed: string; parse(text: string): number | undefined } {
  return {
    allowed: `an integer from ${min} to ${max}`,
    parse(text) {
      const value = /^\d{1,9}$/.test(text) ? Number(text) : NaN;
      return value >= min && value <= max ? value : undefined;
    },
  };
}

function oneOf<T extends string>(
  values: readonly T[],
): { readonly allowed: string; parse(text: string): T | undefined } {
  return { allowed: `one of ${values.join(', ')}`, parse: (text) => values.find((value) => value === text) };
}

function nonEmpty(allowed: string): { readonly allowed: string; parse(text: string): string | undefined } {
  return { allowed, parse: (text) => (text.length > 0 && !text.includes('\0') ? text : undefined) };
}

const port = {
  unit: 'port',
  arity: 'value',
  placeholder: 'PORT',
  ...integer(0, PORT_MAX),
  allowed: `a port from 0 (any free one) to ${PORT_MAX}`,
} as const;

const host = {
  unit: 'name',
  arity: 'value',
  placeholder: 'HOST',
  allowed: 'a host name or an IP address, without a port',
  parse: (text: string): string | undefined => (isHost(text) ? text : undefined),
} as const;

const kubernetesName = {
  unit: 'name',
  arity: 'value',
  placeholder: 'NAME',
  default: null,
  defaultText: 'none',
  allowed: 'the name of a Kubernetes object: lower-case letters, digits, dashes and dots',
  parse: (text: string): string | undefined =>
    /^[a-z0-9](?:[a-z0-9.-]{0,251}[a-z0-9])?$/.test(text) ? text : undefined,
} as const;

const onOff = {
  unit: 'switch',
  arity: 'switch',
  placeholder: '',
  allowed: 'true or false',
  parse: (text: string): boolean | undefined => (text === 'true' ? true : text === 'false' ? false : undefined),
} as const;

function nodeAddress(text: string): NodeAddress | undefined {
  const address = parseAddress(text);
  return address !== null && isHost(address.host) ? address : undefined;
}

function addressList(text: string): readonly NodeAddress[] | undefined {
  const addresses: NodeAddress[] = [];
  for (const part of text.split(',')) {
    // As in "a:7400,b:7400,", which scripts make.
    if (part.trim() === '') continue;
    const address = nodeAddress(part.trim());
    if (address === undefined || address.port === 0) return undefined;
    if (!addresses.some((known) => isSameAddress(addressText(known), addressText(address)))) addresses.push(address);
  }
  return addresses.length === 0 ? undefined : addresses;
}

function bucketList(text: string): readonly string[] | undefined {
  const names = text.split(',').map((name) => name.trim());
  return names.every((name) => /^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/.test(name)) ? names : undefined;
}

const ALLOWED_HOST = /^(?:\*|(?:\*\.)?[A-Za-z0-9_][A-Za-z0-9._-]{0,252})$/;

function hostList(text: string): readonly string[] | undefined {
  const hosts = text.split(',').map((host) => host.trim());
  return hosts.every((host) => ALLOWED_HOST.test(host)) ? hosts : undefined;
}

function parseIpRanges(text: string): readonly string[] | undefined {
  const ranges = text.split(',').map((range) => range.trim());
  // A range is well-formed exactly if it contains its own base address.
  return ranges.every((range) => isInRange(range.split('/')[0] ?? '', range)) ? ranges : undefined;
}

export const SETTINGS: SettingsCatalogue = {
  host: {
    ...host,
    flag: 'host',
    environment: 'DHT_HOST',
    default: 'localhost',
    defaultText: 'localhost',
    help: "The ring address's host: with the port it names the node, gives its key and its directory.",
  },
  port: {
    ...port,
    flag: 'port',
    environment: 'DHT_PORT',
    default: 7400,
    defaultText: '7400',
    help: 'The ring port, where peers connect.',
  },
  advertise: {
    flag: 'advertise',
    environment: 'DHT_ADVERTISE',
    arity: 'value',
    placeholder: 'HOST:PORT',
    default: null,
    defaultText: 'host:port',
    unit: 'address',
    allowed: 'host:port',
    help: 'The address that peers dial, when it differs from host and port.',
    parse: nodeAddress,
  },
  listen: {
    ...host,
    flag: 'listen',
    environment: 'DHT_LISTEN',
    default: null,
    defaultText: 'loopback when host is loopback, else all',
    help: 'The interface to bind for peers.',
  },
  httpListen: {
    ...host,
    flag: 'http-listen',
    environment: 'DHT_HTTP_LISTEN',
    default: null,
    defaultText: 'loopback when host is loopback, else all',
    help: 'The interface to bind for the gateway.',
  },
  adminListen: {
    ...host,
    flag: 'admin-listen',
    environment: 'DHT_ADMIN_LISTEN',
    default: null,
    defaultText: 'loopback',
    help: 'The interface to bind for the admin port. Off loopback every POST there needs the admin token.',
  },
  httpPort: {
    ...port,
    flag: 'http-port',
    environment: 'DHT_HTTP_PORT',
    default: 8080,
    defaultText: '8080',
    help: 'The gateway port: put, get and delete objects.',
  },
  adminPort: {
    ...port,
    flag: 'admin-port',
    environment: 'DHT_ADMIN_PORT',
    default: 9464,
    defaultText: '9464',
    help: 'The admin port: health, metrics, node and ring control.',
  },
  consolePort: {
    ...port,
    flag: 'console-port',
    environment: 'DHT_CONSOLE_PORT',
    default: 0,
    defaultText: '0',
    help:
      'The port of the console, a page for people, bound like the gateway. 0: 9080 if it is free, or else any other, ' +
      'which the log names.',
  },
  publicUrl: {
    unit: 'URL',
    arity: 'value',
    placeholder: 'URL',
    flag: 'public-url',
    environment: 'DHT_PUBLIC_URL',
    default: null,
    defaultText: "the console's host with the gateway's port",
    allowed: 'an address such as https://files.example.com, without a path',
    parse: (text) => (/^https?:\/\/[^/?#\s]+\/?$/.test(text) ? text.replace(/\/$/, '') : undefined),
    help: 'Where clients reach the gateway, for the links to files that the console makes.',
  },
  probePort: {
    ...port,
    flag: 'probe-port',
    environment: 'DHT_PROBE_PORT',
    default: null,
    defaultText: 'none',
    help:
      'A port for the probes of Kubernetes: /livez, /readyz and /startupz say yes or no there, whatever happens on ' +
      'the admin port. Bound like the ring port.',
  },
  dataDir: {
    flag: 'data-dir',
    environment: 'DHT_DATA_DIR',
    arity: 'value',
    placeholder: 'DIRECTORY',
    default: './data',
    defaultText: './data',
    unit: 'path',
    help: "Where data goes; the node's own files are in DIRECTORY/<host>_<port>/.",
    ...nonEmpty('a path'),
  },
  join: {
    flag: 'join',
    environment: 'DHT_JOIN',
    arity: 'list',
    placeholder: 'HOST:PORT',
    default: [],
    defaultText: 'none',
    unit: 'addresses',
    allowed: 'host:port with a port from 1 to 65535 (repeat the flag, or separate by commas)',
    help: 'Nodes of the ring to join; any one that answers is enough.',
    parse: addressList,
  },
  bootstrapExpect: {
    flag: 'bootstrap-expect',
    environment: 'DHT_BOOTSTRAP_EXPECT',
    arity: 'value',
    placeholder: 'COUNT',
    default: 1,
    defaultText: '1',
    unit: 'nodes',
    help:
      'The initial names are the first COUNT of --join, the same list on each node, itself included; all have to ' +
      'be seen empty before a ring is founded.',
    ...integer(1, BOOTSTRAP_MAX),
  },
  noJoin: {
    ...onOff,
    flag: 'no-join',
    environment: 'DHT_NO_JOIN',
    default: false,
    defaultText: 'false',
    help: 'Stay alone until told by POST /v1/node/join. Otherwise an empty node without --join founds its own ring.',
  },
  replicas: {
    flag: 'replicas',
    environment: 'DHT_REPLICAS',
    arity: 'value',
    placeholder: 'COUNT',
    default: 3,
    defaultText: '3',
    unit: 'copies',
    help: 'Copies kept of each object. Taken by the founder; a joining node takes the value of its ring.',
    ...integer(1, REPLICAS_MAX),
  },
  keyBits: {
    flag: 'key-bits',
    environment: 'DHT_KEY_BITS',
    arity: 'value',
    placeholder: 'M',
    default: KEY_BITS_MAX,
    defaultText: String(KEY_BITS_MAX),
    unit: 'bits',
    help: 'M: the ring has 2^M positions. Taken by the founder.',
    ...integer(KEY_BITS_MIN, KEY_BITS_MAX),
  },
  tokens: {
    flag: 'tokens',
    environment: 'DHT_TOKENS',
    arity: 'value',
    placeholder: 'COUNT',
    default: 16,
    defaultText: '16',
    unit: 'positions',
    help: 'Positions of each node on the ring: more balance better, fewer move in larger pieces. Taken by the founder.',
    ...integer(1, TOKENS_MAX),
  },
  candidates: {
    flag: 'candidates',
    environment: 'DHT_CANDIDATES',
    arity: 'value',
    placeholder: 'COUNT',
    default: 8,
    defaultText: '8',
    unit: 'positions',
    help: 'Positions tried for each token, of which the best balanced is kept. Taken by the founder.',
    ...integer(1, CANDIDATES_MAX),
  },
  zone: {
    flag: 'zone',
    environment: 'DHT_ZONE',
    arity: 'value',
    placeholder: 'NAME',
    default: '',
    defaultText: 'none',
    unit: 'name',
    allowed: 'up to 63 letters, digits, dots, dashes and underscores',
    help: 'Where the node stands; copies go to different zones while there are enough.',
    parse: (text) => (/^[A-Za-z0-9._-]{1,63}$/.test(text) ? text : undefined),
  },
  outAfter: {
    flag: 'out-after',
    environment: 'DHT_OUT_AFTER',
    arity: 'value',
    placeholder: 'SECONDS',
    default: 600,
    defaultText: '600',
    unit: 'seconds',
    help:
      'How long a member is down until the others take it out of the ring and copy its data again, if enough ' +
      'others are up; 0: never. The same on every node.',
    ...integer(0, OUT_AFTER_MAX),
  },
  protocolMax: {
    flag: 'protocol-max',
    environment: 'DHT_PROTOCOL_MAX',
    arity: 'value',
    placeholder: 'VERSION',
    default: PROTOCOL_VERSIONS.max,
    defaultText: String(PROTOCOL_VERSIONS.max),
    unit: 'version',
    help:
      'The highest version of the peer protocol that this node speaks. Lower it to the version of the oldest node ' +
      'before an upgrade that may have to be taken back; otherwise each two nodes agree by themselves.',
    ...integer(PROTOCOL_VERSIONS.min, PROTOCOL_VERSIONS.max),
  },
  clusterSecret: {
    flag: null,
    environment: 'DHT_CLUSTER_SECRET',
    arity: 'value',
    placeholder: 'TEXT',
    default: null,
    defaultText: 'none',
    unit: 'text',
    allowed: `text of ${CLUSTER_SECRET_BYTES_MIN} to ${SECRET_CHARACTERS_MAX} bytes`,
    help: 'The cluster secret itself; it authenticates and encrypts the traffic between nodes.',
    parse: parseSecret,
  },
  clusterSecretFile: {
    flag: 'cluster-secret-file',
    environment: 'DHT_CLUSTER_SECRET_FILE',
    arity: 'value',
    placeholder: 'FILE',
    default: null,
    defaultText: 'on loopback cluster-secret in the data directory',
    unit: 'path',
    help:
      `A file with the cluster secret, ${CLUSTER_SECRET_BYTES_MIN} bytes or more, such as openssl rand -hex 32 ` +
      'makes it. Needed off loopback; on loopback the first node of a ring makes it.',
    ...nonEmpty('a path'),
  },
  insecureTransport: {
    ...onOff,
    flag: 'insecure-transport',
    environment: 'DHT_INSECURE_TRANSPORT',
    default: false,
    defaultText: 'false',
    help: 'Plain TCP between the nodes, without a secret: for debugging, or inside a mesh that encrypts.',
  },
  gatewayTokensFile: {
    flag: 'gateway-tokens-file',
    environment: 'DHT_GATEWAY_TOKENS_FILE',
    arity: 'value',
    placeholder: 'FILE',
    default: null,
    defaultText: 'none',
    unit: 'path',
    help:
      'A file with one name:token a line, each token of 16 random characters or more; requests for objects, and ' +
      'for all on the admin port but health and metrics, then need one of them (Authorization: Bearer). For S3 the ' +
      'name is the access key and the token its secret. Whoever has the token named first may do everything, others ' +
      'all but run the ring and manage users. A replaced file is in use within seconds.',
    ...nonEmpty('a path'),
  },
  rootAccessKey: {
    flag: null,
    environment: 'DHT_ROOT_ACCESS_KEY',
    arity: 'value',
    placeholder: 'TEXT',
    default: null,
    defaultText: 'none',
    unit: 'text',
    allowed: '3 to 128 letters, digits and _ . -',
    help:
      'The access key that may do everything, the same on all nodes. With one, nobody gets in without a key; other ' +
      'users and keys are made with it.',
    parse: (text) => (/^[A-Za-z0-9_.-]{3,128}$/.test(text) ? text : undefined),
  },
  rootSecretKey: {
    flag: null,
    environment: 'DHT_ROOT_SECRET_KEY',
    arity: 'value',
    placeholder: 'TEXT',
    default: null,
    defaultText: 'none',
    unit: 'text',
    allowed: '8 to 128 characters of ASCII without spaces',
    help: 'The secret that belongs to DHT_ROOT_ACCESS_KEY.',
    parse: (text) => (/^[\x21-\x7e]{8,128}$/.test(text) ? text : undefined),
  },
  anonymous: {
    ...onOff,
    flag: 'anonymous',
    environment: 'DHT_ANONYMOUS',
    default: false,
    defaultText: 'false',
    help:
      'Lets everybody in at this node although other nodes have a root key. Without it, a node that is started ' +
      'without keys lets in only who has one, once the ring has had a root key.',
  },
  usersFile: {
    flag: 'users-file',
    environment: 'DHT_USERS_FILE',
    arity: 'value',
    placeholder: 'FILE',
    default: null,
    defaultText: 'none',
    unit: 'path',
    help:
      'A file with users that are made at the start where they are not there yet: a JSON list of {"name", "grants": ' +
      '[{"resource": "photos/", "rights": ["list", "read"]}], "keys": [{"accessKey", "secretKey"}]}.',
    ...nonEmpty('a path'),
  },
  rootKeyFile: {
    flag: 'root-key-file',
    environment: 'DHT_ROOT_KEY_FILE',
    arity: 'value',
    placeholder: 'FILE',
    default: null,
    defaultText: 'none',
    unit: 'path',
    help: 'A file with ACCESS_KEY:SECRET_KEY, in place of the two variables.',
    ...nonEmpty('a path'),
  },
  buckets: {
    flag: 'buckets',
    environment: 'DHT_BUCKETS',
    arity: 'list',
    placeholder: 'NAME',
    default: [],
    defaultText: 'none',
    unit: 'names',
    allowed: 'names of buckets: 3 to 63 lower-case letters, digits, dots and dashes (repeat the flag, or commas)',
    help: 'Buckets that are made at the start where they are not there yet.',
    parse: bucketList,
  },
  s3Domain: {
    ...host,
    flag: 's3-domain',
    environment: 'DHT_S3_DOMAIN',
    default: null,
    defaultText: 'none',
    help: 'The name below which each bucket is a host of its own, as photos.s3.example.org is of s3.example.org.',
  },
  s3Region: {
    flag: 's3-region',
    environment: 'DHT_S3_REGION',
    arity: 'value',
    placeholder: 'NAME',
    default: 'us-east-1',
    defaultText: 'us-east-1',
    unit: 'name',
    allowed: 'up to 64 lower-case letters, digits and dashes',
    help: 'The region that S3 clients are told. They may sign for any.',
    parse: (text) => (/^[a-z0-9-]{1,64}$/.test(text) ? text : undefined),
  },
  lifecycleDay: {
    flag: 'lifecycle-day',
    environment: 'DHT_LIFECYCLE_DAY',
    arity: 'value',
    placeholder: 'SECONDS',
    default: 86_400,
    defaultText: '86400',
    unit: 'seconds',
    help: 'How long a day of a lifecycle rule lasts: for trying rules out, and for tests.',
    ...integer(1, 86_400),
  },
  allowedHosts: {
    flag: 'allowed-hosts',
    environment: 'DHT_ALLOWED_HOSTS',
    arity: 'list',
    placeholder: 'HOST',
    default: [],
    defaultText: 'none',
    unit: 'names',
    allowed:
      'host names without a port, "*.example.org" for all below one, or "*" for any (repeat the flag, or ' +
      'separate by commas)',
    help:
      'By which names browsers and programs without a token may call this node, beside IP addresses, names without ' +
      'a dot, --host, --advertise and those in its certificate. Web pages of these hosts may use it too, and pages ' +
      'of no others.',
    parse: hostList,
  },
  trustedProxies: {
    flag: 'trusted-proxies',
    environment: 'DHT_TRUSTED_PROXIES',
    arity: 'list',
    placeholder: 'CIDR',
    default: [],
    defaultText: 'none',
    unit: 'addresses',
    allowed: 'IP addresses or CIDR ranges such as 10.0.0.0/8 (repeat the flag, or separate by commas)',
    help: 'Reverse proxies whose X-Forwarded-For and X-Forwarded-Proto headers give the client address and scheme.',
    parse: parseIpRanges,
  },
  tlsCertFile: {
    flag: 'tls-cert-file',
    environment: 'DHT_TLS_CERT_FILE',
    arity: 'value',
    placeholder: 'FILE',
    default: null,
    defaultText: 'none',
    unit: 'path',
    help:
      'The certificate of the gateway as PEM, with those between it and the authority behind it; the gateway port ' +
      'then speaks HTTPS. Needs --tls-key-file. A replaced pair of files is in use within seconds, for new ' +
      'connections.',
    ...nonEmpty('a path'),
  },
  tlsKeyFile: {
    flag: 'tls-key-file',
    environment: 'DHT_TLS_KEY_FILE',
    arity: 'value',
    placeholder: 'FILE',
    default: null,
    defaultText: 'none',
    unit: 'path',
    help: 'The private key of that certificate, as PEM.',
    ...nonEmpty('a path'),
  },
  kubernetesNamespace: {
    ...kubernetesName,
    flag: 'kubernetes-namespace',
    environment: 'DHT_KUBERNETES_NAMESPACE',
    help:
      'The namespace of this pod. With it the node asks the Kubernetes API how many nodes are wanted, and shares ' +
      'secret and identity of the ring through a Secret.',
  },
  kubernetesStatefulSet: {
    ...kubernetesName,
    flag: 'kubernetes-stateful-set',
    environment: 'DHT_KUBERNETES_STATEFUL_SET',
    help: 'The StatefulSet of this pod; --host is then the name of the pod, which ends with its ordinal.',
  },
  kubernetesSecret: {
    ...kubernetesName,
    flag: 'kubernetes-secret',
    environment: 'DHT_KUBERNETES_SECRET',
    help:
      'The Secret that all nodes of the installation share. Its entries secret and clusterId are filled by the ' +
      'nodes when they are empty; a cluster secret file that exists goes before the entry.',
  },
  kubernetesTokens: {
    ...onOff,
    flag: 'kubernetes-tokens',
    environment: 'DHT_KUBERNETES_TOKENS',
    default: false,
    defaultText: 'false',
    help:
      "As long as the --gateway-tokens-file isn't there, the tokens are the entry tokens of --kubernetes-secret. A " +
      'node fills it when it is empty: with a first token, or with anonymous (the gateway needs no token) where a ' +
      'ring is recorded that was founded without.',
  },
  leavePolicy: {
    flag: 'leave-policy',
    environment: 'DHT_LEAVE_POLICY',
    arity: 'value',
    placeholder: 'POLICY',
    default: 'never',
    defaultText: 'never',
    unit: 'policy',
    help:
      'What a signal to end means. never: a restart. auto: the node leaves when its StatefulSet says that its ' +
      'ordinal is not wanted any more, else a restart. always: it leaves.',
    ...oneOf(LEAVE_POLICIES),
  },
  reapAfter: {
    flag: 'reap-after',
    environment: 'DHT_REAP_AFTER',
    arity: 'value',
    placeholder: 'SECONDS',
    default: 600,
    defaultText: '600',
    unit: 'seconds',
    help: 'How long a member is down, and its ordinal beyond those wanted, until the others remove it.',
    ...integer(60, OUT_AFTER_MAX),
  },
  drainDelay: {
    flag: 'drain-delay',
    environment: 'DHT_DRAIN_DELAY',
    arity: 'value',
    placeholder: 'SECONDS',
    default: 0,
    defaultText: '0',
    unit: 'seconds',
    help: 'How long the gateway goes on after a signal to end, not ready any more, so that load balancers hear of it.',
    ...integer(0, 300),
  },
  httpDrain: {
    flag: 'http-drain',
    environment: 'DHT_HTTP_DRAIN',
    arity: 'value',
    placeholder: 'SECONDS',
    default: 3,
    defaultText: '3',
    unit: 'seconds',
    help: 'How long requests under way get to end when the node stops.',
    ...integer(0, 3600),
  },
  httpConnectionsMax: {
    flag: 'http-connections-max',
    environment: 'DHT_HTTP_CONNECTIONS_MAX',
    arity: 'value',
    placeholder: 'COUNT',
    default: null,
    defaultText: `${HTTP_CONNECTIONS_DEFAULT}, or ${HTTPS_CONNECTIONS_DEFAULT} with TLS`,
    unit: 'connections',
    help:
      'Client connections to the gateway at a time; when they run out the longest idle one is closed for a new ' +
      'one. The limit of open files (ulimit -n) may allow fewer. With TLS, allow 250 KiB of memory for each.',
    ...integer(1, 1_000_000),
  },
  httpRequestsMax: {
    flag: 'http-requests-max',
    environment: 'DHT_HTTP_REQUESTS_MAX',
    arity: 'value',
    placeholder: 'COUNT',
    default: 1024,
    defaultText: '1024',
    unit: 'requests',
    help:
      'Object requests served at a time, each with up to 128 KiB in memory; further ones are answered 503 with ' +
      'Retry-After. One client, a user or an address, gets three quarters of them at most. ' +
      'Never more than three quarters of the connections.',
    ...integer(1, 100_000),
  },
  indexMemory: {
    flag: 'index-memory',
    environment: 'DHT_INDEX_MEMORY',
    arity: 'value',
    placeholder: 'MIB',
    default: null,
    defaultText: 'half of the memory of the container or the machine',
    unit: 'MiB',
    help:
      'Memory for the index of all names: for each object that the node has a copy of about 80 bytes, and the part ' +
      "of its name that its neighbours in the order of names don't share. From 80 % on new names are refused (507); " +
      'replacing and deleting go on.',
    ...integer(16, 99_999_999),
  },
  metricsPerPeer: {
    ...onOff,
    flag: 'metrics-per-peer',
    environment: 'DHT_METRICS_PER_PEER',
    default: false,
    defaultText: 'false',
    help:
      'Also show, for each other member, how much this node suspects it and when it last heard from it: in a ring ' +
      'of n nodes n times n series of each.',
  },
  logLevel: {
    flag: 'log-level',
    environment: 'DHT_LOG_LEVEL',
    arity: 'value',
    placeholder: 'LEVEL',
    default: 'info',
    defaultText: 'info',
    unit: 'level',
    help: 'The least level that is logged.',
    ...oneOf(LOG_LEVELS),
  },
  auditLog: {
    flag: 'audit-log',
    environment: 'DHT_AUDIT_LOG',
    arity: 'value',
    placeholder: 'FILE',
    default: null,
    defaultText: 'none',
    unit: 'path',
    help:
      'Writes a JSON line to this file for every write, denied request, console sign-in and lifecycle deletion; "-" ' +
      'is standard output. The format is in docs/operations/audit-log.md.',
    ...nonEmpty('a path, or "-"'),
  },
  auditReads: {
    ...onOff,
    flag: 'audit-reads',
    environment: 'DHT_AUDIT_READS',
    default: false,
    defaultText: 'false',
    help: 'Also writes permitted reads and listings to the audit log. Has no effect without --audit-log.',
  },
  logFormat: {
    flag: 'log-format',
    environment: 'DHT_LOG_FORMAT',
    arity: 'value',
    placeholder: 'FORMAT',
    default: 'auto',
    defaultText: 'auto',
    unit: 'format',
    help: 'JSON lines, or text to read; auto is text on a terminal.',
    ...oneOf(LOG_FORMATS),
  },
};

function parseSecret(text: string): string | undefined {
  const bytes = Buffer.byteLength(text);
  return bytes >= CLUSTER_SECRET_BYTES_MIN && bytes <= SECRET_CHARACTERS_MAX ? text : undefined;
}

/** Environment names that belong to the command line, not to a node. */
export const COMMAND_LINE_ENVIRONMENT: readonly string[] = ['DHT_URL', 'DHT_ADMIN_URL', 'DHT_TOKEN', 'DHT_TOKEN_FILE'];
