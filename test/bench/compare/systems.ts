/** Starts each system on this machine, with its defaults except for the configuration that it lists. */
import { execFileSync, spawnSync } from 'node:child_process';
import { hash, randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { Agent, fetch } from 'undici';
import { findClusterProblem, pollUntilHealthy } from '../../support/cluster-health.ts';
import { RealCluster, reservePortRange, reservePorts, waitUntil } from '../../support/real-cluster.ts';
import type { SigningKey } from '../../support/sign-request.ts';
import { createBuild, formatSettings, readDhtVersion, ROOT, type Build } from './builds.ts';
import { createCertificate, type Certificate } from './certificate.ts';
import { ONE_DRIVE, type SystemDescription } from './results.ts';
import type { Feature } from './rows/workload.ts';
import { BUCKET } from './s3-client.ts';
import type { Sandbox } from './sandbox.ts';

export const LOOPBACK = '127.0.0.1';
/** dht's default, which all of its systems use. */
export const S3_PROFILE = 'minio';
const START_TIMEOUT_MS = 60_000;
const FOUR_DRIVES = ['drive-0', 'drive-1', 'drive-2', 'drive-3'];

export const DEFAULT_TOPOLOGIES = ['single', 'drives', 'tls', 'copies', 'coded'] as const;
export const TOPOLOGIES = [...DEFAULT_TOPOLOGIES, 'wide'] as const;
export const SYSTEM_KINDS = ['dht', 'baseline', 'minio', 'seaweedfs', 'garage'] as const;

export type Program = 'dht' | 'minio';

/** One `server` command, which can be started again on the same ports. */
export interface Host {
  readonly endpoint: string;
  /** Waits until all drives are online. The environment and the flags apply only to dht. */
  readonly start: (environment?: NodeJS.ProcessEnv, flags?: readonly string[]) => Promise<void>;
  /** Returns the sum of the series of a dht metric, or 0 if the server does not respond. */
  readonly sumMetric: (name: string) => Promise<number>;
}

export interface Gateways {
  /** The S3 endpoints as `host:port`. They may not be ready yet. */
  readonly endpoints: readonly string[];
  /** In PEM format. Absent if the endpoints serve plain HTTP. */
  readonly certificate?: string | undefined;
}

export interface System extends Omit<SystemDescription, 'version'> {
  /** Selects the system in `--systems`. */
  readonly kind: (typeof SYSTEM_KINDS)[number];
  /** Each of these selects the system in `--topologies`. */
  readonly topologies: readonly (typeof TOPOLOGIES)[number][];
  /** Absent in other programs than dht. */
  readonly build?: Build;
  /** Returns null if the system is not on the PATH. */
  readonly readVersion: () => string | null;
  /** The rows that require these features are skipped. */
  readonly lacks?: readonly Feature[];
  readonly start: (sandbox: Sandbox, key: SigningKey) => Promise<Gateways>;
}

/** A setup of dht that any build can run. */
interface DhtSetup extends Pick<System, 'name' | 'topologies' | 'configuration'> {
  readonly comparedWith: readonly string[];
  readonly start: (sandbox: Sandbox, key: SigningKey, build: Build) => Promise<Gateways>;
}

/** In the order of the chart: each dht setup precedes the systems that it is compared with. */
export function listSystems(build = createBuild(), baseline?: Build): System[] {
  const minioHost = findMinioHost();
  const minioNodes = minioHost === null ? '1 process with 4 drives (no address for a distributed setup)' : '4 nodes';
  const minio = { kind: 'minio', readVersion: readMinioVersion, lacks: ['v1'] } as const;
  const listBuilds = (setup: DhtSetup): System[] => {
    const ours = createDhtSystem(setup, 'dht', build);
    if (baseline === undefined) return [ours];
    const { comparedWith: _, ...theirs } = createDhtSystem(setup, 'baseline', baseline);
    return [{ ...ours, comparedWith: [theirs.name, ...setup.comparedWith] }, theirs];
  };
  return [
    ...listBuilds({
      name: ONE_DRIVE.dht,
      topologies: ['single'],
      comparedWith: [ONE_DRIVE.minio],
      configuration: '`dht server DIR`; fsync',
      start: startHost('dht', ['drive']),
    }),
    {
      ...minio,
      name: ONE_DRIVE.minio,
      topologies: ['single'],
      configuration: '`minio server DIR`; fsync',
      start: startHost('minio', ['drive']),
    },
    ...listBuilds({
      name: 'dht, 4 drives',
      topologies: ['drives'],
      comparedWith: ['MinIO, 4 drives'],
      configuration: '`dht server DIR{1...4}`, erasure coding 2+2 from 32 KiB; fsync',
      start: startHost('dht', FOUR_DRIVES),
    }),
    {
      ...minio,
      name: 'MinIO, 4 drives',
      topologies: ['drives'],
      configuration: '`minio server DIR{1...4}`, erasure coding 2+2; fsync',
      start: startHost('minio', FOUR_DRIVES),
    },
    ...listBuilds({
      name: 'dht, 2+2, TLS',
      topologies: ['tls'],
      comparedWith: ['MinIO, 2+2, TLS'],
      configuration: '4 nodes, erasure coding 2+2 from 32 KiB, TLS for clients and between nodes; fsync',
      start: startCluster(4, ['--code', '2+2'], { hasTls: true }),
    }),
    {
      ...minio,
      name: 'MinIO, 2+2, TLS',
      topologies: ['tls'],
      configuration: `${minioNodes}, erasure coding 2+2, TLS for clients and between nodes; fsync`,
      start: (sandbox, key) => startMinio(sandbox, key, minioHost, createCertificate(sandbox, minioHost ?? LOOPBACK)),
    },
    ...listBuilds({
      name: 'dht, 3 copies',
      topologies: ['copies'],
      comparedWith: ['MinIO, 2+2', 'SeaweedFS', 'Garage'],
      configuration: '3 nodes, 3 replicas, TLS between nodes; fsync on a majority',
      start: startCluster(3, []),
    }),
    ...listBuilds({
      name: 'dht, 2+1',
      topologies: ['coded'],
      comparedWith: ['dht, 3 copies', 'MinIO, 2+2'],
      configuration: '3 nodes, erasure coding 2+1 from 32 KiB (1.5 bytes stored per byte), TLS between nodes; fsync',
      start: startCluster(3, ['--code', '2+1']),
    }),
    {
      ...minio,
      name: 'MinIO, 2+2',
      topologies: ['copies', 'coded'],
      configuration: `${minioNodes}, erasure coding 2+2 (2 bytes stored per byte), no TLS; fsync`,
      start: (sandbox, key) => startMinio(sandbox, key, minioHost),
    },
    {
      kind: 'seaweedfs',
      name: 'SeaweedFS',
      topologies: ['copies'],
      configuration:
        '1 master, 3 volume servers, 1 filer, 1 S3 gateway, 3 replicas of data, 1 of metadata, no TLS; no fsync',
      readVersion: () => readVersion('weed', 'version', /version \S+ (\S+)/),
      lacks: ['v1'],
      start: startSeaweedFs,
    },
    {
      kind: 'garage',
      name: 'Garage',
      topologies: ['copies'],
      configuration: '3 nodes, 3 replicas, LMDB, encrypted RPC; fsync of data and metadata (off by default)',
      readVersion: () => readVersion('garage', '--version', /garage (\S+)/),
      lacks: ['versioning', 'sse-s3', 'v1'],
      start: startGarage,
    },
    ...listBuilds({
      name: 'dht, 4+2',
      topologies: ['wide'],
      comparedWith: ['dht, 6 nodes'],
      configuration: '6 nodes, erasure coding 4+2 from 32 KiB, TLS between nodes; fsync',
      start: startCluster(6, ['--code', '4+2']),
    }),
    ...listBuilds({
      name: 'dht, 6 nodes',
      topologies: ['wide'],
      comparedWith: [],
      configuration: '6 nodes, 3 replicas, TLS between nodes; fsync on a majority',
      start: startCluster(6, []),
    }),
  ];
}

function createDhtSystem(setup: DhtSetup, kind: 'dht' | 'baseline', build: Build): System {
  const settings = formatSettings(build);
  return {
    ...setup,
    kind,
    build,
    name: setup.name.replace('dht', kind),
    configuration: setup.configuration + (settings === '' ? '' : `; \`${settings}\``),
    readVersion: () => readDhtVersion(build.checkout),
    start: (sandbox, key) => setup.start(sandbox, key, build),
  };
}

function readVersion(command: string, argument: string, pattern: RegExp): string | null {
  const { error, status, stdout, stderr } = spawnSync(command, [argument], { encoding: 'utf8', timeout: 30_000 });
  if (error !== undefined && 'code' in error && error.code === 'ENOENT') return null;
  if (status !== 0) throw new Error(`"${command} ${argument}" failed: ${error?.message ?? stderr}`);
  return pattern.exec(stdout)?.[1] ?? 'unknown';
}

export function readMinioVersion(): string | null {
  return readVersion('minio', '--version', /version (\S+)/);
}

function startHost(program: Program, driveNames: readonly string[]) {
  return async (sandbox: Sandbox, key: SigningKey, build = createBuild()): Promise<Gateways> => {
    const drives = driveNames.map((name) => makeDirectory(sandbox, name));
    const host = await createHost(sandbox, key, program, drives, build.checkout);
    await host.start({ DHT_S3_PROFILE: S3_PROFILE, ...build.environment }, build.flags);
    return { endpoints: [host.endpoint] };
  };
}

function startCluster(nodeCount: number, flags: readonly string[], { hasTls = false } = {}): DhtSetup['start'] {
  return async (sandbox, key, build) => {
    const certificate = hasTls ? createCertificate(sandbox, LOOPBACK) : undefined;
    const cluster = await RealCluster.create({
      directory: sandbox.directory,
      flags:
        certificate === undefined ? [] : ['--tls-cert-file', certificate.file, '--tls-key-file', certificate.keyFile],
    });
    const root = { DHT_ROOT_ACCESS_KEY: key.id, DHT_ROOT_SECRET_KEY: key.secret };
    const environment = { ...root, DHT_S3_PROFILE: S3_PROFILE, ...build.environment };
    await cluster
      .bootstrap(nodeCount, [...flags, ...build.flags], path.join(build.checkout, 'bin/dht.js'), environment)
      .finally(() => {
        for (const { process: child } of cluster.nodes) if (child !== null) sandbox.adopt(child);
      });
    for (const node of cluster.nodes) node.authorization = `Bearer ${key.id}:${key.secret}`;
    await pollUntilHealthy(() => findClusterProblem(cluster.nodes, nodeCount), START_TIMEOUT_MS);
    return { endpoints: cluster.nodes.map((node) => `${LOOPBACK}:${node.httpPort}`), certificate: certificate?.pem };
  };
}

export async function createHost(
  sandbox: Sandbox,
  key: SigningKey,
  program: Program,
  drives: readonly string[],
  checkout = ROOT,
): Promise<Host> {
  const [endpoint = '', admin = ''] = await reserveAddresses(2, LOOPBACK);
  const ports = { DHT_PORT: String(await reservePortRange(drives.length)), DHT_ADMIN_PORT: admin.split(':')[1] };
  const sumMetric = async (name: string): Promise<number> => {
    const headers = { authorization: `Bearer ${key.id}:${key.secret}` };
    const text = await fetch(`http://${admin}/metrics`, { headers, signal: AbortSignal.timeout(START_TIMEOUT_MS) })
      .then((response) => response.text())
      .catch(() => '');
    const series = text.matchAll(new RegExp(`^${name}(?:\\{.*\\})? (\\S+)$`, 'gm'));
    return series.reduce((sum, [, value]) => sum + Number(value), 0);
  };
  const start: Host['start'] = async (environment = {}, flags = []) => {
    const args = ['server', '--address', endpoint, ...flags, ...drives];
    if (program === 'minio') spawnMinio(sandbox, key, endpoint, drives);
    else spawnDht(sandbox, key, args, { ...ports, ...environment }, checkout);
    if (drives.length === 1) return;
    await waitForHttp(sandbox, `http://${endpoint}/minio/health/cluster`);
    const areDrivesUp = async (): Promise<boolean> => (await sumMetric('dht_drive_up')) === drives.length;
    if (program === 'dht') await waitUntil(areDrivesUp, START_TIMEOUT_MS, 'all drives are up');
  };
  return { endpoint, start, sumMetric };
}

export function spawnDht(
  sandbox: Sandbox,
  key: SigningKey,
  args: readonly string[],
  environment: NodeJS.ProcessEnv,
  checkout = ROOT,
): void {
  const root = { DHT_ROOT_ACCESS_KEY: key.id, DHT_ROOT_SECRET_KEY: key.secret };
  const credentials = args[0] === 'server' ? buildMinioEnvironment(key) : root;
  sandbox.spawn('dht', process.execPath, [path.join(checkout, 'bin/dht.js'), ...args], {
    ...credentials,
    ...environment,
  });
}

export function spawnMinio(
  sandbox: Sandbox,
  key: SigningKey,
  endpoint: string,
  drives: readonly string[],
  certificate?: Certificate,
): void {
  const tlsFlags = certificate === undefined ? [] : ['--certs-dir', path.dirname(certificate.file)];
  sandbox.spawn('minio', 'minio', ['server', '--quiet', '--address', endpoint, ...tlsFlags, ...drives], {
    ...buildMinioEnvironment(key),
    // Allows several drives on the root file system.
    ...(drives.length > 1 && { MINIO_CI_CD: 'on' }),
  });
}

function buildMinioEnvironment(key: SigningKey): NodeJS.ProcessEnv {
  return {
    MINIO_ROOT_USER: key.id,
    MINIO_ROOT_PASSWORD: key.secret,
    MINIO_BROWSER: 'off',
    MINIO_UPDATE: 'off',
    // SSE-S3 needs a key, which must be the same on every node and after a restart.
    MINIO_KMS_SECRET_KEY: `bench:${hash('sha256', key.secret, 'base64')}`,
  };
}

/** In a container, MinIO rejects peers on loopback but accepts the container's own address. Null if there is none. */
export function findMinioHost(): string | null {
  if (!['/.dockerenv', '/run/.containerenv'].some((file) => existsSync(file))) return LOOPBACK;
  const addresses = Object.values(os.networkInterfaces()).flatMap((list) => list ?? []);
  return addresses.find(({ family, internal }) => family === 'IPv4' && !internal)?.address ?? null;
}

async function startMinio(
  sandbox: Sandbox,
  key: SigningKey,
  host: string | null,
  certificate?: Certificate,
): Promise<Gateways> {
  const scheme = certificate === undefined ? 'http' : 'https';
  const endpoints = await reserveAddresses(host === null ? 1 : 4, host ?? LOOPBACK);
  const drives = [0, 1, 2, 3].map(
    (i) => (host === null ? '' : `${scheme}://${endpoints[i]}`) + makeDirectory(sandbox, `drive-${i}`),
  );
  for (const endpoint of endpoints) spawnMinio(sandbox, key, endpoint, drives, certificate);
  // Until all drives are online, MinIO would write fewer shards.
  for (const endpoint of endpoints)
    await waitForHttp(
      sandbox,
      `${scheme}://${endpoint}/minio/health/cluster?maintenance=${host !== null}`,
      certificate?.pem,
    );
  return { endpoints, certificate: certificate?.pem };
}

async function startSeaweedFs(sandbox: Sandbox, key: SigningKey): Promise<Gateways> {
  const start = async (name: string, role: string, flags: Record<string, unknown>): Promise<[number, number]> => {
    const [port = 0, grpcPort = 0] = await reservePorts(2);
    const allFlags = { 'ip.bind': LOOPBACK, port, 'port.grpc': grpcPort, ...flags };
    const args = Object.entries(allFlags).map(([flag, value]) => `-${flag}=${value}`);
    sandbox.spawn(name, 'weed', ['-logtostderr', role, ...args]);
    return [port, grpcPort];
  };
  const masterPorts = await start('master', 'master', {
    ip: LOOPBACK,
    mdir: makeDirectory(sandbox, 'master'),
    defaultReplication: '002',
    volumeSizeLimitMB: 1024,
    // A single master needs no election.
    peers: 'none',
  });
  await waitForHttp(sandbox, `http://${LOOPBACK}:${masterPorts[0]}/dir/status`);
  const master = `${LOOPBACK}:${masterPorts.join('.')}`;
  for (const name of ['volume-0', 'volume-1', 'volume-2'])
    await start(name, 'volume', { ip: LOOPBACK, dir: makeDirectory(sandbox, name), mserver: master, max: 100 });
  const config = path.join(sandbox.directory, 's3.json');
  const credentials = [{ accessKey: key.id, secretKey: key.secret }];
  writeFileSync(config, JSON.stringify({ identities: [{ name: 'admin', credentials, actions: ['Admin'] }] }));
  const filerPorts = await start('filer', 'filer', {
    ip: LOOPBACK,
    master,
    defaultStoreDir: makeDirectory(sandbox, 'filer'),
    defaultReplicaPlacement: '002',
    localSocket: 'filer.sock',
  });
  await waitForHttp(sandbox, `http://${LOOPBACK}:${filerPorts[0]}/`);
  const filer = `${LOOPBACK}:${filerPorts.join('.')}`;
  const [s3Port] = await start('s3', 's3', { filer, config, 'port.iceberg': 0, localSocket: 's3.sock' });
  // A new master delays the creation of volumes by several seconds, during which concurrent writes fail.
  await waitForHttp(sandbox, `http://${LOOPBACK}:${masterPorts[0]}/vol/grow?collection=${BUCKET}&count=3`);
  return { endpoints: [`${LOOPBACK}:${s3Port}`] };
}

/** Requires Garage 2, whose `json-api` command reads the secret key from standard input. */
async function startGarage(sandbox: Sandbox, key: SigningKey): Promise<Gateways> {
  const rpcSecret = randomBytes(32).toString('hex');
  const endpoints = await reserveAddresses(3, LOOPBACK);
  const configs: string[] = [];
  for (const endpoint of endpoints) configs.push(await startGarageNode(sandbox, endpoint, rpcSecret));
  const run = (args: readonly string[], { config = configs[0] ?? '', input = '' } = {}): string =>
    execFileSync('garage', ['-c', config, ...args], { input, encoding: 'utf8', stdio: 'pipe', timeout: 30_000 });
  for (const [i, config] of configs.entries()) {
    const peer = run(['node', 'id', '--quiet'], { config }).trim();
    if (i > 0) run(['node', 'connect', peer]);
    run(['layout', 'assign', '--zone', `zone-${i}`, '--capacity', '100G', peer.replace(/@.*/, '')]);
  }
  run(['layout', 'apply', '--version', '1']);
  run(['json-api', 'ImportKey', '-'], { input: JSON.stringify({ accessKeyId: key.id, secretAccessKey: key.secret }) });
  run(['bucket', 'create', BUCKET]);
  run(['bucket', 'allow', BUCKET, '--read', '--write', '--key', key.id]);
  return { endpoints };
}

/** Returns the path of the node's configuration file. */
async function startGarageNode(sandbox: Sandbox, endpoint: string, rpcSecret: string): Promise<string> {
  const [rpcPort, adminPort] = await reservePorts(2);
  const directory = makeDirectory(sandbox, `garage-${rpcPort}`);
  const settings = {
    metadata_dir: path.join(directory, 'metadata'),
    data_dir: path.join(directory, 'data'),
    db_engine: 'lmdb',
    replication_factor: 3,
    metadata_fsync: true,
    data_fsync: true,
    rpc_bind_addr: `${LOOPBACK}:${rpcPort}`,
    rpc_public_addr: `${LOOPBACK}:${rpcPort}`,
    rpc_secret: rpcSecret,
    's3_api.api_bind_addr': endpoint,
    's3_api.s3_region': 'us-east-1',
    'admin.api_bind_addr': `${LOOPBACK}:${adminPort}`,
  };
  const config = path.join(directory, 'garage.toml');
  const lines = Object.entries(settings).map(([name, value]) => `${name} = ${JSON.stringify(value)}\n`);
  writeFileSync(config, lines.join(''));
  // The default level logs every request.
  sandbox.spawn(path.basename(directory), 'garage', ['-c', config, 'server'], { RUST_LOG: 'warn' });
  await waitForHttp(sandbox, `http://${LOOPBACK}:${adminPort}/metrics`);
  return config;
}

async function reserveAddresses(count: number, host: string): Promise<string[]> {
  return (await reservePorts(count)).map((port) => `${host}:${port}`);
}

export function makeDirectory(sandbox: Sandbox, name: string): string {
  const directory = path.join(sandbox.directory, name);
  mkdirSync(directory);
  return directory;
}

/** @param certificate - The PEM certificate to trust for an HTTPS URL. */
export async function waitForHttp(sandbox: Sandbox, url: string, certificate?: string): Promise<void> {
  const dispatcher = new Agent({ connect: { ca: certificate } });
  const isUp = async (): Promise<boolean> => {
    sandbox.assertRunning();
    const response = await fetch(url, { dispatcher, signal: AbortSignal.timeout(START_TIMEOUT_MS) }).catch(() => null);
    await response?.body?.cancel();
    return response?.ok === true;
  };
  await waitUntil(isUp, START_TIMEOUT_MS, `${url} responds`).finally(() => dispatcher.destroy());
}
