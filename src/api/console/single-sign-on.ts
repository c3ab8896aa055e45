/**
 * Console sign-in with the OpenID Connect authorization code flow. A cookie holds the secret from which the state, the
 * nonce and the PKCE verifier are derived, so any node can finish a sign-in that another has started.
 *
 * The redirect URI serves the console page, which then posts the provider's response. Both steps are therefore
 * same-origin requests with the console's usual CSRF protection.
 */
import type { HttpRequest } from '../../common/ports/http-exchange.ts';
import type { SessionJson } from '../../common/domain/http/identity-types.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Random } from '../../common/ports/random.ts';
import { restrictUser, type User } from '../../iam/access/principal.ts';
import type { Federation } from '../../iam/oidc/federation.ts';
import { OidcError } from '../../iam/oidc/oidc-error.ts';
import type { Provider, SignInClient } from '../../iam/oidc/provider.ts';
import type { SsoSession, SsoSessions } from '../../iam/oidc/sso-sessions.ts';
import type { SessionCredentials } from '../../iam/sts/session-token.ts';
import { MIN_DURATION_SECONDS, SessionError, type Sessions } from '../../iam/sts/sessions.ts';
import { getSignInKey } from '../http/admission/client.ts';
import { invalidRequest } from '../http/routing/json-requests.ts';
import { getAudit, getContext } from '../http/request/request-context.ts';
import { formatCookie, readCookie } from './cookies.ts';

export interface SingleSignOnServices {
  readonly federation: Federation;
  readonly ssoSessions: SsoSessions;
  readonly sessions: Sessions;
}

export interface SingleSignOnDeps extends SingleSignOnServices {
  readonly clock: Clock;
  readonly random: Random;
}

export interface FederatedCaller extends SsoSession {
  /** A temporary principal with the current permissions of its groups. */
  readonly user: User;
}

/** Distinguishes the session cookie from that of an access key, which has no colon. */
const COOKIE_PREFIX = 'sso:';
const SIGN_IN_SECONDS = 15 * 60;
/** The provider, the secret and, if the provider's client has no URL, the page's origin in base64url. */
const SIGN_IN_COOKIE = /^([\w-]+)\.([\da-f]{64})(?:\.([\w-]+))?$/;
const SECRET_BYTES = 32;

export function hasSsoCookie(req: HttpRequest): boolean {
  return readCookie(req, 'session').startsWith(COOKIE_PREFIX);
}

/** Every method throws DhtError. */
export class SingleSignOn {
  readonly #deps: SingleSignOnDeps;

  constructor(deps: SingleSignOnDeps) {
    this.#deps = deps;
  }

  listProviders(): SessionJson['providers'] {
    const configs = this.#deps.federation.providers.list().map(({ config }) => config);
    return configs.flatMap(({ name, console: client }) => (client ? [{ name, label: client.label ?? name }] : []));
  }

  /**
   * Returns the provider's sign-in URL and a Set-Cookie header.
   *
   * @param origin - Of the console page. The cookie would be lost if the provider redirected to another one.
   */
  async start(req: HttpRequest, name: string, origin: string): Promise<{ url: string; cookie: string }> {
    const { provider, client } = this.#findClient(name, origin);
    getAudit(req)?.set({ provider: name });
    if (origin !== client.url) throw invalidRequest(`To sign in with this provider, open ${client.url}.`);
    const secret = this.#deps.random.hex(SECRET_BYTES);
    const caller = getSignInKey(getContext(req).remote);
    const url = await provider.startSignIn(client, secret, caller).catch(rethrowAsDhtError);
    const suffix = provider.config.console?.url === null ? `.${Buffer.from(origin).toString('base64url')}` : '';
    return { url, cookie: formatCookie(req, 'sign-in', `${name}.${secret}${suffix}`, SIGN_IN_SECONDS) };
  }

