/** Three real nodes with a root key, and a user who may create buckets: what an operator would give to clients. */
import { mkdirSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import type { Credential } from '../../../src/model/identity/identities.ts';
import { CERTIFICATE, CERTIFICATE_KEY } from '../../support/gateway-certificate.ts';
import { RealRing, type RealNode } from '../../support/real-ring.ts';
import { run } from './installed.ts';

const MAIN = path.resolve(import.meta.dirname, '../../../src/app/main.ts');
const ROOT_KEY = 'root-key:root-secret';

export class S3Ring {
  readonly scheme: 'http' | 'https';
  /** The file of the authority that vouches for the nodes. */
  readonly certificate: string;
  readonly #ring: RealRing;
  #key: { readonly accessKey: string; readonly secretKey: string } = { accessKey: '', secretKey: '' };

  private constructor(scheme: 'http' | 'https', certificate: string, ring: RealRing) {
    this.scheme = scheme;
    this.certificate = certificate;
    this.#ring = ring;
  }

  static async start(scheme: 'http' | 'https', extraFlags: readonly string[] = []): Promise<S3Ring> {
    const directory = await mkdtemp(path.join(os.tmpdir(), 'dht-clients-'));
    const file = async (name: string, text: string): Promise<string> => {
      await writeFile(path.join(directory, name), text, { mode: 0o600 });
      return path.join(directory, name);
    };
    const certificate = await file('certificate.pem', CERTIFICATE);
    const flags = ['--root-key-file', await file('root-key', ROOT_KEY), '--s3-domain', 's3.localhost', ...extraFlags];
    if (scheme === 'https')
      flags.push('--tls-cert-file', certificate, '--tls-key-file', await file('certificate-key.pem', CERTIFICATE_KEY));
    const ring = await RealRing.create({ directory, flags });
    const s3 = new S3Ring(scheme, certificate, ring);
    try {
      await s3.#begin();
    } catch (error) {
      await s3.stop();
      throw error;
    }
    return s3;
  }

  async #begin(): Promise<void> {
    for (let i = 0; i < 3; i++) {
      const node = await this.#ring.startNew(this.#ring.nodes.slice(0, 1));
      node.authorization = `Bearer ${ROOT_KEY}`;
    }
    await this.#ring.untilStable();
    const made = await run(process.execPath, [MAIN, 'user', 'add', 'clients', '--create-buckets', '--json'], {
      env: { ...this.environment, DHT_URL: this.endpoint(2), DHT_TOKEN: ROOT_KEY },
    });
    this.#key = JSON.parse(made) as { readonly accessKey: string; readonly secretKey: string };
  }

  /** The URL of a node's gateway. */
  endpoint(index: 0 | 1 | 2): string {
    return `${this.scheme}://localhost:${this.#node(index).httpPort}`;
  }

  /** The access key of the user that clients run as. */
  get credential(): Credential {
    return { id: this.#key.accessKey, secret: this.#key.secretKey };
  }

  /** A directory for the files of a client. */
  directory(name: string): string {
    const directory = path.join(this.#ring.directory, 'clients', name);
    mkdirSync(directory, { recursive: true });
    return directory;
  }

  /** Key, region, authority, and two nodes; nothing of the settings of whoever runs the tests. */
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
    const node = this.#node(index);
    node.kill('SIGKILL');
    await node.exited;
  }

  async restart(index: 0 | 1 | 2): Promise<void> {
    const node = this.#node(index);
    this.#ring.start(node, ['--join', this.#node(index === 0 ? 1 : 0).name]);
    await this.#ring.untilReady(node);
    await this.#ring.untilStable();
  }

  async stop(): Promise<void> {
    await this.#ring.stop();
    await rm(this.#ring.directory, { recursive: true, force: true });
  }

  #node(index: number): RealNode {
    return this.#ring.nodes[index] as RealNode;
  }
}
