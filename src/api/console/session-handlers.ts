/** Signs users of the console in and out, with an access key, a sign-in link or single sign-on. */
import type { HttpRequest } from '../../common/ports/http-exchange.ts';
import { identifySession, SESSION_HEADER, type SessionUser } from '../../common/domain/http/console-session.ts';
import type { SessionJson } from '../../common/domain/http/identity-types.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { RemoveMember } from '../../common/operations/cluster.ts';
import * as operations from '../../common/operations/console.ts';
import type { ValidInput } from '../../common/operations/operation.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Random } from '../../common/ports/random.ts';
import type { ClusterTime } from '../../common/ports/cluster-time.ts';
import { isTemporary, listRoles, mayManageOwnKeys } from '../../iam/access/principal.ts';
import { mayCreateSomeBucket } from '../../iam/access/visibility.ts';
import type { Documents } from '../../documents/documents.ts';
import type { Credential, ResolvedAccessKey } from '../../iam/identity/identities.ts';
import type { Authenticator } from '../http/auth/authenticator.ts';
import { describeSubject } from '../http/auth/credentials.ts';
import { implement, type Implementation } from '../http/routing/dispatcher.ts';
import { authorize } from '../http/auth/gate.ts';
import { PageHosts } from '../http/browser/page-hosts.ts';
import type { RequestContext } from '../http/request/request-context.ts';
import { ConsoleSessions } from './sessions.ts';
import type { SignInLinks } from './sign-in-links.ts';
import { hasSsoCookie, SingleSignOn, type FederatedCaller, type SingleSignOnServices } from './single-sign-on.ts';

export interface SessionHandlersDeps {
  readonly clock: Clock;
  readonly clusterTime: ClusterTime;
  readonly random: Random;
  readonly documents: Documents;
  readonly access: Authenticator;
  readonly signInLinks: SignInLinks;
  readonly singleSignOn: SingleSignOnServices;
}

type Caller = ResolvedAccessKey | FederatedCaller;

const SESSION_CLEANUP_INTERVAL_MS = 3600_000;

export class SessionHandlers {
  readonly #deps: SessionHandlersDeps;
  readonly #sessions: ConsoleSessions;
  readonly #sso: SingleSignOn;
  readonly #pageHosts: PageHosts;
  #lastCleanupMs = -Infinity;

