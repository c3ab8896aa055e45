/** A minimal versioned S3 server that acknowledges every write but injects a fault, to prove that k6 detects it. */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';

export type Fault = 'none' | 'loses-objects' | 'loses-noncurrent' | 'loses-multipart' | 'corrupts' | 'stale';

/** `generation` is the load test's per-key write counter, sent as x-amz-meta-generation. */
interface Version {
  readonly id: string;
  /** Null for a delete marker. */
  readonly body: Buffer | null;
  readonly generation: string;
}

export class FaultyStore {
  readonly #fault: Fault;
  readonly #versions = new Map<string, Version[]>();
  readonly #uploads = new Map<string, { readonly generation: string; readonly parts: Buffer[] }>();
  #lastId = 0;
  readonly #server = createServer((req, res) => {
    buffer(req).then(
      (body) => {
        this.#handle(req, res, body);
      },
      () => res.destroy(),
    );
  });

  private constructor(fault: Fault) {
    this.#fault = fault;
  }

  static async start(fault: Fault): Promise<FaultyStore> {
    const store = new FaultyStore(fault);
    await new Promise<void>((resolve) => {
      store.#server.listen(0, '127.0.0.1', resolve);
    });
    return store;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  stop(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  #handle(req: IncomingMessage, res: ServerResponse, body: Buffer): void {
    const { pathname: key, searchParams: query } = new URL(req.url ?? '', this.url);
    const generation = String(req.headers['x-amz-meta-generation']);
    const upload = this.#uploads.get(query.get('uploadId') ?? '');
    if (key === '/v1/openapi.json') res.writeHead(404).end();
    else if (query.has('versioning')) res.end('<Status>Enabled</Status>');
    else if (req.method === 'GET') this.#get(res, key, query.get('versionId'));
    else if (query.has('uploads')) {
      this.#uploads.set(String(++this.#lastId), { generation, parts: [] });
      res.end(`<UploadId>${this.#lastId}</UploadId>`);
    } else if (upload !== undefined && req.method === 'PUT') {
      upload.parts.push(body);
      res.writeHead(200, { etag: '"part"' }).end();
    } else if (upload !== undefined)
      this.#store(res, this.#fault === 'loses-multipart' ? '' : key, Buffer.concat(upload.parts), upload.generation);
    else if (query.has('versionId')) res.writeHead(204).end();
    else this.#store(res, key, req.method === 'DELETE' ? null : body, generation);
  }

  #store(res: ServerResponse, key: string, body: Buffer | null, generation: string): void {
    const id = (++this.#lastId).toString(16).padStart(14, '0');
    const previousVersions = this.#fault === 'loses-noncurrent' ? [] : (this.#versions.get(key) ?? []);
    this.#versions.set(key, [...previousVersions, { id, body, generation }]);
    res.writeHead(200, { 'x-amz-version-id': id }).end('<ETag>"object"</ETag>');
  }

  #get(res: ServerResponse, key: string, versionId: string | null): void {
    const versions = this.#fault === 'loses-objects' ? [] : (this.#versions.get(key) ?? []);
    const version =
      versionId === null ? versions.at(this.#fault === 'stale' ? 0 : -1) : versions.find(({ id }) => id === versionId);
    if (version === undefined || version.body === null) return void res.writeHead(404).end();
    const bytes = Buffer.from(version.body);
    if (this.#fault === 'corrupts') bytes.writeUInt8(bytes.readUInt8(bytes.length - 1) ^ 1, bytes.length - 1);
    res.writeHead(200, { 'x-amz-version-id': version.id, 'x-amz-meta-generation': version.generation }).end(bytes);
  }
}
