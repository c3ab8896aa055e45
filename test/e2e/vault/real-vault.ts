/** A real Vault on the loopback interface, with TLS, file storage, a transit key and the documented policy. */
import * as fs from 'node:fs';
import { reservePorts } from '../../support/real-cluster.ts';
import { NodeHttpClient } from '../../../src/platform/runtime/http/node-http-client.ts';
import { requireProgram, run } from '../clients/installed.ts';
import { createDirectory, Daemon, ROOT } from '../platforms/tools.ts';

export class RealVault {
  readonly directory = createDirectory('vault');
  readonly caFile = `${this.directory}/server.crt`;
  /** Holds a periodic token with the policy `dht`. */
  readonly tokenFile = `${this.directory}/token`;
  address = '';
  rootToken = '';
  #unsealKey = '';
  #daemon: Daemon | null = null;
  #http: NodeHttpClient | null = null;

  /** Returns an unsealed server with the key transit/dht. The caller must call `destroy`. */
  static async create(): Promise<RealVault> {
    const vault = new RealVault();
    try {
      await vault.#initialize();
      return vault;
    } catch (error) {
      await vault.destroy();
      throw error;
    }
  }

  /** The variables with which a node or `dht export` uses this server. */
  get environment(): Record<string, string> {
    return { DHT_VAULT_ADDRESS: this.address, DHT_VAULT_CA_FILE: this.caFile, DHT_VAULT_TOKEN_FILE: this.tokenFile };
  }

  /** Sends a request with the root token. @throws Error unless it succeeds. */
  async call<T>(method: 'GET' | 'POST', path: string, body?: object): Promise<T> {
    this.#http ??= new NodeHttpClient({ bytesMax: 1024 * 1024, connect: { ca: fs.readFileSync(this.caFile) } });
    const response = await this.#http.send({
      method,
      url: `${this.address}/v1/${path}`,
      headers: { 'x-vault-token': this.rootToken },
      body: body === undefined ? null : Buffer.from(JSON.stringify(body)),
      idleTimeoutMs: 30_000,
    });
    if (response.status >= 300) throw new Error(`${path}: ${response.status} ${response.body.toString()}`);
    return JSON.parse(response.body.toString() || 'null') as T;
  }

  /** Replaces the token in `tokenFile`, and returns the new one. */
  async issueToken(options: object = { period: '1h' }): Promise<string> {
    const body = { policies: ['dht'], ...options };
    const { auth } = await this.call<{ auth: { client_token: string } }>('POST', 'auth/token/create', body);
    fs.writeFileSync(this.tokenFile, `${auth.client_token}\n`, { mode: 0o600 });
    return auth.client_token;
  }

  /** Starts a stopped server on its data and port, and unseals it. */
  async start(): Promise<void> {
    await this.#launch();
    await this.unseal();
  }

  async stop(): Promise<void> {
    await this.#daemon?.stop('SIGKILL');
    this.#daemon = null;
  }

  async seal(): Promise<void> {
    await this.call('POST', 'sys/seal');
  }

  async unseal(): Promise<void> {
    await this.call('POST', 'sys/unseal', { key: this.#unsealKey });
  }

  async rotate(): Promise<void> {
    await this.call('POST', 'transit/keys/dht/rotate');
  }

  /** Makes Vault refuse the ciphertexts of older key versions. */
  async setMinDecryptionVersion(version: number): Promise<void> {
    await this.call('POST', 'transit/keys/dht/config', { min_decryption_version: version });
  }

  async destroy(): Promise<void> {
    await this.stop();
    fs.rmSync(this.directory, { recursive: true, force: true });
  }

  async #initialize(): Promise<void> {
    const request = 'req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout server.key -out server.crt';
    const subject = '-subj /CN=vault -addext subjectAltName=IP:127.0.0.1';
    await run('openssl', `${request} ${subject}`.split(' '), { cwd: this.directory });
    const [port] = await reservePorts(1);
    this.address = `https://127.0.0.1:${port}`;
    const tls = { tls_cert_file: this.caFile, tls_key_file: `${this.directory}/server.key` };
    const config = {
      disable_mlock: true,
      storage: { file: { path: `${this.directory}/storage` } },
      listener: { tcp: { address: `127.0.0.1:${port}`, ...tls } },
    };
    fs.writeFileSync(`${this.directory}/config.json`, JSON.stringify(config));
    await this.#launch();
    const shares = { secret_shares: 1, secret_threshold: 1 };
    const secrets = await this.call<{ keys: [string]; root_token: string }>('POST', 'sys/init', shares);
    [this.#unsealKey] = secrets.keys;
    this.rootToken = secrets.root_token;
    await this.unseal();
    await this.call('POST', 'sys/mounts/transit', { type: 'transit' });
    await this.call('POST', 'transit/keys/dht', {});
    const guide = fs.readFileSync(`${ROOT}/docs/guides/protect-keys.md`, 'utf8');
    const [, policy] = /<<'EOF'\n([^]+?)EOF/.exec(guide) ?? [];
    await this.call('POST', 'sys/policies/acl/dht', { policy });
    await this.issueToken();
  }

  async #launch(): Promise<void> {
    this.#daemon = new Daemon([requireProgram('vault'), 'server', `-config=${this.directory}/config.json`]);
    await this.#daemon.waitUntilReady(() => this.call('GET', 'sys/seal-status'));
  }
}
