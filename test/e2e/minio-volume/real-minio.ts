/** A MinIO process on given drives. */
import { spawn, type ChildProcess } from 'node:child_process';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { request, type IncomingHttpHeaders, type IncomingMessage } from 'node:http';
import { createServer, type AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import aws4 from 'aws4';
import { encodeComponent } from '../../../src/common/s3-client/signing.ts';
import { requireProgram, run } from '../clients/installed.ts';

export const ROOT_KEY = { accessKeyId: 'minio-root', secretAccessKey: 'minio-root-secret' };

export interface MinioRequest {
  readonly query?: Readonly<Record<string, string>>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Buffer;
}

export interface MinioResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

let mcProgram: string | undefined;

/** Sends requests with the root key to MinIO, or to a server that has replaced it. */
export class RootClient {
  readonly port: number;

  constructor(port: number) {
    this.port = port;
  }

  /** @throws Error unless the request succeeds. */
  async send(method: string, path: string, message: MinioRequest = {}): Promise<MinioResponse> {
    const response = await this.try(method, path, message);
    if (response.status >= 300) throw new Error(`${method} ${path}: ${response.status} ${response.body.toString()}`);
    return response;
  }

  async try(
    method: string,
    path: string,
    { query = {}, headers, body = '' }: MinioRequest = {},
  ): Promise<MinioResponse> {
    const search = Object.entries(query).map((pair) => pair.map(encodeComponent).join('='));
    const options = {
      host: `127.0.0.1:${this.port}`,
      service: 's3',
      method,
      path: `/${path.split('/').map(encodeComponent).join('/')}?${search.join('&')}`,
      headers: { 'content-md5': hash('md5', body, 'base64'), 'x-amz-content-sha256': hash('sha256', body), ...headers },
      // aws4 would sign these bytes in another encoding.
      extraHeadersToIgnore: { 'x-amz-meta-raw': true },
    };
    const signed = aws4.sign(options, ROOT_KEY);
    const outgoing = request({ ...signed, host: '127.0.0.1', port: this.port, agent: false }).end(Buffer.from(body));
    const [response] = (await once(outgoing, 'response')) as [IncomingMessage];
    const chunks = (await response.toArray()) as Buffer[];
    return { status: response.statusCode ?? 0, headers: response.headers, body: Buffer.concat(chunks) };
  }
}

export class RealMinio extends RootClient implements AsyncDisposable {
  /** Holds the files of `mc`, which runs in it. */
  readonly workDirectory: string;
  readonly #child: ChildProcess;

  private constructor(child: ChildProcess, port: number, workDirectory: string) {
    super(port);
    this.#child = child;
    this.workDirectory = workDirectory;
  }

  /** @param pools - The arguments of `minio server`. */
  static async start(
    program: string,
    pools: readonly string[],
    workDirectory: string,
    variables: Readonly<Record<string, string>> = {},
  ): Promise<RealMinio> {
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    await server[Symbol.asyncDispose]();
    const env = {
      HOME: workDirectory,
      // Allows several drives on one file system.
      MINIO_CI_CD: '1',
      MINIO_BROWSER: 'off',
      MINIO_UPDATE: 'off',
      MINIO_ROOT_USER: ROOT_KEY.accessKeyId,
      MINIO_ROOT_PASSWORD: ROOT_KEY.secretAccessKey,
      ...variables,
    };
    const child = spawn(program, ['server', '--address', `127.0.0.1:${port}`, ...pools], { env, stdio: 'ignore' });
    const minio = new RealMinio(child, port, workDirectory);
    for (let attempt = 0; attempt < 300 && child.exitCode === null; attempt++) {
      // This call also waits for IAM.
      const response = await minio.try('GET', 'minio/admin/v3/list-canned-policies').catch(() => null);
      if (response?.status === 200 && response.body.includes('readonly')) return minio;
      await sleep(200);
    }
    await minio[Symbol.asyncDispose]();
    throw new Error(`${program} did not start.`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#child.exitCode === null && this.#child.kill()) await once(this.#child, 'exit');
  }

  /** Runs `mc`, in which this server is "m". The arguments are separated by spaces. */
  mc(args: string): Promise<string> {
    const url = `http://${ROOT_KEY.accessKeyId}:${ROOT_KEY.secretAccessKey}@127.0.0.1:${this.port}`;
    const env = { PATH: process.env['PATH'], MC_CONFIG_DIR: `${this.workDirectory}/mc`, MC_HOST_m: url };
    return run((mcProgram ??= requireProgram('mc')), args.split(' '), { cwd: this.workDirectory, env });
  }
}
