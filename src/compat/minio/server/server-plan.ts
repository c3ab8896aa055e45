/** Translates the command line and variables of `minio server` into the settings of one node. Writes nothing. */
import { posix } from 'node:path';
import type { CorsRule } from '../../../model/buckets/bucket.ts';
import type { Credential } from '../../../iam/identity/identities.ts';
import type { ProviderConfig } from '../../../iam/oidc/provider-config.ts';
import type { ExternalKeySetting } from '../../../model/encryption/external-key.ts';
import { readKmsKey } from './kms-variables.ts';
import { translateOpenId } from './openid-variables.ts';
import { readRootKey } from './root-credentials.ts';
import { parseListenAddress, selectDirectory, type ListenAddress, type ServerArguments } from './server-arguments.ts';
import { ServerEnvironment, type Environment } from './server-environment.ts';
import { rejectSetting } from './server-error.ts';
import type { ServerFiles } from './server-files.ts';
import { inspectVolume, type ServerVolume } from './server-volume.ts';
import { translateWebhooks } from './webhook-variables.ts';

const DEFAULT_PORT = 9000;
const DEFAULT_CONSOLE_PORT = 9001;
const DEFAULT_PEER_PORT = 7400;
/** With another S3 port, the peer port is derived from it, in a range below the ephemeral ports. */
const DERIVED_PEER_PORTS = { first: 20_000, count: 10_000 };
const ALL_INTERFACES = '::';
/** A browser does not expand "*" for a request with credentials, so the headers that SDKs need are also named. */
const EXPOSED_HEADERS = ['ETag', 'Content-Range', 'Accept-Ranges', 'x-amz-version-id', 'x-amz-request-id', '*'];

/** The behavior of `dht server` that no setting of `dht node` selects. Contains secrets, and must stay in memory. */
export interface ServerOptions {
  /** The interface of the console, or null if it is off. */
  readonly consoleListen: string | null;
  /** Applies wherever no bucket has its own CORS configuration. */
  readonly defaultCors: readonly CorsRule[];
  /** Whether the gateway port serves the metrics without authentication. */
  readonly hasPublicMetrics: boolean;
  /** No node has run on the volume, so its peer port can still be chosen. */
  readonly isNewVolume: boolean;
  /** The directories in which an empty directory becomes a bucket. */
  readonly volumes: readonly string[];
  readonly oidcProviders: readonly ProviderConfig[];
  readonly kmsKey: ExternalKeySetting | null;
}

export interface ServerPlan {
  /** The DHT_* variables for the settings parser. */
  readonly environment: Environment;
  /** Null if DHT_* variables provide the root key. MinIO accepts more characters than those do. */
  readonly rootKey: Credential | null;
  readonly options: ServerOptions;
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
): Promise<ServerPlan> {
  const environment = await ServerEnvironment.load(variables, files);
  const volume = await inspectVolume(files, findDirectory(args, environment));
  const inputs: Inputs = { flags: args.flags, environment, files, warnings: [...args.warnings, ...volume.warnings] };
  const rootKey = await requireRootKey(inputs);
  const gateway = readAddress(inputs, 'address') ?? { host: null, port: DEFAULT_PORT };
  const webConsole = readConsoleAddress(inputs, gateway);
  const httpListen = gateway.host ?? environment.variables['DHT_HTTP_LISTEN'] ?? ALL_INTERFACES;
  const translated = {
    ...translateIdentity(volume, gateway, environment.variables),
    ...translateVariables(inputs),
    ...(await translateCertificates(inputs)),
    DHT_DATA_DIR: volume.dataDirectory,
    DHT_HTTP_LISTEN: httpListen,
    DHT_HTTP_PORT: String(gateway.port),
    DHT_CONSOLE_PORT: String(webConsole?.port ?? 0),
  };
  const options = {
    consoleListen: webConsole && (webConsole.host ?? httpListen),
    defaultCors: readDefaultCors(environment),
    hasPublicMetrics: readMetricsAccess(environment),
    isNewVolume: volume.node === null,
    volumes: [volume.directory],
    oidcProviders: translateOpenId(environment, webConsole !== null, inputs.warnings),
    kmsKey: await readKmsKey(environment, files),
  };
  inputs.warnings.push(...environment.reviewUnused());
  return { environment: mergeVariables(inputs, translated), rootKey, options, warnings: inputs.warnings };
}

