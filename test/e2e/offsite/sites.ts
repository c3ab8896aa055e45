/** The real processes of the off-site test: dht clusters and MinIO, each with its own directory and root key. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, writeFile } from 'node:fs/promises';
import { Agent } from 'node:https';
import path from 'node:path';
import { ListBucketsCommand, S3Client } from '@aws-sdk/client-s3';
import { CERTIFICATE, CERTIFICATE_KEY } from '../../support/gateway-certificate.ts';
import { RealCluster, reservePorts, waitUntil, type RealNode } from '../../support/real-cluster.ts';
import { requireProgram, run } from '../clients/installed.ts';

export interface Site {
  /** ACCESS_KEY:SECRET_KEY */
  readonly rootKey: string;
  readonly urls: readonly string[];
  /** Kills every process with SIGKILL. */
  crash(): Promise<void>;
  /** Starts the processes that are not running, and waits until they serve requests. */
  start(): Promise<void>;
}

const PROGRAM = path.resolve(import.meta.dirname, '../../../bin/dht.js');

/** Returns a client that trusts the test certificate and does not retry. */
export function createClient(endpoint: string, key: string): S3Client {
  const [accessKeyId = '', secretAccessKey = ''] = key.split(':');
  return new S3Client({
    endpoint,
    region: 'us-east-1',
    forcePathStyle: true,
    credentials: { accessKeyId, secretAccessKey },
    maxAttempts: 1,
    requestHandler: { httpsAgent: new Agent({ ca: CERTIFICATE, keepAlive: true }) },
  });
}

/** The file names are the ones that MinIO expects. */
async function writeCertificate(directory: string): Promise<void> {
  await mkdir(directory, { recursive: true });
  await writeFile(path.join(directory, 'public.crt'), CERTIFICATE);
  await writeFile(path.join(directory, 'private.key'), CERTIFICATE_KEY, { mode: 0o600 });
}

export class ClusterSite implements Site {
  readonly rootKey: string;
  readonly cluster: RealCluster;

  private constructor(cluster: RealCluster, rootKey: string) {
    this.cluster = cluster;
    this.rootKey = rootKey;
  }

  static async create(directory: string, nodeCount: number, scheme: 'http' | 'https'): Promise<ClusterSite> {
    const toPath = (name: string): string => path.join(directory, name);
    const rootKey = `root:secret-of-the-${path.basename(directory)}-cluster`;
    await writeCertificate(directory);
    await writeFile(toPath('root-key'), rootKey, { mode: 0o600 });
    const tls = ['--tls-cert-file', toPath('public.crt'), '--tls-key-file', toPath('private.key')];
    const flags = ['--root-key-file', toPath('root-key'), ...(scheme === 'https' ? tls : [])];
    const cluster = await RealCluster.create({ directory, flags, usesCompiledBuild: true });
    for (let i = 0; i < nodeCount; i++)
      Object.assign(await cluster.add(), { scheme, authorization: `Bearer ${rootKey}` });
    return new ClusterSite(cluster, rootKey);
  }

  get urls(): readonly string[] {
    return this.cluster.nodes.map(({ url }) => url);
  }

  async start(): Promise<void> {
    const { nodes, directory } = this.cluster;
    const environment = { NODE_EXTRA_CA_CERTS: path.join(directory, 'public.crt') };
    for (const node of nodes.filter(({ isRunning }) => !isRunning))
      this.cluster.start(node, node.index === 0 ? [] : ['--join', nodes[0]?.name ?? ''], null, environment);
    for (const node of nodes) await this.cluster.waitUntilReady(node);
    await this.cluster.waitUntilStable();
  }

  async crash(nodes: readonly RealNode[] = this.cluster.nodes): Promise<void> {
    for (const node of nodes) node.kill('SIGKILL');
    await Promise.all(nodes.map(({ exited }) => exited));
  }

  /** Runs a command against the first node, and returns its output. @throws Error unless it exits with 0. */
  runCli(...args: readonly string[]): Promise<string> {
    const env = { DHT_URL: this.urls[0], DHT_TOKEN: this.rootKey };
    return run(process.execPath, [PROGRAM, ...args], { env });
  }
}

export class MinioSite implements Site {
  readonly rootKey = 'minio-root:minio-root-secret';
  readonly urls: readonly [string];
  readonly #directory: string;
  #process: ChildProcess | null = null;

  private constructor(directory: string, port: number) {
    this.#directory = directory;
    this.urls = [`https://127.0.0.1:${port}`];
  }

  static async create(directory: string): Promise<MinioSite> {
    await writeCertificate(directory);
    const [port = 0] = await reservePorts(1);
    return new MinioSite(directory, port);
  }

  async start(): Promise<void> {
    const [[url], directory] = [this.urls, this.#directory];
    const [MINIO_ROOT_USER, MINIO_ROOT_PASSWORD] = this.rootKey.split(':');
    const env = {
      HOME: directory,
      MINIO_ROOT_USER,
      MINIO_ROOT_PASSWORD,
      MINIO_KMS_SECRET_KEY: `test:${Buffer.alloc(32, 1).toString('base64')}`,
      MINIO_BROWSER: 'off',
      MINIO_UPDATE: 'off',
    };
    const args = ['server', '--address', new URL(url).host, '--certs-dir', directory, path.join(directory, 'data')];
    this.#process ??= spawn(requireProgram('minio'), args, { env, stdio: 'ignore' });
    const client = createClient(url, this.rootKey);
    const isServing = (): Promise<boolean> => client.send(new ListBucketsCommand()).then(Boolean, () => false);
    await waitUntil(isServing, 60_000, 'MinIO serves requests');
    client.destroy();
  }

  async crash(): Promise<void> {
    const child = this.#process;
    this.#process = null;
    if (child?.kill('SIGKILL') === true) await once(child, 'exit');
  }
}
