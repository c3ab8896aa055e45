/** Translates the command line and variables of `minio server` into the settings of one host. Writes nothing. */
import { posix } from 'node:path';
import type { CertificateSettings } from '../../../common/domain/settings/certificate-settings.ts';
import type { Environment } from '../../../config/parse-settings.ts';
import { isBucketName } from '../../../common/domain/identity/bucket-name.ts';
import { CANNED_POLICIES, toCannedPolicy } from '../../../iam/access/anonymous-policy.ts';
import type { Credential } from '../../../iam/identity/identities.ts';
import { readCertsDirectory } from './certs-directory.ts';
import { readAutoEncryption, readKmsKey } from './kms-variables.ts';
import { translateOpenId } from './openid-variables.ts';
import { hasOwnRootKey, readRootKey } from './root-credentials.ts';
import { parseListenAddress, type ListenAddress, type ServerArguments } from './server-arguments.ts';
import { planHosts, selectHost, translateHost, type DrivesPlan, type LocateHost } from './server-drives.ts';
import { ServerEnvironment } from './server-environment.ts';
import { rejectSetting } from './server-error.ts';
import type { ServerFiles } from './server-files.ts';
import { DEFAULT_PEER_PORT, DEFAULT_PORT, parseDeployment, type Deployment } from './server-hosts.ts';
import type { InitialBucket, ServerOptions } from './server-options.ts';
import { inspectVolume, inspectVolumes, type ServerVolume } from './server-volume.ts';
import { readRedundancy } from './storage-class.ts';
import { translateNotifyTargets } from './notify-variables.ts';

const DEFAULT_CONSOLE_PORT = 9001;
/** With another S3 port, the peer port is derived from it, in a range below the ephemeral ports. */
const DERIVED_PEER_PORTS = { first: 20_000, count: 10_000 };
const ALL_INTERFACES = '::';
/** A shorter expiry or interval would only keep the node busy. */
const MIN_CLEANUP_MS = 1_000;

/** The options that every `dht server` has. */
const MINIO_OPTIONS = {
  command: 'server',
  mayReuseRootKey: true,
  checksKmsKey: true,
  marksDecommissioned: true,
  defaultWeight: 'default-size',
} as const satisfies Partial<ServerOptions>;
const SECRET_FILE_VARIABLES = ['MINIO_KMS_SECRET_KEY_FILE', 'MINIO_CONFIG_ENV_FILE'];

export interface ServerPlan {
  /** The DHT_* variables for the settings parser. They include the flags. */
  readonly environment: Environment;
  /** Null if DHT_* variables provide the root key. MinIO accepts more characters than those do. */
  readonly rootKey: Credential | null;
  readonly options: ServerOptions;
  readonly certificates: CertificateSettings;
  /** Null for a single directory, whose node needs no supervisor. */
  readonly drives: DrivesPlan | null;
  /** Whether a conversion, or a check of MinIO's files, must precede the nodes. */
  readonly isFromMinio: boolean;
  readonly warnings: readonly string[];
}

interface Inputs {
  readonly flags: ServerArguments['flags'];
  readonly environment: ServerEnvironment;
  readonly files: ServerFiles;
  readonly warnings: string[];
}

