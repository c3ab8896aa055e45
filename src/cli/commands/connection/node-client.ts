import type * as z from 'zod';
import { receiptSchema, type ListPageJson } from '../../../common/domain/http/object-types.ts';
import { describeOldRelease } from '../../../common/domain/http/old-release.ts';
import { getErrorMessage } from '../../../common/domain/errors/caught-errors.ts';
import { IdempotencyKeyGenerator } from '../../../common/domain/registers/operation-key.ts';
import { ApiClient } from '../../../common/operations/client.ts';
import { GetObject, ListObjects } from '../../../common/operations/objects.ts';
import {
  encodeRequest,
  KEEP_ALIVE_HEADER,
  type EncodedRequest,
  type Input,
  type Operation,
  type Output,
} from '../../../common/operations/operation.ts';
import { GetGatewayOpenApi } from '../../../common/operations/process.ts';
import {
  NoResponseError,
  type HttpDownload,
  type HttpClientRequest,
  type HttpClientResponse,
} from '../../../common/ports/http-client.ts';
import { FileChangedError, type OpenFile } from '../../../common/ports/local-files.ts';
import { OPERATOR_KEY_ID } from '../../../common/domain/identity/identity-names.ts';
import { DEFAULT_REGION, signWithAccessKey, UNSIGNED_PAYLOAD } from '../../../common/s3-client/signing.ts';
import { parseXmlResponse, type ResponseElement } from '../../../common/s3-client/xml-response.ts';
import type { CommandContext } from '../command-context.ts';
import {
  resolveAdminUrl,
  resolveClusterSecret,
  resolveGatewayCredentials,
  resolveGatewayUrl,
  type GatewayCredentials,
  type TargetPort,
} from './connection-settings.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure, createUsageError, NoServerFailure } from '../command-failure.ts';
import {
  HttpStatusError,
  parseJsonResponse,
  toStatusError,
  UnexpectedResponseError,
  type Signer,
} from './node-response.ts';
import { parseProblem } from './problem-document.ts';
import { printNotice } from '../output.ts';
import { readWithRetries, writeWithRetries } from '../objects/retries.ts';
import { rejectDotSegments } from '../objects/s3-uri.ts';

/** Longer than the server's deadline for any operation (30 s). */
const IDLE_TIMEOUT_MS = 45_000;
/** Replicas sync a large body to disk before the node responds. */
const UPLOAD_IDLE_TIMEOUT_MS = 120_000;
const SLOW_RESPONSE_WARNING_MS = 5_000;
const MAX_ERROR_BODY_BYTES = 64 * 1024;
const STS_VERSION = '2011-06-15';
/** The ports of `dht dev`, `dht node` and the Helm chart. */
const DEFAULT_URLS = { gateway: 'http://localhost:8080', admin: 'http://localhost:9464' } as const;

const putResultSchema = receiptSchema.pick({
  name: true,
  size: true,
  sha256: true,
  owner: true,
  replicationFactor: true,
  durableCopies: true,
});
export type PutResultJson = z.infer<typeof putResultSchema>;

type Headers = HttpClientRequest['headers'];
/** Null for an anonymous request. */
type Auth = GatewayCredentials | null;
type Method = HttpClientRequest['method'];
type RequestHead = Pick<HttpClientRequest, 'method' | 'url' | 'headers'>;

export interface FileUpload {
  readonly contentType: string;
  /** Called once per attempt. The signature covers the body if the file has a `sha256`. */
  readonly open: (shouldHash: boolean) => Promise<OpenFile>;
  /** Reports the bytes sent since the last call. After a failed attempt, a negative count undoes its progress. */
  readonly onBytes: (bytes: number) => void;
}

/** Client for a node's gateway and admin APIs. All methods throw CommandFailure. */
export class NodeClient extends ApiClient {
  readonly #context: CommandContext;
  readonly #idempotencyKeys: IdempotencyKeyGenerator;
  readonly #credentials: Partial<Record<TargetPort, Promise<Auth>>> = {};
  /** Null until a request has been sent to the admin port. */
  #adminUrl: string | null = null;
  /** Set permanently once this client has fallen back to the default ports. */
  #noServer: NoServerFailure | null = null;
  #hasWarnedSlow = false;
  readonly #slowResponseMs: number;

  /** @param slowResponseMs - How long a response may take before a notice is printed. */
  constructor(context: CommandContext, slowResponseMs = SLOW_RESPONSE_WARNING_MS) {
    super();
    this.#slowResponseMs = slowResponseMs;
    this.#context = context;
    this.#idempotencyKeys = new IdempotencyKeyGenerator(context.deps);
  }