  constructor(deps: SessionHandlersDeps) {
    const { access, clock, random, documents } = deps;
    this.#deps = deps;
    this.#sessions = new ConsoleSessions({
      clock,
      clusterTime: deps.clusterTime,
      random,
      documents,
      findKey: (id) => access.findKey(id),
      isAuthDisabled: () => access.isAuthDisabled,
      throttle: access.throttle,
    });
    this.#sso = new SingleSignOn({ ...deps.singleSignOn, clock, random });
    this.#pageHosts = new PageHosts(documents);
  }

  implement(): Implementation[] {
    return [
      implement(operations.GetConsoleSession, async (_input, context) =>
        this.#describe(context, await this.#authenticate(context)),
      ),
      implement(operations.ConsoleSignIn, (input, context) => this.#signIn(input, context)),
      implement(operations.ConsoleSignOut, (_input, context) => this.#signOut(context)),
      implement(operations.StartOidcSignIn, async ({ body: { provider, origin } }, { req, res }) => {
        const { url, cookie } = await this.#sso.start(req, provider, origin);
        res.setHeader('set-cookie', cookie);
        return { url };
      }),
      implement(operations.ConsoleSignInByOidc, async ({ body }, context) => {
        const { caller, cookies } = await this.#sso.finish(context.req, body.query);
        return await this.#start(context, caller, cookies);
      }),
    ];
  }

  /**
   * Makes the request's session, if it has a valid one, the credential that the gate will see.
   *
   * @throws DhtError DHT_ERR_UNAUTHORIZED if the request names another session.
   */
  async attachCaller(context: RequestContext): Promise<Caller | null> {
    const caller = await this.#authenticate(context);
    // The gate rejects a missing session, unless authentication is disabled.
    if (caller !== null || this.#deps.access.isAuthDisabled) checkExpectedSession(context.req, caller);
    return caller;
  }

  async #authenticate(context: RequestContext): Promise<Caller | null> {
    const { req, audit } = context;
    const caller = await (hasSsoCookie(req) ? this.#sso : this.#sessions).authenticate(req);
    if (caller === null && hasSsoCookie(req) && !this.#deps.access.isAuthDisabled) audit?.recordInvalidSession();
    if (caller !== null && (await this.#pageHosts.findConflict(req)) !== null) return null;
    this.#attach(context, caller);
    return caller;
  }

  /** Returns the credentials with which the request's session signs a URL that is valid for `seconds`. */
  async findSigningKey({ req }: RequestContext, seconds: number): Promise<Credential> {
    const caller = await this.#reload(req);
    if (caller === null) throw new DhtError('DHT_ERR_UNAUTHORIZED', 'No valid session. Sign in again.');
    return 'parent' in caller ? await this.#sso.issueLinkCredentials(caller, seconds) : caller;
  }

  #reload(req: HttpRequest): Promise<Caller | null> {
    return hasSsoCookie(req) ? this.#sso.authenticate(req) : this.#sessions.recheck(req);
  }

  #attach(context: RequestContext, caller: Caller | null): void {
    if (caller === null) return;
    context.session = {
      user: caller.user,
      keyId: 'parent' in caller ? undefined : caller.id,
      keyExpiresMs: 'parent' in caller ? undefined : caller.expiresMs,
      origin: context.req.headers.origin,
      reload: async () => (await this.#reload(context.req))?.user,
    };
    recordCallerInAudit(context, caller);
  }

  async #signIn({ body }: ValidInput<typeof operations.ConsoleSignIn>, context: RequestContext): Promise<SessionJson> {
    const { req, audit } = context;
    let key: ResolvedAccessKey | null;
    if ('link' in body) {
      audit?.set({ operation: 'ConsoleSignInByLink' });
      key = await this.#deps.signInLinks.redeem(body.link, (id) => this.#deps.access.findKey(id));
    } else key = await this.#sessions.verifyCredentials(req, body.accessKey, body.secretKey);
    if (key === null) {
      const detail =
        'link' in body ? 'The sign-in link has expired or was already used.' : 'Invalid access key or secret key.';
      throw new DhtError('DHT_ERR_UNAUTHORIZED', detail);
    }
    return await this.#start(context, key, this.#sessions.createCookie(key, req));
  }

  async #start(context: RequestContext, caller: Caller | null, cookies: string | string[]): Promise<SessionJson> {
    this.#attach(context, caller);
    const conflict = await this.#pageHosts.findConflict(context.req);
    if (conflict !== null) throw new DhtError('DHT_ERR_CROSS_SITE', conflict);
    const session = await this.#describe(context, caller);
    context.res.setHeader('set-cookie', cookies);
    return session;
  }

  async #signOut(context: RequestContext): Promise<SessionJson> {
    const { req, res, requestId } = context;
    // A session that cannot be read must not prevent a sign-out.
    const caller = SESSION_HEADER in req.headers ? await this.#reload(req).catch(() => null) : null;
    if (caller !== null) checkExpectedSession(req, caller);
    // The browser drops the cookie even if the revocation fails.
    res.setHeader('set-cookie', this.#sessions.createCookie(null, req));
    recordCallerInAudit(context, await (hasSsoCookie(req) ? this.#sso : this.#sessions).revoke(req));
    // Describing the ended session would replace the user in the audit entry.
    context.audit?.finish({ requestId, status: 200 });
    this.#deleteExpired(context);
    return await this.#describe(context, null);
  }

  async #describe(context: RequestContext, caller: Caller | null): Promise<SessionJson> {
    const { access } = this.#deps;
    const mayRun = (await authorize(access, context, RemoveMember)) === null;
    const user = caller && {
      ...identifyCaller(caller),
      roles: listRoles(caller.user),
      mayCreateBuckets: mayCreateSomeBucket(caller.user),
      isTemporary: isTemporary(caller.user),
      mayManageOwnKeys: mayManageOwnKeys(caller.user, caller.expiresMs),
    };
    return { isOpen: access.isAuthDisabled, user, mayRun, providers: this.#sso.listProviders() };
  }

  /** Only sign-outs create records, so they also delete the expired ones. */
  #deleteExpired({ clock, log }: RequestContext): void {
    if (clock.wallNow() - this.#lastCleanupMs < SESSION_CLEANUP_INTERVAL_MS) return;
    this.#lastCleanupMs = clock.wallNow();
    this.#sessions.deleteExpired().catch((error: unknown) => {
      log.warn('Failed to delete expired console sessions', { detail: String(error) });
    });
  }
}

function identifyCaller(caller: Caller): SessionUser {
  const name = caller.user.displayName ?? caller.user.name;
  return 'parent' in caller ? { name, id: caller.user.id, accessKey: null } : { name, accessKey: caller.id };
}

function checkExpectedSession({ headers }: HttpRequest, caller: Caller | null): void {
  const expected = headers[SESSION_HEADER];
  if (expected !== undefined && expected !== identifySession(caller && identifyCaller(caller)))
    throw new DhtError('DHT_ERR_UNAUTHORIZED', 'The session of this tab has been replaced by another sign-in.');
}

function recordCallerInAudit({ audit }: RequestContext, caller: Caller | null): void {
  if (caller === null) return;
  const credential =
    'parent' in caller
      ? { provider: caller.parent.provider, subject: caller.parent.subject }
      : { accessKeyId: caller.id };
  audit?.set({ user: caller.user.displayName ?? caller.user.name, ...describeSubject(caller.user), ...credential });
}