/** @throws DhtError DHT_ERR_SETTING_INVALID or DHT_ERR_DATA_DIR_FOREIGN, or the error of an unreadable directory. */
export async function planServer(
  args: ServerArguments,
  variables: Environment,
  files: ServerFiles,
  locate: LocateHost = () => rejectSetting('cannot tell which of the hosts this is'),
): Promise<ServerPlan> {
  const environment = await ServerEnvironment.load(variables, files, args.nodeFlags);
  const inputs: Inputs = { flags: args.flags, environment, files, warnings: [...args.warnings] };
  const gateway = readAddress(inputs, 'address', 'DHT_HTTP_PORT') ?? { host: null, port: DEFAULT_PORT };
  const deployment = parseDeployment(findDriveArguments(args, inputs), gateway.port);
  const kmsKey = await readKmsKey(environment, files);
  const { volumes, identity, parity, drives } = await planStorage({ ...inputs, kmsKey }, deployment, gateway, locate);
  const rootKey = await requireRootKey(inputs);
  const webConsole = readConsoleAddress(inputs, gateway);
  const httpListen =
    args.nodeFlags['DHT_HTTP_LISTEN'] ?? gateway.host ?? environment.variables['DHT_HTTP_LISTEN'] ?? ALL_INTERFACES;
  const { defaultPair, certificates } = await readCertificates(inputs);
  const translated = {
    ...identity,
    DHT_ADMIN_PORT: environment.variables['DHT_ADMIN_PORT'] ?? (mayShareMachine(gateway) ? '0' : undefined),
    ...translateVariables(inputs),
    ...(await translateNotifyTargets(inputs)),
    DHT_TLS_CERT_FILE: defaultPair?.certFile,
    DHT_TLS_KEY_FILE: defaultPair?.keyFile,
    // The default image sets such variables for `dht node`, so they must not move the data or widen a listener.
    DHT_DATA_DIR: volumes.map(({ dataDirectory }) => dataDirectory).join(','),
    DHT_HTTP_LISTEN: httpListen,
    DHT_HTTP_PORT: String(gateway.port),
    DHT_CONSOLE_PORT: String(webConsole?.port ?? 0),
  };
  const options: ServerOptions = {
    ...MINIO_OPTIONS,
    consoleListen: webConsole && (webConsole.host ?? httpListen),
    consoleRedirect: readConsoleRedirect(environment, webConsole !== null),
    corsOrigins: readCorsOrigins(environment),
    staleUploads: readStaleUploads(environment),
    hasPublicMetrics: readMetricsAccess(environment),
    parity,
    peerPort: drives === null && volumes[0]?.node === null ? 'unrecorded' : 'recorded',
    initialBuckets: readDefaultBuckets(environment),
    volumes: volumes.map(({ directory }) => directory),
    oidcProviders: translateOpenId(environment, webConsole !== null, inputs.warnings),
    kmsKey,
    secretFiles: SECRET_FILE_VARIABLES.flatMap((name) => environment.variables[name] ?? []),
    encryptsAll: readAutoEncryption(environment, kmsKey),
  };
  inputs.warnings.push(...environment.reviewUnused());
  const merged = mergeVariables(inputs, translated);
  if (deployment.scheme === 'https' && merged['DHT_TLS_CERT_FILE'] === undefined)
    rejectSetting('the URLs use https, but there is no certificate. Put public.crt and private.key in --certs-dir');
  const isFromMinio = volumes.some((volume) => volume.isFromMinio === true);
  return { environment: merged, rootKey, options, certificates, drives, isFromMinio, warnings: inputs.warnings };
}

/** Returns the options of one drive's node. It reads no other drive, which might hang. */
export function selectVolume(options: ServerOptions, dataDirectory: string): ServerOptions {
  return { ...options, hostVolumes: options.volumes, volumes: [posix.dirname(dataDirectory)] };
}

interface StoragePlan extends Pick<ServerPlan, 'drives'>, Pick<ServerOptions, 'parity'> {
  readonly volumes: readonly ServerVolume[];
  /** The variables that name this host's nodes. */
  readonly identity: Environment;
}

async function planStorage(
  { environment, files, warnings, kmsKey }: Inputs & Pick<ServerOptions, 'kmsKey'>,
  deployment: Deployment,
  gateway: ListenAddress,
  locate: LocateHost,
): Promise<StoragePlan> {
  const redundancy = readRedundancy(environment, deployment, warnings);
  const { parity, hostLossWarning } = redundancy;
  const self = await selectHost(deployment, gateway, locate);
  const [directory = '', ...others] = self.directories;
  if (deployment.scheme === null && others.length === 0) {
    const volume = await inspectVolume(files, directory);
    warnings.push(...volume.warnings);
    const identity = translateIdentity(volume, gateway, environment);
    return { volumes: [volume], identity, parity, drives: null };
  }
  const volumes = await inspectVolumes(files, self.directories);
  warnings.push(...volumes.flatMap((volume) => volume.warnings));
  // An existing cluster may have another code. Its nodes warn from the layout.
  if (hostLossWarning !== null && volumes.every(({ node }) => node === null)) warnings.push(hostLossWarning);
  // MinIO's traffic between hosts uses the interface of --address too.
  const listen = deployment.scheme === null ? null : gateway.host;
  const identity = {
    ...translateHost(deployment, self, environment),
    DHT_LISTEN: environment.variables['DHT_LISTEN'] ?? listen ?? undefined,
  };
  return { volumes, identity, parity, drives: planHosts(deployment, self, redundancy, kmsKey) };
}

function mergeVariables({ environment, warnings }: Inputs, translated: Environment): Environment {
  const merged = { ...environment.variables };
  for (const [name, value] of Object.entries(translated)) {
    if (value === undefined) continue;
    if ((merged[name] ?? value) !== value)
      warnings.push(`${environment.findSetting(name) ?? name} is overridden by MinIO's settings`);
    merged[name] = value;
  }
  return merged;
}

