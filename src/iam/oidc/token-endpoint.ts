/**
 * Authenticates a client at a provider's token endpoint. The discovery document lists the methods of all clients, but a
 * provider may hold each client to the one that it registered, so the method is found by trial.
 *
 * @see RFC 6749, sections 2.3.1 and 5.2
 */
import type { HttpClientResponse } from '../../common/ports/http-client.ts';
import type { CodeFlow, CodeRedemption } from '../../common/ports/openid.ts';
import { parseJsonObject } from './jwt.ts';

type Request = Parameters<CodeRedemption['send']>[0];

/** Many providers do not decode Basic credentials, although the RFC requires it. */
type Method = 'post' | 'basic' | 'unescaped-basic';

export interface TokenClient extends Pick<CodeFlow, 'metadata' | 'clientId'> {
  /** Null if unknown. */
  readonly redirectUri: string | null;
  /** Null for a public client. */
  readonly secret: string | null;
  readonly send: CodeRedemption['send'];
}

interface Attempt {
  readonly method: Method;
  readonly response: HttpClientResponse;
  /** The OAuth error code, or else the status. Null on success. */
  readonly error: string | null;
}

const OAUTH_ERRORS = /^(?:(?:invalid|unauthorized|unsupported)_\w+|access_denied)$/;
const CLIENT_ERRORS = /^(?:invalid|unauthorized)_client$/;
/** Long enough to be a PKCE code verifier too. */
const PROBE_CODE = 'dht-checks-its-client-authentication-with-this-code';
const MAX_DESCRIPTION_LENGTH = 300;

/** Every method also rejects with the error of `send`. */
export class TokenEndpoint {
  /** In the order of trial. Null until the provider has responded. */
  #methods: readonly Method[] | null = null;
  /** Whether the first method has obtained tokens. */
  #isConfirmed = false;
  /** Whether a probe has returned invalid_grant. Some providers always respond to an unknown code with 500. */
  #hasRejectedProbeCode = false;

  /**
   * Adds the client's credentials to a token request, and returns the successful response.
   *
   * @throws Error with the provider's reason, without the secret.
   */
  async request(client: TokenClient, request: Request): Promise<HttpClientResponse> {
    // A provider may invalidate the user's code on a failed attempt, so the first trial uses a made-up one.
    if (this.#methods === null && client.secret !== null) await this.probe(client).catch(() => undefined);
    // Some providers also report unexpected credentials as an invalid grant.
    const attempts = await this.#tryMethods(client, request, this.#isConfirmed);
    const success = attempts.find(({ error }) => error === null);
    if (success !== undefined) return success.response;
    throw new Error(describeFailure(attempts, client));
  }

  /** Redeems a made-up code. @throws Error if the endpoint is down, or explicitly rejects the client. */
  async probe(client: TokenClient): Promise<void> {
    const attempts = await this.#tryMethods(client, buildProbe(client), true);
    this.#hasRejectedProbeCode ||= attempts.some(({ error }) => error === 'invalid_grant');
    const errors = attempts.filter(({ method }) => method !== 'unescaped-basic').map(({ error }) => error ?? '');
    const isRejected = attempts.every(mayRejectMethod) && errors.every((error) => CLIENT_ERRORS.test(error));
    if (this.#isDown(attempts) || isRejected)
      throw new Error(`the token endpoint returned ${describeFailure(attempts, client)}`);
  }

  #isDown(attempts: readonly Attempt[]): boolean {
    const statuses = attempts.map(({ response }) => response.status);
    if (statuses.some((status) => status > 500) || attempts.every(isBlockedOrMissing)) return true;
    return this.#hasRejectedProbeCode && statuses.includes(500) && attempts.every(mayRejectMethod);
  }

  async #tryMethods(client: TokenClient, request: Request, stopsAtInvalidGrant: boolean): Promise<Attempt[]> {
    const methods = this.#methods ?? listMethods(client);
    const attempts: Attempt[] = [];
    for (const method of methods.filter((it) => isApplicable(it, client))) {
      const response = await client.send(authenticate(request, client, method));
      const error = readError(response);
      attempts.push({ method, response, error });
      if (isBusy(response)) return attempts;
      if (error === null || (error === 'invalid_grant' && stopsAtInvalidGrant)) break;
    }
    // If a rejection has invalidated the code, the next sign-in starts with the next method.
    const best = attempts.find(({ error }) => error === null) ?? attempts.find((it) => !mayRejectMethod(it));
    const index = best === undefined ? 0 : methods.indexOf(best.method);
    this.#methods = [...methods.slice(index), ...methods.slice(0, index)];
    this.#isConfirmed = best?.error === null || (this.#isConfirmed && index === 0);
    return attempts;
  }
}

