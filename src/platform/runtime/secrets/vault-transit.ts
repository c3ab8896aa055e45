/** KeyService on the transit engine of Vault or OpenBao. */
import * as z from 'zod';
import { getErrorMessage } from '../../../common/domain/errors/caught-errors.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { HttpClient } from '../../../common/ports/http-client.ts';
import { KeyServiceUnavailableError, type KeyService } from '../../../common/ports/key-service.ts';

export interface VaultTransitOptions {
  /** An origin, without a trailing slash. */
  readonly address: string;
  readonly namespace: string | null;
  readonly mount: string;
  readonly key: string;
  /** Null if `readCredential` returns a Vault token. */
  readonly kubernetes: { readonly mount: string; readonly role: string } | null;
}

export interface VaultTransitDeps {
  readonly clock: Clock;
  /** Returns the current Vault token or service account token. Called for each use, because both are rotated. */
  readonly readCredential: () => Promise<string>;
  readonly getHttpClient: () => Promise<HttpClient>;
}

interface Lease {
  readonly token: string;
  readonly since: MonotonicMs;
  readonly durationMs: number;
}

/** Covers a whole operation, including a login and a second attempt. */
export const VAULT_TIMEOUT_MS = 5_000;
const MAX_RESPONSE_BYTES = 64 * 1024;
const MAX_DETAIL_LENGTH = 200;
const RENEWAL_SHARE = 0.5;
/** Each login stores a token in Vault, so a policy that denies every request must not cause a login per request. */
const MIN_LOGIN_INTERVAL_MS = 10_000;
/** Vault creates a missing key on encryption if the policy allows it. Only then does it read and reject this type. */
const INVALID_KEY_TYPE = 'never-create';

const printableSchema = z.string().regex(/^[!-~]+$/);
const authSchema = z.object({ auth: z.object({ client_token: printableSchema, lease_duration: z.number().min(0) }) });
const encryptedSchema = z.object({ data: z.object({ ciphertext: printableSchema }) });
const decryptedSchema = z.object({ data: z.object({ plaintext: z.base64().min(1) }) });
const errorsSchema = z.object({ errors: z.array(z.string()) });

class RejectionError extends Error {
  readonly status: number;

  constructor(message: string, status: number) {
    super(message);
    this.status = status;
  }
}

export class VaultTransit implements KeyService {
  readonly id: string;
  readonly #deps: VaultTransitDeps;
  readonly #options: VaultTransitOptions;
  /** From the last login or, with a token file, the last renewal. */
  #lease: Lease | null = null;
  #login: Promise<string> | null = null;

  constructor(deps: VaultTransitDeps, options: VaultTransitOptions) {
    this.#deps = deps;
    this.#options = options;
    this.id = `${options.mount}/${options.key}`;
  }

  async wrap(key: Buffer): Promise<string> {
    const body = { plaintext: key.toString('base64'), type: INVALID_KEY_TYPE };
    return (await this.#limit(this.#callTransit('encrypt', body, encryptedSchema))).data.ciphertext;
  }

  async unwrap(ciphertext: string): Promise<Buffer> {
    const { data } = await this.#limit(this.#callTransit('decrypt', { ciphertext }, decryptedSchema));
    return Buffer.from(data.plaintext, 'base64');
  }

  /**
   * Renews the token of a token file if it is new or half of its lease has passed. Call it periodically.
   *
   * @throws KeyServiceUnavailableError
   */
  async renewToken(): Promise<void> {
    if (this.#options.kubernetes === null) await this.#limit(this.#renewIfDue());
  }

  async #renewIfDue(): Promise<void> {
    const token = await this.#readCredential();
    if (this.#getLeasedToken(RENEWAL_SHARE) === token) return;
    const since = this.#deps.clock.monotonicNow();
    try {
      const { auth } = await this.#post('auth/token/renew-self', token, {}, authSchema);
      this.#lease = { token, since, durationMs: auth.lease_duration * 1000 };
    } catch (error) {
      if (!(error instanceof RejectionError && error.status === 400)) throw error;
      // The token is not renewable. It either never expires, or whatever wrote the file replaces it.
      this.#lease = { token, since, durationMs: Infinity };
    }
  }

  async #callTransit<T>(operation: string, body: Record<string, string>, schema: z.ZodType<T>): Promise<T> {
    const path = `${this.#options.mount}/${operation}/${this.#options.key}`;
    const token = await this.#getToken();
    try {
      return await this.#post(path, token, body, schema);
    } catch (error) {
      if (!(error instanceof RejectionError && error.status === 403)) throw error;
      // The token may have been revoked or replaced.
      if (this.#lease?.token === token && this.#getAgeMs(this.#lease) >= MIN_LOGIN_INTERVAL_MS) this.#lease = null;
      const nextToken = await this.#getToken();
      if (nextToken === token) throw error;
      return await this.#post(path, nextToken, body, schema);
    }
  }

  async #getToken(): Promise<string> {
    const { kubernetes } = this.#options;
    if (kubernetes === null) return await this.#readCredential();
    const logIn = (): Promise<string> => this.#limit(this.#logIn(kubernetes)).finally(() => (this.#login = null));
    try {
      return this.#getLeasedToken(RENEWAL_SHARE) ?? (await (this.#login ??= logIn()));
    } catch (error) {
      // A login also needs the Kubernetes API. The rest of the lease bridges its outage.
      const token = this.#getLeasedToken(1);
      if (token === null) throw error;
      return token;
    }
  }

  async #logIn({ mount, role }: NonNullable<VaultTransitOptions['kubernetes']>): Promise<string> {
    const since = this.#deps.clock.monotonicNow();
    const jwt = await this.#readCredential();
    const { auth } = await this.#post(`auth/${mount}/login`, null, { role, jwt }, authSchema);
    this.#lease = { token: auth.client_token, since, durationMs: auth.lease_duration * 1000 || Infinity };
    return auth.client_token;
  }