/** Servers that share a machine differ in their ports, or in their loopback addresses. */
function mayShareMachine({ host, port }: ListenAddress): boolean {
  return port !== DEFAULT_PORT || (host !== null && host.startsWith('127.') && host !== '127.0.0.1');
}

/** As in MinIO, the variable takes precedence. */
function findDriveArguments(args: ServerArguments, { environment, warnings }: Inputs): readonly string[] {
  const { directories, nodeFlags } = args;
  const listed = environment.take('MINIO_VOLUMES', 'MINIO_ARGS', 'MINIO_ENDPOINTS')?.trim().split(/\s+/);
  if (listed === undefined) return directories;
  if (directories.length > 0 && listed.join(' ') !== directories.join(' ')) {
    // A rehearsal on a copy, with the original server's variables, would restore the live drives.
    if (nodeFlags['DHT_RESTORE'] !== undefined)
      rejectSetting('MINIO_VOLUMES and the command line list different drives. With --restore, use only one of them');
    warnings.push('the drives on the command line have no effect, because MINIO_VOLUMES is set');
  }
  return listed;
}

async function requireRootKey({ environment, files, warnings }: Inputs): Promise<Credential | null> {
  if (!environment.takeSwitch('MINIO_API_ROOT_ACCESS', true))
    rejectSetting('MINIO_API_ROOT_ACCESS=off is not supported: the root key cannot be disabled');
  const rootKey = await readRootKey(environment, files);
  const hasOwnKey = hasOwnRootKey(environment);
  if (rootKey === null && !hasOwnKey && !('DHT_KUBERNETES_SECRET' in environment.variables))
    rejectSetting('set MINIO_ROOT_USER and MINIO_ROOT_PASSWORD. Unlike MinIO, dht has no default credentials');
  if (rootKey !== null && hasOwnKey)
    rejectSetting('set the root key with either MINIO_* variables or a node setting, not both');
  if (rootKey?.secret === 'minioadmin') warnings.push("the root password is MinIO's well-known default; change it");
  return rootKey;
}

/** @param portSetting - The variable of the node setting whose flag replaces the port. */
function readAddress({ flags, environment }: Inputs, flag: string, portSetting: string): ListenAddress | null {
  const variable = `MINIO_${flag.toUpperCase().replace('-', '_')}`;
  const fallback = environment.take(variable);
  const text = flags.get(flag) ?? fallback;
  const address = text === undefined ? null : parseListenAddress(text, flags.has(flag) ? `--${flag}` : variable);
  const port = environment.nodeFlags[portSetting];
  return port === undefined ? address : { host: address?.host ?? null, port: Number(port) };
}

/** Returns null if the console is off. Port 0 selects a free port. */
function readConsoleAddress(inputs: Inputs, gateway: ListenAddress): ListenAddress | null {
  const address = readAddress(inputs, 'console-address', 'DHT_CONSOLE_PORT');
  if (!inputs.environment.takeSwitch('MINIO_BROWSER', true)) return null;
  return address ?? { host: null, port: gateway.port === DEFAULT_PORT ? DEFAULT_CONSOLE_PORT : 0 };
}

/**
 * A container's host name and address change on every start, so the node is named localhost and keeps the name that
 * its volume records. Servers with different S3 ports get different internal ports, so that they can share a machine.
 */
function translateIdentity(
  { node }: ServerVolume,
  { port }: ListenAddress,
  environment: ServerEnvironment,
): Environment {
  const { variables } = environment;
  const peerPort = port === DEFAULT_PORT ? DEFAULT_PEER_PORT : derivePeerPort(port);
  const name = {
    DHT_HOST: variables['DHT_HOST'] ?? node?.host ?? 'localhost',
    DHT_PORT: variables['DHT_PORT'] ?? String(node?.port ?? peerPort),
  };
  if (Number(name.DHT_PORT) === 0) rejectSetting('--port must not be 0, because it is part of the name of the node');
  const setting = environment.findSetting('DHT_HOST', 'DHT_PORT') ?? '--host';
  if (node !== null && (name.DHT_HOST.replaceAll(':', '-') !== node.host || Number(name.DHT_PORT) !== node.port))
    rejectSetting(`the volume belongs to the node ${node.host}:${node.port}; remove ${setting}`);
  return name;
}

function derivePeerPort(gatewayPort: number): number {
  const { first, count } = DERIVED_PEER_PORTS;
  const port = first + (gatewayPort % count);
  return port === gatewayPort ? port - count : port;
}