function mergeVariables({ environment, warnings }: Inputs, translated: Environment): Environment {
  const merged = { ...environment.variables };
  for (const [name, value] of Object.entries(translated)) {
    if (value === undefined) continue;
    if ((merged[name] ?? value) !== value) warnings.push(`${name} is overridden by MinIO's settings`);
    merged[name] = value;
  }
  return merged;
}

function findDirectory({ directories }: ServerArguments, environment: ServerEnvironment): string {
  const listed = environment.take('MINIO_VOLUMES', 'MINIO_ARGS', 'MINIO_ENDPOINTS')?.trim().split(/\s+/) ?? [];
  return selectDirectory([...new Set([...directories, ...listed])]);
}

async function requireRootKey({ environment, files, warnings }: Inputs): Promise<Credential | null> {
  if (!environment.takeSwitch('MINIO_API_ROOT_ACCESS', true))
    rejectSetting('MINIO_API_ROOT_ACCESS=off is not supported: the root key cannot be disabled');
  const rootKey = await readRootKey(environment, files);
  const hasOwnKey = ['DHT_ROOT_ACCESS_KEY', 'DHT_ROOT_KEY_FILE'].some((name) => name in environment.variables);
  if (rootKey === null && !hasOwnKey)
    rejectSetting('set MINIO_ROOT_USER and MINIO_ROOT_PASSWORD. Unlike MinIO, dht has no default credentials');
  if (rootKey !== null && hasOwnKey) rejectSetting('set the root key with either MINIO_* or DHT_* variables, not both');
  if (rootKey?.secret === 'minioadmin') warnings.push("the root password is MinIO's well-known default; change it");
  return rootKey;
}

function readAddress({ flags, environment }: Inputs, flag: string): ListenAddress | null {
  const variable = `MINIO_${flag.toUpperCase().replace('-', '_')}`;
  const fallback = environment.take(variable);
  const text = flags.get(flag) ?? fallback;
  return text === undefined ? null : parseListenAddress(text, flags.has(flag) ? `--${flag}` : variable);
}

/** Returns null if the console is off. Port 0 selects a free port. */
function readConsoleAddress(inputs: Inputs, gateway: ListenAddress): ListenAddress | null {
  const address = readAddress(inputs, 'console-address');
  if (!inputs.environment.takeSwitch('MINIO_BROWSER', true)) return null;
  return address ?? { host: null, port: gateway.port === DEFAULT_PORT ? DEFAULT_CONSOLE_PORT : 0 };
}

/**
 * A container's host name and address change on every start, so the node is named localhost and keeps the name that
 * its volume records. Servers with different S3 ports get different internal ports, so that they can share a machine.
 */
function translateIdentity({ node }: ServerVolume, { port }: ListenAddress, variables: Environment): Environment {
  const isDefaultPort = port === DEFAULT_PORT;
  const peerPort = isDefaultPort ? DEFAULT_PEER_PORT : derivePeerPort(port);
  const name = {
    DHT_HOST: variables['DHT_HOST'] ?? node?.host ?? 'localhost',
    DHT_PORT: variables['DHT_PORT'] ?? String(node?.port ?? peerPort),
  };
  if (Number(name.DHT_PORT) === 0) rejectSetting('DHT_PORT must not be 0, because it is part of the name of the node');
  if (node !== null && (name.DHT_HOST.replaceAll(':', '-') !== node.host || Number(name.DHT_PORT) !== node.port))
    rejectSetting(`the volume belongs to the node ${node.host}:${node.port}; remove DHT_HOST and DHT_PORT`);
  return { ...name, DHT_ADMIN_PORT: variables['DHT_ADMIN_PORT'] ?? (isDefaultPort ? undefined : '0') };
}

