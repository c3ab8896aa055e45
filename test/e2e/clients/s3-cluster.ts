/** A three-node cluster for S3 client tests. The clients run as a non-root user who may create buckets. */
import { mkdirSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import type { Credential } from '../../../src/iam/identity/identities.ts';
import { CERTIFICATE, CERTIFICATE_KEY } from '../../support/gateway-certificate.ts';
import { RealCluster, type RealNode } from '../../support/real-cluster.ts';
import { run } from './installed.ts';
import { MAIN } from '../../support/main-module.ts';

const ROOT_KEY = 'root-key:root-secret';

export class S3Cluster {
  readonly scheme: 'http' | 'https';
  /** Path of the CA certificate that clients must trust. */
  readonly certificate: string;
  readonly #cluster: RealCluster;
  #key: { readonly accessKey: string; readonly secretKey: string } = { accessKey: '', secretKey: '' };

  private constructor(scheme: 'http' | 'https', certificate: string, cluster: RealCluster) {
    this.scheme = scheme;
    this.certificate = certificate;
    this.#cluster = cluster;
  }

  static async start(scheme: 'http' | 'https', extraFlags: readonly string[] = []): Promise<S3Cluster> {
    const directory = await mkdtemp(path.join(os.tmpdir(), 'dht-clients-'));
    const writeSecretFile = async (name: string, text: string): Promise<string> => {
      await writeFile(path.join(directory, name), text, { mode: 0o600 });
      return path.join(directory, name);
    };
    const certificate = await writeSecretFile('certificate.pem', CERTIFICATE);
    const flags = [
      '--root-key-file',
      await writeSecretFile('root-key', ROOT_KEY),
      '--s3-domain',
      's3.localhost',
      ...extraFlags,
    ];
    if (scheme === 'https')
      flags.push(
        '--tls-cert-file',
        certificate,
        '--tls-key-file',
        await writeSecretFile('certificate-key.pem', CERTIFICATE_KEY),
      );
    const cluster = await RealCluster.create({ directory, flags });
    const s3 = new S3Cluster(scheme, certificate, cluster);
    try {
      await s3.#bootstrap();
    } catch (error) {
      await s3.stop();
      throw error;
    }
    return s3;
  }

  async #bootstrap(): Promise<void> {
    for (let i = 0; i < 3; i++) {
      const node = await this.#cluster.startNew(this.#cluster.nodes.slice(0, 1));
      node.authorization = `Bearer ${ROOT_KEY}`;
    }
    await this.#cluster.waitUntilStable();
    const output = await run(process.execPath, [MAIN, 'user', 'add', 'clients', '--create-buckets', '--json'], {
      env: { ...this.environment, DHT_URL: this.endpoint(2), DHT_TOKEN: ROOT_KEY },
    });
    this.#key = JSON.parse(output) as { readonly accessKey: string; readonly secretKey: string };
  }

  /** Returns the URL of a node's gateway. */
  endpoint(index: 0 | 1 | 2): string {
    return `${this.scheme}://localhost:${this.#getNode(index).httpPort}`;
  }

  /** The access key of the user that clients run as. */
  get credential(): Credential {
    return { id: this.#key.accessKey, secret: this.#key.secretKey };
  }

  /** Creates and returns a scratch directory for a client. */
  directory(name: string): string {
    const directory = path.join(this.#cluster.directory, 'clients', name);
    mkdirSync(directory, { recursive: true });
    return directory;
  }

  /** Environment for clients: credentials, region, CA bundle and two endpoints. Only PATH is inherited. */
  get environment(): Record<string, string> {
    return {
      PATH: process.env['PATH'] ?? '',
      HOME: this.directory('home'),
      AWS_ACCESS_KEY_ID: this.#key.accessKey,
      AWS_SECRET_ACCESS_KEY: this.#key.secretKey,
      AWS_DEFAULT_REGION: 'us-east-1',
      AWS_REGION: 'us-east-1',
      AWS_EC2_METADATA_DISABLED: 'true',
      ENDPOINT: this.endpoint(0),
      OTHER_ENDPOINT: this.endpoint(1),
      ...(this.scheme === 'https' && {
        AWS_CA_BUNDLE: this.certificate,
        NODE_EXTRA_CA_CERTS: this.certificate,
        SSL_CERT_FILE: this.certificate,
      }),
    };
  }

  async kill(index: 0 | 1 | 2): Promise<void> {
    const node = this.#getNode(index);
    node.kill('SIGKILL');
    await node.exited;
  }

  async restart(index: 0 | 1 | 2): Promise<void> {
    const node = this.#getNode(index);
    this.#cluster.start(node, ['--join', this.#getNode(index === 0 ? 1 : 0).name]);
    await this.#cluster.waitUntilReady(node);
    await this.#cluster.waitUntilStable();
  }

  async stop(): Promise<void> {
    await this.#cluster.stop();
    await rm(this.#cluster.directory, { recursive: true, force: true });
  }

  #getNode(index: number): RealNode {
    return this.#cluster.nodes[index] as RealNode;
  }
}
