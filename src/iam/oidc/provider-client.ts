/** Sends requests to one provider, with limits on their time and size. Redirects are not followed. */
import { decodePem, decodeText } from '../../common/domain/text/decode-text.ts';
import { getErrorMessage } from '../../common/domain/errors/caught-errors.ts';
import type { JsonObject } from '../../common/domain/http/json-values.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type {
  HttpClient,
  HttpDownload,
  HttpClientRequest,
  HttpClientResponse,
} from '../../common/ports/http-client.ts';
import type { LocalFiles } from '../../common/ports/local-files.ts';
import { parseJsonObject, quote } from './jwt.ts';
import { OutageError } from './oidc-error.ts';
import { isAllowedUrl, type ProviderConfig } from './provider-config.ts';

export interface ProviderClientDeps {
  readonly clock: Clock;
  readonly files: Pick<LocalFiles, 'read'>;
  /** @param ca - PEM certificates that replace the default roots. */
  readonly createHttpClient: (ca: string | null) => Pick<HttpClient, 'download'>;
}

export const REQUEST_TIMEOUT_MS = 5_000;
const MAX_RESPONSE_BYTES = 256 * 1024;
const MAX_FILE_BYTES = 1024 * 1024;

/** No outage: anyone can exhaust a provider's rate limit for this node, by redeeming made-up codes. */
export class RateLimitError extends Error {}

/** Every method rejects with an Error whose message is meant for the operator. */
export class ProviderClient {
  readonly #deps: ProviderClientDeps;
  readonly #config: ProviderConfig;
  #http: { readonly ca: string | null; readonly client: Pick<HttpClient, 'download'> } | null = null;

  constructor(deps: ProviderClientDeps, config: ProviderConfig) {
    this.#deps = deps;
    this.#config = config;
  }

  /** Files are read at each use, because Kubernetes rotates tokens and certificates. */
  async readFile(path: string | undefined, decode = decodeText): Promise<string | null> {
    return path === undefined ? null : decode(await this.#deps.files.read(path, MAX_FILE_BYTES), path).trim();
  }

  /** @param accessToken - Replaces the token in `tokenFile`. */
  async fetchJson(url: string, accessToken?: string): Promise<JsonObject> {
    const token = accessToken ?? (await this.readFile(this.#config.tokenFile));
    const headers = {
      accept: 'application/json, application/jwk-set+json',
      ...(token !== null && { authorization: `Bearer ${token}` }),
    };
    const { status, body } = await this.send({ method: 'GET', url, headers, body: null });
    if (status === 429) throw new RateLimitError(`${url} returned status ${status}`);
    if (status >= 500) throw new OutageError(`${url} returned status ${status}`);
    if (status !== 200) throw new Error(`${url} returned status ${status}`);
    const json = parseJsonObject(body);
    if (json === null) throw new Error(`${url} did not return a JSON object`);
    return json;
  }

  async send(request: Omit<HttpClientRequest, 'idleTimeoutMs'>): Promise<HttpClientResponse> {
    const { url } = request;
    if (!isAllowedUrl(url, this.#config)) throw new Error(`${quote(url)} is not an https URL`);
    const ca = await this.readFile(this.#config.caFile, decodePem);
    if (this.#http?.ca !== ca) this.#http = { ca, client: this.#deps.createHttpClient(ca) };
    const download = this.#http.client.download({ ...request, idleTimeoutMs: REQUEST_TIMEOUT_MS });
    // The idle timeout alone would let a response trickle in for hours.
    const deadline = Promise.withResolvers<never>();
    const timer = this.#deps.clock.after(REQUEST_TIMEOUT_MS, () =>
      deadline.reject(new OutageError(`${url} timed out`)),
    );
    try {
      const response = download.then((started) => readResponse(url, started), rethrowAsOutage);
      return await Promise.race([response, deadline.promise]);
    } catch (error) {
      download.then(({ body }) => body.cancel()).catch(() => undefined);
      throw error;
    } finally {
      timer.cancel();
    }
  }
}

async function readResponse(url: string, { body, ...head }: HttpDownload): Promise<HttpClientResponse> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  const next = () => body.next().catch(rethrowAsOutage);
  for (let chunk = await next(); chunk !== null; chunk = await next()) {
    size += chunk.length;
    if (size > MAX_RESPONSE_BYTES) throw new Error(`${url} returned more than ${MAX_RESPONSE_BYTES} bytes`);
    chunks.push(chunk);
  }
  return { ...head, body: Buffer.concat(chunks) };
}

function rethrowAsOutage(error: unknown): never {
  throw new OutageError(getErrorMessage(error));
}