  /** Returns null once `share` of the lease has passed. */
  #getLeasedToken(share: number): string | null {
    const lease = this.#lease;
    return lease !== null && this.#getAgeMs(lease) < lease.durationMs * share ? lease.token : null;
  }

  #getAgeMs({ since }: Lease): number {
    return elapsedMs(since, this.#deps.clock.monotonicNow());
  }

  async #readCredential(): Promise<string> {
    const credential = (await this.#deps.readCredential()).trim();
    if (printableSchema.safeParse(credential).success) return credential;
    throw new Error('the token file must contain one token and nothing else');
  }

  async #post<T>(path: string, token: string | null, body: Record<string, string>, schema: z.ZodType<T>): Promise<T> {
    const { status, json } = await this.#send(path, token, body);
    if (status !== 200) {
      const detail = describeRejection(status, json, [token, body['jwt'], body['plaintext']]);
      throw new RejectionError(`${path} returned status ${status}${detail && ` (${detail})`}`, status);
    }
    const result = schema.safeParse(json);
    if (!result.success) throw new Error(`${path} returned an unexpected response`);
    return result.data;
  }

  async #send(path: string, token: string | null, body: object): Promise<{ status: number; json: unknown }> {
    const { address, namespace } = this.#options;
    const http = await this.#deps.getHttpClient();
    const response = await http.download({
      method: 'POST',
      url: `${address}/v1/${path}`,
      headers: {
        'content-type': 'application/json',
        // Vault Agent and Vault Proxy can be configured to require it.
        'x-vault-request': 'true',
        ...(token !== null && { 'x-vault-token': token }),
        ...(namespace !== null && { 'x-vault-namespace': namespace }),
      },
      body: Buffer.from(JSON.stringify(body)),
      idleTimeoutMs: VAULT_TIMEOUT_MS,
    });
    // The idle timeout alone would let a response that trickles in keep its connection.
    const timer = this.#deps.clock.after(VAULT_TIMEOUT_MS, () => response.body.cancel());
    try {
      let bytes = Buffer.alloc(0);
      for (let chunk = await response.body.next(); chunk !== null; chunk = await response.body.next()) {
        bytes = Buffer.concat([bytes, chunk]);
        if (bytes.length > MAX_RESPONSE_BYTES) throw new Error(`the response exceeds ${MAX_RESPONSE_BYTES} bytes`);
      }
      return { status: response.status, json: parseJson(bytes) };
    } finally {
      timer.cancel();
      response.body.cancel();
    }
  }

  /** Applies the timeout, and converts every error. The cause is dropped, because it may hold the request. */
  async #limit<T>(operation: Promise<T>): Promise<T> {
    const { promise: timeout, reject } = Promise.withResolvers<never>();
    const timer = this.#deps.clock.after(VAULT_TIMEOUT_MS, () =>
      reject(new Error(`no response within ${VAULT_TIMEOUT_MS / 1000} s`)),
    );
    try {
      return await Promise.race([operation, timeout]);
    } catch (error) {
      if (error instanceof KeyServiceUnavailableError) throw error;
      throw new KeyServiceUnavailableError(`Vault: ${getErrorMessage(error)}`);
    } finally {
      timer.cancel();
    }
  }
}

/** Returns null for invalid JSON, because the parser's error would quote the response. */
function parseJson(bytes: Buffer): unknown {
  try {
    return JSON.parse(bytes.toString('utf8'));
  } catch {
    return null;
  }
}

/** @param secrets - Removed from the text, in case the server or a proxy quotes the request. */
function describeRejection(status: number, json: unknown, secrets: readonly (string | null | undefined)[]): string {
  if (status >= 300 && status < 400) return 'redirects are not followed; use the address of the active node';
  let text = errorsSchema.safeParse(json).data?.errors.join('; ') ?? '';
  if (text.includes(`key type ${INVALID_KEY_TYPE}`)) return 'encryption key not found';
  for (const secret of secrets) if (secret) text = text.replaceAll(secret, '[redacted]');
  return text
    .replace(/[^!-~]+/g, ' ')
    .trim()
    .slice(0, MAX_DETAIL_LENGTH);
}