  /**
   * Starts a session, and returns it with its Set-Cookie headers.
   *
   * @param query - The query string with which the provider redirected the browser.
   */
  async finish(req: HttpRequest, query: string): Promise<{ caller: FederatedCaller | null; cookies: string[] }> {
    const { federation, ssoSessions, clock } = this.#deps;
    const [, name, secret = '', origin = ''] = SIGN_IN_COOKIE.exec(readCookie(req, 'sign-in')) ?? [];
    if (name === undefined)
      throw new DhtError('DHT_ERR_UNAUTHORIZED', 'The sign-in has expired, or was started in another browser.');
    const { provider, client } = this.#findClient(name, Buffer.from(origin, 'base64url').toString());
    getAudit(req)?.set({ provider: name });
    const signIn = provider.finishSignIn(client, secret, query, getSignInKey(getContext(req).remote));
    const mapping = signIn.then(async (identity) => {
      getAudit(req)?.set({ subject: identity.subject });
      return { identity, parent: await federation.mapToPermissions(identity, { needsRecord: true }) };
    });
    const { identity, parent } = await federation.providers.count(mapping).catch(rethrowAsDhtError);
    const nowMs = clock.wallNow();
    // As in MinIO, a session with a provider's policies ends with the token, but lasts at least 15 minutes.
    const maxExpiresMs = parent.policies ? Math.max(identity.expiresMs, nowMs + MIN_DURATION_SECONDS * 1000) : Infinity;
    const session = { parent, expiresMs: Math.min(nowMs + client.sessionSeconds * 1000, maxExpiresMs) };
    const value = COOKIE_PREFIX + (await ssoSessions.create(session));
    const cookies = [formatCookie(req, 'session', value, client.sessionSeconds), formatCookie(req, 'sign-in')];
    return { caller: await this.#resolve(session), cookies };
  }

  /** Returns null if the request's session is missing, expired or revoked, or if its provider has been removed. */
  async authenticate(req: HttpRequest): Promise<FederatedCaller | null> {
    const session = await this.#deps.ssoSessions.find(readToken(req));
    return session && (await this.#resolve(session));
  }

  /** Durably ends the request's session on every node, and returns it. */
  async revoke(req: HttpRequest): Promise<FederatedCaller | null> {
    const caller = await this.authenticate(req);
    await this.#deps.ssoSessions.revoke(readToken(req));
    return caller;
  }

  /** Returns temporary credentials that sign a URL for `seconds`. The URL must not outlive the session. */
  async issueLinkCredentials({ parent, expiresMs }: FederatedCaller, seconds: number): Promise<SessionCredentials> {
    const { sessions, clock } = this.#deps;
    const maxSeconds = Math.min((expiresMs - clock.wallNow()) / 1000, sessions.maxDurationSeconds);
    if (seconds > maxSeconds)
      throw invalidRequest(
        `With single sign-on, a URL cannot outlive the session. Choose at most ${Math.floor(maxSeconds / 60)} minutes.`,
      );
    const durationSeconds = Math.max(seconds, MIN_DURATION_SECONDS);
    const request = { parent, name: 'console', durationSeconds, policy: null, policyNames: [] };
    return await sessions.issue(request).catch(rethrowAsDhtError);
  }

  async #resolve(session: SsoSession): Promise<FederatedCaller | null> {
    const { federation, sessions } = this.#deps;
    if (federation.providers.find(session.parent.provider)?.config.console === undefined) return null;
    const user = await sessions.findParentUser(session.parent);
    return user && { ...session, user: restrictUser(user, { expiresMs: session.expiresMs }) };
  }

  #findClient(name: string, origin: string): { readonly provider: Provider; readonly client: SignInClient } {
    const provider = this.#deps.federation.providers.find(name);
    if (provider?.config.console === undefined)
      throw new DhtError('DHT_ERR_NOT_FOUND', 'This provider is not configured for the console.');
    const url = provider.config.console.url ?? origin;
    if (!/^https?:/.test(url) || URL.parse(url)?.origin !== url) throw invalidRequest('Invalid origin.');
    return { provider, client: { ...provider.config.console, url } };
  }
}

function readToken(req: HttpRequest): string {
  return readCookie(req, 'session').slice(COOKIE_PREFIX.length);
}

function rethrowAsDhtError(error: unknown): never {
  if (error instanceof SessionError) throw new DhtError('DHT_ERR_FORBIDDEN', error.message);
  if (!(error instanceof OidcError)) throw error;
  const code = error.reason === 'unavailable' ? 'DHT_ERR_PROVIDER_UNAVAILABLE' : 'DHT_ERR_UNAUTHORIZED';
  throw new DhtError(code, error.message);
}