function translateVariables({ flags, environment, warnings }: Inputs): Environment {
  const translate = (name: string, ...sources: readonly string[]): Environment => {
    const value = environment.take(...sources);
    const ownSetting = environment.findSetting(name);
    if (ownSetting === undefined) return { [name]: value };
    if (value !== undefined && value !== environment.variables[name])
      warnings.push(`${ownSetting} overrides ${sources.filter((each) => each in environment.variables).join(', ')}`);
    return {};
  };
  return {
    ...translate('DHT_S3_DOMAIN', 'MINIO_DOMAIN'),
    ...translate('DHT_S3_REGION', 'MINIO_SITE_REGION', 'MINIO_REGION', 'MINIO_REGION_NAME'),
    ...translate('DHT_PUBLIC_URL', 'MINIO_SERVER_URL'),
    DHT_LOG_LEVEL: flags.get('quiet') === 'true' ? 'warn' : undefined,
    DHT_LOG_FORMAT: flags.get('json') === 'true' ? 'json' : undefined,
  };
}

/** MinIO enables TLS whenever its certificate directory has a key pair, even without a flag. */
async function readCertificates({
  flags,
  environment,
  files,
  warnings,
}: Inputs): ReturnType<typeof readCertsDirectory> {
  const configDirectory = flags.get('config-dir') ?? posix.join(environment.variables['HOME'] ?? '/', '.minio');
  const directory = flags.get('certs-dir') ?? posix.join(configDirectory, 'certs');
  const found = await readCertsDirectory(files, directory, warnings);
  const overrides = flags.has('certs-dir') ? environment.nodeFlags : environment.variables;
  if ('DHT_TLS_CERT_FILE' in overrides || 'DHT_TLS_KEY_FILE' in overrides) return { ...found, defaultPair: null };
  if (found.defaultPair === null && flags.has('certs-dir'))
    warnings.push(`${directory} has no certificate, so it does not enable TLS`);
  return found;
}

function readStaleUploads(environment: ServerEnvironment): ServerOptions['staleUploads'] {
  const read = (name: string): number | null => {
    const ms = environment.takeDuration(`MINIO_API_STALE_UPLOADS_${name}`);
    return ms === null ? null : Math.min(Math.max(Math.ceil(ms), MIN_CLEANUP_MS), Number.MAX_SAFE_INTEGER);
  };
  return { expiryMs: read('EXPIRY'), intervalMs: read('CLEANUP_INTERVAL') };
}

function readConsoleRedirect(environment: ServerEnvironment, hasConsole: boolean): ServerOptions['consoleRedirect'] {
  const text = environment.take('MINIO_BROWSER_REDIRECT_URL');
  if (!environment.takeSwitch('MINIO_BROWSER_REDIRECT', true) || !hasConsole) return null;
  if (text === undefined) return { url: null };
  const url = URL.parse(text);
  if (url === null || !/^https?:$/.test(url.protocol) || url.username + url.password + url.search + url.hash !== '')
    rejectSetting('invalid MINIO_BROWSER_REDIRECT_URL: expected http(s)://HOST[:PORT][/PATH]');
  return { url: url.origin + url.pathname.replace(/\/?$/, '/') };
}

function readCorsOrigins(environment: ServerEnvironment): readonly string[] | undefined {
  const origins = environment
    .take('MINIO_API_CORS_ALLOW_ORIGIN')
    ?.split(',')
    .map((origin) => origin.trim());
  if (origins?.some((origin) => /\?|\*.*\*/.test(origin)) === true)
    rejectSetting('invalid MINIO_API_CORS_ALLOW_ORIGIN: an origin may have one "*" and no "?"');
  return origins;
}

/** The variable of Bitnami's image, which lists NAME or NAME:POLICY. */
function readDefaultBuckets(environment: ServerEnvironment): readonly InitialBucket[] {
  const entries = environment.take('MINIO_DEFAULT_BUCKETS')?.match(/[^\s,;]+/g) ?? [];
  return entries.map((entry) => {
    const [, name = '', policy = 'none'] = /^([^:]*)(?::(.*))?$/.exec(entry) ?? [];
    const actions = CANNED_POLICIES.get(policy);
    if (!isBucketName(name) || actions === undefined)
      rejectSetting(
        `invalid entry "${entry}" in MINIO_DEFAULT_BUCKETS: expected a bucket name, optionally with :download, ` +
          ':upload or :public',
      );
    return { name, policy: toCannedPolicy(name, actions) };
  });
}

function readMetricsAccess(environment: ServerEnvironment): boolean {
  const type = environment.take('MINIO_PROMETHEUS_AUTH_TYPE')?.toLowerCase();
  if (type !== undefined && type !== 'public' && type !== 'jwt')
    rejectSetting(`invalid MINIO_PROMETHEUS_AUTH_TYPE "${type}": expected public or jwt`);
  return type === 'public';
}
