/** Requests of a command to a node. What isn't a success becomes a failure with an exit code. */
import type { Receipt } from '../../common/domain/object-operation.ts';
import { OperationKeys } from '../../common/domain/operation-key.ts';
import { hasDotSegment } from '../../common/domain/url-path.ts';
import { NoAnswer, type HttpDownload, type HttpRequest, type HttpResponse } from '../../common/ports/http-client.ts';
import { FileChanged, type OpenFile } from '../../common/ports/local-files.ts';
import { readWithRetries, writeWithRetries } from './attempts.ts';
import type { CommandContext } from './command-context.ts';
import { adminUrl, clusterSecret, gatewayToken, gatewayUrl } from './connection-settings.ts';
import { CommandFailure, EXIT, messageOf } from './exit-code.ts';
import { refusalOf, valueOf } from './node-answer.ts';
import { SlowAnswer } from './slow-answer.ts';

/** Milliseconds without a byte: above the deadline of any operation (30 s). */
const IDLE_TIMEOUT_MS = 45_000;
/** The same for an upload: the replicas make a large body durable before they answer. */
const UPLOAD_IDLE_TIMEOUT_MS = 120_000;
/** Bytes of a problem. */
const PROBLEM_BYTES_MAX = 64 * 1024;

type Headers = Readonly<Record<string, string>>;

/** One page of a listing, as a node sends it. */
export interface ListPageJson {
  readonly objects: readonly {
    readonly name: string;
    readonly size: number;
    readonly etag: string;
    readonly modified: string;
  }[];
  readonly commonPrefixes: readonly string[];
  readonly cursor?: string;
}

export class NodeClient {
  readonly #context: CommandContext;
  readonly #keys: OperationKeys;
  readonly #slow: SlowAnswer;
  #token: Promise<string | null> | null = null;

  constructor(context: CommandContext) {
    this.#context = context;
    this.#keys = new OperationKeys(context.deps);
    this.#slow = new SlowAnswer(context.deps);
  }

  /** Stores a file; `open` is called for each attempt, `onBytes` with what moved, below 0 when it has to move again. */
  async put(name: string, open: () => Promise<OpenFile>, onBytes: (bytes: number) => void): Promise<Receipt> {
    const url = this.#objectUrl(name);
    const response = await this.#write((headers) => this.#upload(url, headers, open, onBytes));
    return valueOf<Receipt>(
      response,
      this.#gateway(),
      ({ name: stored, sha256 }) => typeof stored === 'string' && typeof sha256 === 'string',
    );
  }