function derivePeerPort(gatewayPort: number): number {
  const { first, count } = DERIVED_PEER_PORTS;
  const port = first + (gatewayPort % count);
  return port === gatewayPort ? port - count : port;
}

function translateVariables({ flags, environment, warnings }: Inputs): Environment {
  const domain = environment.take('MINIO_DOMAIN');
  if (domain?.includes(',') === true) rejectSetting('MINIO_DOMAIN must name one domain; a list is not supported');
  return {
    DHT_S3_DOMAIN: domain,
    DHT_S3_REGION: environment.take('MINIO_SITE_REGION', 'MINIO_REGION', 'MINIO_REGION_NAME'),
    DHT_PUBLIC_URL: environment.take('MINIO_SERVER_URL'),
    DHT_WEBHOOKS: translateWebhooks(environment, warnings),
    DHT_LOG_LEVEL: flags.get('quiet') === 'true' ? 'warn' : undefined,
    DHT_LOG_FORMAT: flags.get('json') === 'true' ? 'json' : undefined,
  };
}

/** MinIO enables TLS whenever its certificate directory has a key pair, even without a flag. */
async function translateCertificates({ flags, environment, files, warnings }: Inputs): Promise<Environment> {
  const configDirectory = flags.get('config-dir') ?? posix.join(environment.variables['HOME'] ?? '/', '.minio');
  const directory = flags.get('certs-dir') ?? posix.join(configDirectory, 'certs');
  const names = (await files.list(directory)).filter((name) => !name.startsWith('.'));
  const otherNames = names.filter((name) => !['public.crt', 'private.key', 'CAs'].includes(name));
  if (names.includes('CAs') && (await files.list(posix.join(directory, 'CAs'))).length > 0)
    warnings.push(`${directory}/CAs has no effect; name additional authorities in NODE_EXTRA_CA_CERTS`);
  if (names.includes('public.crt') && names.includes('private.key')) {
    if (otherNames.length > 0) warnings.push(`only public.crt and private.key in ${directory} are used`);
    const [certificate, key] = [posix.join(directory, 'public.crt'), posix.join(directory, 'private.key')];
    return { DHT_TLS_CERT_FILE: certificate, DHT_TLS_KEY_FILE: key };
  }
  if (names.some((name) => name !== 'CAs'))
    rejectSetting(`${directory} is not empty, but TLS needs both public.crt and private.key in it`);
  if (flags.has('certs-dir')) warnings.push(`${directory} has no certificate, so it does not enable TLS`);
  return {};
}

function readDefaultCors(environment: ServerEnvironment): readonly CorsRule[] {
  const origins = (environment.take('MINIO_API_CORS_ALLOW_ORIGIN') ?? '*').split(',').map((origin) => origin.trim());
  if (origins.some((origin) => /\?|\*.*\*/.test(origin)))
    rejectSetting('invalid MINIO_API_CORS_ALLOW_ORIGIN: an origin may have one "*" and no "?"');
  const methods = ['GET', 'PUT', 'POST', 'DELETE', 'HEAD'];
  return [{ id: null, origins, methods, headers: ['*'], exposedHeaders: EXPOSED_HEADERS, maxAgeSeconds: null }];
}

function readMetricsAccess(environment: ServerEnvironment): boolean {
  const type = environment.take('MINIO_PROMETHEUS_AUTH_TYPE')?.toLowerCase();
  if (type !== undefined && type !== 'public' && type !== 'jwt')
    rejectSetting(`invalid MINIO_PROMETHEUS_AUTH_TYPE "${type}": expected public or jwt`);
  return type === 'public';
}