/** The form body has no ambiguous escaping, so it comes first if it is advertised. Basic is the standard's default. */
function listMethods({ metadata }: TokenClient): readonly Method[] {
  const advertised = metadata['token_endpoint_auth_methods_supported'];
  const hasPost = Array.isArray(advertised) && advertised.includes('client_secret_post');
  return hasPost ? ['post', 'basic', 'unescaped-basic'] : ['basic', 'unescaped-basic', 'post'];
}

function isApplicable(method: Method, client: TokenClient): boolean {
  if (client.secret === null) return method === 'post';
  return method !== 'unescaped-basic' || encodeBasic(client, method) !== encodeBasic(client, 'basic');
}

function authenticate(request: Request, client: TokenClient, method: Method): Request {
  const form = new URLSearchParams(Buffer.from(request.body ?? []).toString());
  const headers = { ...request.headers };
  if (method === 'post') {
    form.set('client_id', client.clientId);
    if (client.secret !== null) form.set('client_secret', client.secret);
  } else {
    // Some providers take it for a second method.
    form.delete('client_id');
    headers['authorization'] = `Basic ${encodeBasic(client, method)}`;
  }
  return { ...request, headers, body: Buffer.from(form.toString()) };
}

function encodeBasic({ clientId, secret }: TokenClient, method: Method): string {
  const parts = [clientId, secret ?? ''];
  return Buffer.from((method === 'basic' ? parts.map(encodeURIComponent) : parts).join(':')).toString('base64');
}

function buildProbe({ metadata, redirectUri }: TokenClient): Request {
  const grant = { grant_type: 'authorization_code', code: PROBE_CODE, code_verifier: PROBE_CODE };
  return {
    method: 'POST',
    url: String(metadata['token_endpoint']),
    headers: { accept: 'application/json', 'content-type': 'application/x-www-form-urlencoded' },
    body: Buffer.from(new URLSearchParams({ ...grant, ...(redirectUri && { redirect_uri: redirectUri }) }).toString()),
  };
}

function readError({ status, body }: HttpClientResponse): string | null {
  const error = parseJsonObject(body)?.['error'];
  if (typeof error === 'string' && error !== '') return error;
  return status === 200 ? null : `status ${status}`;
}

function isBusy({ status }: HttpClientResponse): boolean {
  return status === 429 || status > 500;
}

/** Whether a firewall or router responded in place of the endpoint. */
function isBlockedOrMissing({ error, response }: Attempt): boolean {
  return [403, 404].includes(response.status) && !OAUTH_ERRORS.test(error ?? '');
}

/** Providers reject a method with all kinds of statuses and error codes. */
function mayRejectMethod({ error, response }: Attempt): boolean {
  return error !== null && error !== 'invalid_grant' && !isBusy(response);
}

/** The text reaches an anonymous client, and a provider may quote the request. */
function describeFailure(attempts: readonly Attempt[], client: TokenClient): string {
  const reasons = attempts.map(({ error, response }) => {
    const description = parseJsonObject(response.body)?.['error_description'];
    return typeof description === 'string' ? `${error}: ${description}` : error;
  });
  const text = listSecretEncodings(client).reduce(
    (result, secret) => result.replaceAll(secret, '[redacted]'),
    [...new Set(reasons)].join('; '),
  );
  return text.slice(0, MAX_DESCRIPTION_LENGTH).toWellFormed();
}

function listSecretEncodings(client: TokenClient): readonly string[] {
  const { secret } = client;
  if (!secret) return [];
  const inForm = new URLSearchParams({ '': secret }).toString().slice(1);
  return [
    encodeBasic(client, 'basic'),
    encodeBasic(client, 'unescaped-basic'),
    inForm,
    encodeURIComponent(secret),
    secret,
  ];
}