  /** Begins to read an object; tried once. */
  async get(name: string, headers: Headers): Promise<HttpDownload> {
    const request = {
      method: 'GET',
      url: this.#objectUrl(name),
      headers: { ...(await this.#authorization()), ...headers },
      body: null,
      idleTimeoutMs: IDLE_TIMEOUT_MS,
    } as const;
    return await this.#answered(
      request,
      () => this.#context.deps.http.download(request),
      async (download) => ({ ...download, body: await collect(download) }),
    );
  }

  /** Whether it was there. */
  async remove(name: string): Promise<boolean> {
    const url = this.#objectUrl(name);
    const response = await this.#write((headers) =>
      this.#send({
        method: 'DELETE',
        url,
        headers: { ...headers, 'if-match': '*' },
        body: null,
        idleTimeoutMs: IDLE_TIMEOUT_MS,
      }),
    ).catch((error: unknown) => {
      if (!(error instanceof CommandFailure && error.code === 'DHT_ERR_PRECONDITION_FAILED')) throw error;
      // It isn't there now. When an earlier try may have been applied, that one removed it.
      return error.exitCode === EXIT.UNKNOWN;
    });
    if (typeof response === 'boolean') return response;
    // Other servers have a page with status 200 for whatever is asked.
    if (response.status !== 204) throw refusalOf(response, this.#gateway(), true);
    return true;
  }

  /** All pages of a listing, one after the other. */
  async *list(prefix: string, delimiter: string | null): AsyncGenerator<ListPageJson> {
    for (let cursor: string | undefined = ''; cursor !== undefined;) {
      const query = [
        ['prefix', prefix],
        ['delimiter', delimiter ?? ''],
        ['cursor', cursor],
      ]
        .filter(([, value]) => value !== '')
        .map(([key, value]) => `${key}=${encodeURIComponent((value ?? '').toWellFormed())}`)
        .join('&');
      const response = await this.#read(
        `${this.#gateway()}/v1/objects${query === '' ? '' : `?${query}`}`,
        await this.#authorization(),
      );
      const page: ListPageJson = valueOf<ListPageJson>(
        response,
        this.#gateway(),
        ({ objects, commonPrefixes }) => Array.isArray(objects) && Array.isArray(commonPrefixes),
      );
      yield page;
      cursor = page.cursor;
    }
  }

  /** Of buckets, users and keys. What can be sent again without harm is, after a refusal that says so. */
  async manage(method: 'GET' | 'PUT' | 'POST' | 'DELETE', path: string, value: unknown = null): Promise<HttpResponse> {
    const request = {
      method,
      url: this.#gateway() + path,
      headers: await this.#authorization(),
      body: value === null ? null : Buffer.from(JSON.stringify(value)),
      idleTimeoutMs: IDLE_TIMEOUT_MS,
    } as const;
    return await this.#send(request);
  }

  /** GET on the admin port. The admin token, which may do everything, is only shown where nothing else helps. */
  async read<T>(path: string, isIntact: (value: Partial<T>) => boolean): Promise<T> {
    const server = adminUrl(this.#context);
    const response = await this.#read(server + path, await this.#authorization()).catch(async (error: unknown) => {
      const admin = isUnauthorized(error) ? await this.#adminAuthorization() : null;
      if (admin === null) throw error;
      return await this.#read(server + path, admin);
    });
    return valueOf<T>(response, server, isIntact);
  }

  /** POST on the admin port. */
  async command<T>(path: string, value: unknown, isIntact: (value: Partial<T>) => boolean): Promise<T> {
    const server = adminUrl(this.#context);
    const headers = {
      'content-type': 'application/json',
      ...((await this.#adminAuthorization()) ?? (await this.#authorization())),
    };
    return valueOf<T>(
      await this.#send({
        method: 'POST',
        url: server + path,
        headers,
        body: Buffer.from(JSON.stringify(value)),
        idleTimeoutMs: IDLE_TIMEOUT_MS,
      }),
      server,
      isIntact,
    );
  }

  async #authorization(): Promise<Headers> {
    const token = await (this.#token ??= gatewayToken(this.#context));
    return token === null ? {} : { authorization: `Bearer ${token}` };
  }

  /** Null when no cluster secret is at hand. */
  async #adminAuthorization(): Promise<Headers | null> {
    const secret = await clusterSecret(this.#context);
    return secret === null ? null : { authorization: `Bearer ${this.#context.deps.adminToken(secret)}` };
  }

  #gateway(): string {
    return gatewayUrl(this.#context);
  }

  #objectUrl(name: string): string {
    // The node rejects these too, but a proxy may resolve the dots first. `rm -r` would then delete another object.
    if (hasDotSegment(name))
      throw new CommandFailure(EXIT.USAGE, 'Names with a "." or ".." segment require an S3 client or the console.');
    return `${this.#gateway()}/v1/objects/${encodeName(name)}`;
  }

  #read(url: string, headers: Headers): Promise<HttpResponse> {
    return readWithRetries(this.#context.deps.clock, () =>
      this.#send({ method: 'GET', url, headers, body: null, idleTimeoutMs: IDLE_TIMEOUT_MS }),
    );
  }

  async #write(attempt: (headers: Headers) => Promise<HttpResponse>): Promise<HttpResponse> {
    const authorization = await this.#authorization();
    return await writeWithRetries({ clock: this.#context.deps.clock, keys: this.#keys }, (key) =>
      attempt(key === null ? authorization : { ...authorization, 'idempotency-key': key }),
    );
  }

  async #upload(
    url: string,
    headers: Headers,
    open: () => Promise<OpenFile>,
    onBytes: (bytes: number) => void,
  ): Promise<HttpResponse> {
    const file = await open();
    let moved = 0;
    let onSent = (): void => undefined;
    let isIntact = file.size === 0;
    let failure: CommandFailure | null = null;
    const next = async (): Promise<Buffer | null> => {
      try {
        const bytes = await file.next();
        onSent();
        moved += bytes?.length ?? 0;
        isIntact = bytes === null || moved === file.size;
        onBytes(bytes?.length ?? 0);
        return bytes;
      } catch (error) {
        failure = new CommandFailure(EXIT.ERROR, messageOf(error), null, error instanceof FileChanged);
        throw failure;
      }
    };
    try {
      const request = {
        method: 'PUT',
        url,
        headers,
        source: { next },
        size: file.size,
        idleTimeoutMs: UPLOAD_IDLE_TIMEOUT_MS,
      } as const;
      return await this.#answered(
        request,
        (sent) => {
          onSent = sent;
          return this.#context.deps.http.upload(request);
        },
        (response) => response,
        () => isIntact,
      );
    } catch (error) {
      onBytes(-moved);
      throw failure ?? error;
    } finally {
      // It was only read.
      await file.close().catch(() => undefined);
    }
  }

  #send(request: HttpRequest): Promise<HttpResponse> {
    return this.#answered(
      request,
      () => this.#context.deps.http.send(request),
      (response) => response,
    );
  }

  /** A success. A write of which a part never left (`hasLeft`) was certainly not applied. */
  async #answered<T extends { readonly status: number }>(
    { method, url }: Pick<HttpRequest, 'method' | 'url'>,
    send: (moved: () => void) => Promise<T>,
    collected: (answer: T) => HttpResponse | Promise<HttpResponse>,
    hasLeft = () => true,
  ): Promise<T> {
    const isWrite = method !== 'GET';
    let answer: T;
    try {
      answer = await this.#slow.waitFor(new URL(url).origin, send);
    } catch (error) {
      const hasArrived = !(error instanceof NoAnswer) || error.mayHaveArrived;
      const isUnknown = isWrite && hasArrived && hasLeft();
      throw new CommandFailure(
        isUnknown ? EXIT.UNKNOWN : EXIT.UNAVAILABLE,
        `${messageOf(error)}${isUnknown ? '; the write may or may not have been applied' : ''}`,
        null,
        isWrite && hasArrived,
      );
    }
    if (answer.status >= 200 && answer.status < 300) return answer;
    throw refusalOf(await collected(answer), new URL(url).origin, isWrite && hasLeft());
  }
}

function isUnauthorized(error: unknown): boolean {
  return error instanceof CommandFailure && error.code === 'DHT_ERR_UNAUTHORIZED';
}

/** The bytes of a problem; what breaks off or never ends is cut. */
async function collect({ body }: HttpDownload): Promise<Buffer> {
  const pieces: Buffer[] = [];
  let bytes = 0;
  try {
    for (let piece = await body.next(); piece !== null && bytes < PROBLEM_BYTES_MAX; piece = await body.next()) {
      pieces.push(piece);
      bytes += piece.length;
    }
  } catch {
    // The status is enough.
  }
  body.cancel();
  return Buffer.concat(pieces);
}

/** Percent-encoded once, with slashes as they are. */
export function encodeName(name: string): string {
  return encodeURIComponent(name.toWellFormed()).replaceAll('%2F', '/');
}