  get #gatewayUrl(): string {
    return this.#resolveUrl('gateway');
  }

  async put(name: string, upload: FileUpload): Promise<PutResultJson> {
    const url = this.#toObjectUrl(name);
    let lastFailure: CommandFailure | null = null;
    // If the source cannot be reopened for a retry, report the failure that caused the retry.
    const open = (shouldHash: boolean): Promise<OpenFile> =>
      upload.open(shouldHash).catch((error: unknown) => {
        // If the previous attempt had an unknown outcome, the retry loop reports that.
        if (lastFailure === null || lastFailure.exitCode === EXIT.UNKNOWN) throw error;
        const { exitCode, message, code } = lastFailure;
        throw new CommandFailure(exitCode, `${message}; ${getErrorMessage(error)}`, code);
      });
    const response = await this.#write((auth, headers) =>
      this.#upload(auth, url, headers, { ...upload, open }).catch((error: unknown) => {
        if (error instanceof CommandFailure) lastFailure = error;
        throw error;
      }),
    );
    return parseJsonResponse(putResultSchema, response, this.#gatewayUrl);
  }

  /** Sends a file as the body of an idempotent PUT to the admin port. */
  async callWithFile<O extends Operation & { readonly output: z.ZodType }>(
    operation: O,
    input: Input<O>,
    upload: FileUpload,
  ): Promise<Output<O>> {
    const origin = this.#getAdminUrl();
    const url = origin + encodeRequest(operation, input).target;
    const response = await this.#sendIdempotentToAdmin((auth) => this.#upload(auth, url, {}, upload));
    return parseJsonResponse(operation.output, response, origin) as Output<O>;
  }

  /** Starts a download. Does not retry. */
  async get(name: string, headers: Headers): Promise<HttpDownload> {
    const request = this.#sign(await this.#getUserAuth(), createRequest('GET', this.#toObjectUrl(name), headers));
    return await this.#execute(request, () => this.#context.deps.http.download(request));
  }

  /** Opens an event stream of the gateway. Does not retry. The caller must cancel the stream. */
  async openStream<O extends Operation>(operation: O, input: Input<O>): Promise<HttpDownload['body']> {
    const origin = this.#gatewayUrl;
    const url = origin + encodeRequest(operation, input).target;
    const request = this.#sign(await this.#getUserAuth(), createRequest('GET', url, {}));
    const { headers, body } = await this.#execute(request, () => this.#context.deps.http.download(request));
    if (headers.get('content-type')?.startsWith('text/event-stream') === true) return body;
    body.cancel();
    throw new UnexpectedResponseError(origin);
  }

  /** Deletes an object and returns whether it existed. */
  async remove(name: string): Promise<boolean> {
    const url = this.#toObjectUrl(name);
    let response: HttpClientResponse;
    try {
      response = await this.#write((auth, headers) =>
        this.#send(auth, createRequest('DELETE', url, { ...headers, 'if-match': '*' })),
      );
    } catch (error) {
      if (!(error instanceof CommandFailure && error.code === 'DHT_ERR_PRECONDITION_FAILED')) throw error;
      // The object does not exist. If an earlier attempt had an unknown outcome, assume that it deleted the object.
      return error.exitCode === EXIT.UNKNOWN;
    }
    // Accept only 204, because an unrelated web server at this URL may return 200 for any request.
    if (response.status !== 204) throw toStatusError(response, this.#gatewayUrl, true);
    return true;
  }

  async *list(prefix: string, delimiter = ''): AsyncGenerator<ListPageJson> {
    let cursor: string | undefined;
    do {
      const input = { prefix: prefix || undefined, delimiter: delimiter || undefined, cursor };
      const page = await readWithRetries(this.#context.deps.clock, () => this.call(ListObjects, input));
      yield page;
      cursor = page.cursor;
    } while (cursor !== undefined);
  }

  /** Fails if the bucket is known not to exist. A /v1 listing would only be empty. */
  async requireBucket(bucket: string): Promise<void> {
    await this.callS3('GET', `/${encodeURIComponent(bucket)}?location`).catch((error: unknown) => {
      if (!(error instanceof HttpStatusError)) throw error;
      // A user may have access to objects but not to their bucket, so other errors are left to the actual requests.
      if (error.exitCode === EXIT.ABSENT) throw new CommandFailure(EXIT.ABSENT, `${bucket}: ${error.message}`);
    });
  }

  /** Checks the buckets of these /v1 names if they differ, so that a command does not fail halfway. */
  async requireBuckets(names: readonly string[]): Promise<void> {
    const buckets = new Set(names.map((name) => /^([^/]+)\//.exec(name)?.[1]));
    if (buckets.size === 1) return;
    for (const bucket of buckets) if (bucket !== undefined) await this.requireBucket(bucket);
  }

  /** Sends an S3 request without a body. Does not retry. */
  async callS3(method: Method, path: string): Promise<HttpClientResponse> {
    return await this.#send(await this.#getUserAuth(), createRequest(method, this.#gatewayUrl + path, {}));
  }

  /** Sends a signed STS request, with retries, and returns its Result element. */
  async callSts(action: string, parameters: Readonly<Record<string, string>>): Promise<ResponseElement> {
    const auth = await this.#getUserAuth();
    if (auth === null || auth.key.id === OPERATOR_KEY_ID)
      throw createUsageError('this command needs an access key; set DHT_TOKEN=ACCESS_KEY:SECRET_KEY');
    const query = new URLSearchParams({ Action: action, Version: STS_VERSION, ...parameters }).toString();
    const url = `${this.#gatewayUrl}/?${query.replaceAll('+', '%20')}`;
    const request = createRequest('GET', url, {});
    const { body } = await readWithRetries(this.#context.deps.clock, () => this.#send(auth, request, 'sts'));
    const result = parseXmlResponse(body)?.children.find(({ name }) => name === `${action}Result`);
    if (result !== undefined) return result;
    throw new UnexpectedResponseError(this.#gatewayUrl);
  }

  /** Does not retry requests to the gateway, or changes to the cluster's membership. */
  protected async send(
    { port, permission, isSlow }: Operation,
    { method, target, body }: EncodedRequest,
    schema: z.ZodType | undefined,
  ): Promise<unknown> {
    const origin = port === 'admin' ? this.#getAdminUrl() : this.#gatewayUrl;
    const headers: Headers = {
      ...(body !== undefined && { 'content-type': 'application/json' }),
      ...(isSlow && { [KEEP_ALIVE_HEADER]: 'true' }),
    };
    const send = (auth: Auth): Promise<HttpClientResponse> =>
      this.#send(auth, createRequest(method, origin + target, headers, body));
    try {
      let response: HttpClientResponse;
      if (port !== 'admin') response = await send(await this.#getUserAuth());
      else if (permission === 'operator' && method !== 'GET')
        response = await send((await this.#getAdminAuth()) ?? (await this.#getUserAuth('admin')));
      else response = await this.#sendIdempotentToAdmin(send);
      const lateProblem = isSlow && parseProblem(response.body);
      if (lateProblem) throw toStatusError({ ...response, status: lateProblem.status }, origin, true);
      return schema && parseJsonResponse(schema, response, origin);
    } catch (error) {
      const refusal = isApiMismatch(error) ? await this.#findOldRelease(port === 'admin' ? port : 'gateway') : null;
      if (refusal === null) throw error;
      const isAccepted = error instanceof UnexpectedResponseError && method !== 'GET';
      throw new CommandFailure(EXIT.ERROR, refusal + (isAccepted ? '. The server has accepted the request' : ''));
    }
  }

  /** Returns the refusal of a server that reports an unsupported release. Null if it does not, or the request fails. */
  async #findOldRelease(port: TargetPort): Promise<string | null> {
    const origin = this.#resolveUrl(port);
    const request = createRequest('GET', origin + GetGatewayOpenApi.path, {});
    const response = await this.#getUserAuth(port)
      .then((auth) => this.#send(auth, request))
      .catch(() => null);
    return response && describeOldRelease(origin, response.body);
  }

  /**
   * Retries. The privileged operator token is used only if the environment's token is unusable, or if the node rejects
   * the user's token or responds with 503, as it does if it needs a quorum to verify that token.
   */
  async #sendIdempotentToAdmin(send: (auth: Auth) => Promise<HttpClientResponse>): Promise<HttpClientResponse> {
    const userAuth = await this.#getUserAuth('admin').catch(async (error: unknown) => {
      // A pod's DHT_TOKEN_FILE is missing until the root key is in the Secret, which may take a recovery.
      const { token, tokenFile } = this.#context.flags;
      const fallback = (token ?? tokenFile) === undefined ? await this.#getAdminAuth() : null;
      if (fallback === null) throw error;
      return fallback;
    });
    let adminAuth: Auth = null;
    return await readWithRetries(this.#context.deps.clock, () =>
      send(adminAuth ?? userAuth).catch(async (error: unknown) => {
        if (adminAuth !== null || !isAuthenticationFailure(error)) throw error;
        adminAuth = await this.#getAdminAuth();
        if (adminAuth === null) throw error;
        return await send(adminAuth);
      }),
    );
  }

  #getAdminUrl(): string {
    return (this.#adminUrl ??= this.#resolveUrl('admin'));
  }

  #resolveUrl(port: TargetPort): string {
    if (this.#noServer !== null) return DEFAULT_URLS[port];
    try {
      return port === 'admin' ? resolveAdminUrl(this.#context) : resolveGatewayUrl(this.#context);
    } catch (error) {
      if (!(error instanceof NoServerFailure)) throw error;
      this.#noServer = error;
      return DEFAULT_URLS[port];
    }
  }

  #getUserAuth(port: TargetPort = 'gateway'): Promise<Auth> {
    return (this.#credentials[port] ??= resolveGatewayCredentials(this.#context, port));
  }

  /** Returns null if no cluster secret is configured. */
  async #getAdminAuth(): Promise<Auth> {
    const secret = await resolveClusterSecret(this.#context);
    return secret === null ? null : { key: { id: OPERATOR_KEY_ID, secret: this.#context.deps.adminToken(secret) } };
  }

  /** A secret key is never sent, because any local user may listen on a free port, and the admin port has no TLS. */
  #sign(auth: Auth, request: HttpClientRequest, service?: 'sts'): HttpClientRequest {
    if (auth === null) return request;
    const unsigned = { ...request, headers: { ...request.headers, ...toSessionHeader(auth) } };
    const nowMs = this.#context.deps.clock.wallNow();
    return { ...request, ...signWithAccessKey(unsigned, auth.key, DEFAULT_REGION, nowMs, service) };
  }

  #toObjectUrl(name: string): string {
    rejectDotSegments(name);
    return this.#gatewayUrl + encodeRequest(GetObject, { name }).target;
  }

  async #write(send: (auth: Auth, headers: Headers) => Promise<HttpClientResponse>): Promise<HttpClientResponse> {
    const auth = await this.#getUserAuth();
    return await writeWithRetries({ clock: this.#context.deps.clock, keys: this.#idempotencyKeys }, (key) =>
      send(auth, key === null ? {} : { 'idempotency-key': key }),
    );
  }

  async #upload(
    auth: Auth,
    url: string,
    headers: Headers,
    { contentType, open, onBytes }: FileUpload,
  ): Promise<HttpClientResponse> {
    // Without TLS, a request can be captured and replayed with another body.
    const file = await open(auth !== null && url.startsWith('http:'));
    let sentBytes = 0;
    let isFullySent = file.size === 0;
    let readError: CommandFailure | null = null;
    const readChunk = async (onActivity: () => void): Promise<Buffer | null> => {
      try {
        const chunk = await file.next();
        onActivity();
        sentBytes += chunk?.length ?? 0;
        isFullySent = chunk === null || sentBytes === file.size;
        onBytes(chunk?.length ?? 0);
        return chunk;
      } catch (error) {
        readError = new CommandFailure(EXIT.ERROR, getErrorMessage(error), null, error instanceof FileChangedError);
        throw readError;
      }
    };
    const payload = file.sha256 === undefined ? UNSIGNED_PAYLOAD : { 'x-amz-content-sha256': file.sha256 };
    const head = createRequest('PUT', url, { ...headers, ...payload, 'content-type': contentType });
    const request = { ...this.#sign(auth, head), size: file.size, idleTimeoutMs: UPLOAD_IDLE_TIMEOUT_MS };
    try {
      return await this.#execute(
        request,
        (onActivity) => this.#context.deps.http.upload({ ...request, source: { next: () => readChunk(onActivity) } }),
        () => isFullySent,
      );
    } catch (error) {
      onBytes(-sentBytes);
      throw readError ?? error;
    } finally {
      // The file is read-only, so a failed close loses nothing.
      await file.close().catch(() => undefined);
    }
  }

  #send(auth: Auth, unsigned: HttpClientRequest, service?: 'sts'): Promise<HttpClientResponse> {
    const request = this.#sign(auth, unsigned, service);
    return this.#execute(request, () => this.#context.deps.http.send(request));
  }

  /**
   * Sends one request and returns its 2xx response.
   *
   * @param send - Calls `onActivity` whenever it sends data, which postpones the slow-response warning.
   * @param isFullySent - A write whose body was not sent completely cannot have been applied.
   */
  async #execute<T extends HttpClientResponse | HttpDownload>(
    request: RequestHead,
    send: (onActivity: () => void) => Promise<T>,
    isFullySent = () => true,
  ): Promise<T> {
    if (this.#noServer !== null && !mayUseDefaultPort(request)) throw this.#noServer;
    const { method, url } = request;
    const { origin } = new URL(url);
    const isWrite = method !== 'GET';
    const startTimer = () => this.#context.deps.clock.after(this.#slowResponseMs, () => this.#warnSlow(origin));
    let timer = startTimer();
    let isPending = true;
    let response: T;
    try {
      response = await send(() => {
        timer.cancel();
        if (isPending) timer = startTimer();
      });
    } catch (error) {
      throw this.#toConnectionFailure(error, request, isFullySent());
    } finally {
      isPending = false;
      timer.cancel();
    }
    const { status, headers, body } = response;
    if (status >= 200 && status < 300) return response;
    const rejection = { status, headers, body: await readErrorBody(body) };
    throw toStatusError(rejection, origin, isWrite && isFullySent(), getSigner(request));
  }

  #toConnectionFailure(error: unknown, { method, url }: RequestHead, isFullySent: boolean): CommandFailure {
    const isUnreachable = error instanceof NoResponseError && !error.mayHaveArrived;
    if (isUnreachable && this.#noServer !== null) return this.#noServer;
    const isWriteSent = method !== 'GET' && !isUnreachable;
    const isUnknown = isWriteSent && isFullySent;
    const isAdmin = this.#adminUrl !== null && url.startsWith(`${this.#adminUrl}/`);
    const advice = isUnreachable ? `; check ${isAdmin ? '--admin-url or DHT_ADMIN_URL' : '--url or DHT_URL'}` : '';
    const message = getErrorMessage(error) + (isUnknown ? '; the write may or may not have been applied' : advice);
    return new CommandFailure(isUnknown ? EXIT.UNKNOWN : EXIT.UNAVAILABLE, message, null, isWriteSent);
  }

  #warnSlow(origin: string): void {
    if (this.#hasWarnedSlow) return;
    this.#hasWarnedSlow = true;
    printNotice(
      this.#context.deps.terminal,
      `still waiting for ${origin} after ${this.#slowResponseMs / 1000} s; "dht status" shows cluster health`,
    );
  }
}

/** Any program may listen on a default port, so it receives no credentials, no data and no changes. */
function mayUseDefaultPort({ method, headers }: RequestHead): boolean {
  return method === 'GET' && !('authorization' in headers);
}

function getSigner({ headers: { authorization } }: RequestHead): Signer {
  if (authorization === undefined) return 'anonymous';
  return authorization.includes(` Credential=${OPERATOR_KEY_ID}/`) ? 'operator' : 'user';
}

function toSessionHeader({ sessionToken }: GatewayCredentials): Headers {
  return sessionToken === undefined ? {} : { 'x-amz-security-token': sessionToken };
}

/** Whether the server may not know the request's route or input, or has responded in another format. */
function isApiMismatch(error: unknown): boolean {
  if (!(error instanceof HttpStatusError)) return error instanceof UnexpectedResponseError;
  return error.code === 'DHT_ERR_ROUTE_NOT_FOUND' || [400, 405].includes(error.response.status);
}

function isAuthenticationFailure(error: unknown): boolean {
  if (!(error instanceof HttpStatusError) || error.problem === null) return false;
  return error.code === 'DHT_ERR_UNAUTHORIZED' || error.response.status === 503;
}

function createRequest(method: Method, url: string, headers: Headers, json?: unknown): HttpClientRequest {
  const body = json === undefined ? null : Buffer.from(JSON.stringify(json));
  return { method, url, headers, body, idleTimeoutMs: IDLE_TIMEOUT_MS };
}

/** Buffers an error body. The result is truncated if the body is too long or the connection fails. */
async function readErrorBody(body: Buffer | HttpDownload['body']): Promise<Buffer> {
  if (Buffer.isBuffer(body)) return body;
  const chunks: Buffer[] = [];
  for (let size = 0; size < MAX_ERROR_BODY_BYTES;) {
    const chunk = await body.next().catch(() => null);
    if (chunk === null) break;
    chunks.push(chunk);
    size += chunk.length;
  }
  body.cancel();
  return Buffer.concat(chunks);
}
