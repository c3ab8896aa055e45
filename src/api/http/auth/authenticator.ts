/**
 * Authenticates requests on the gateway and admin ports. What the caller may do is decided by gate.ts and
 * access/decision.ts.
 *
 * A request may present an access key (as an AWS signature or in plain form, and with a session token if it is
 * temporary) or, on the admin port, the operator token derived from the cluster secret, in either form. With
 * authentication disabled, invalid credentials are ignored, and a client without valid ones acts as the user
 * "anonymous" unless its request is cross-site (cross-site.ts). The cross-site check also applies to Basic credentials,
 * which browsers attach automatically.
 */
import type { HttpRequest } from '../../../common/ports/http-exchange.ts';
import { OPERATOR_KEY_ID } from '../../../common/domain/identity/identity-names.ts';
import { USER_PERMISSIONS } from '../../../common/domain/identity/permissions.ts';
import {
  ANONYMOUS,
  getPrincipalLabel,
  createAdminUser,
  isUnauthenticated,
  UNAUTHENTICATED_USER,
  retainsPermissions,
  type Principal,
  type User,
} from '../../../iam/access/principal.ts';
import { DhtError, ERRORS, type ErrorCode } from '../../../common/domain/errors/error-catalog.ts';
import type { AuthMode } from '../../../iam/identity/auth-mode.ts';
import type { Freshness, ResolvedAccessKey } from '../../../iam/identity/identities.ts';
import type { Sessions } from '../../../iam/sts/sessions.ts';
import type { Log } from '../../../common/ports/log.ts';
import { S3Error } from '../errors/s3-error.ts';
import { redactKeyId } from '../telemetry/audit-log.ts';
import {
  createSessionFinder,
  describeSubject,
  findAndAuditSession,
  getSessionToken,
  isSameToken,
  parsePlainCredential,
  type PlainCredential,
} from './credentials.ts';
import { guardBody } from '../bodies/body-collector.ts';
import { BROWSER_HEADER_LIST } from '../browser/browser-headers.ts';
import { checkCrossSite, mayBeFromPage, type HostNames } from '../browser/cross-site.ts';
import { joinRepeatedHeaders } from '../request/header-values.ts';
import { isForwardedFromRemote } from '../request/remote-client.ts';
import { isApiPath, getRequestHost, parseRequestTarget } from '../request/request-target.ts';
import type { SignInThrottle } from './sign-in-throttle.ts';
import { isPossiblySigned, parseSignature, type Signature } from './signature.ts';
import { getAudit, getContext, type LoadUser, type RequestIdentity } from '../request/request-context.ts';

export interface AuthenticatorOptions {
  readonly hosts: HostNames;
  readonly authMode: Pick<AuthMode, 'isOpen' | 'isOutdated' | 'tryRefresh'>;
  /** Returns the token derived from the cluster secret, or null if no secret is available. */
  readonly operatorToken: () => string | null;
  /** Returns the token of --metrics-token-file, or null if there is none. */
  readonly metricsToken?: () => string | null;
  /** Resolves to null for an unknown key. Rejects with a DhtError if the lookup fails. */
  readonly findKey: (id: string, freshness?: Freshness) => Promise<ResolvedAccessKey | null>;
  /** If omitted, no session token is valid. */
  readonly sessions?: Pick<Sessions, 'find'>;
  readonly wallNow: () => number;
  /** @see parseSignature */
  readonly listOtherTimes?: () => readonly number[];
  /** Returns the bucket of a virtual-hosted-style request, or "". */
  readonly hostBucket?: (req: HttpRequest) => string;
  /** Limits failed sign-ins. If omitted, there is no limit. */
  readonly throttle?: SignInThrottle;
  /** Called after each attempt, successful or not, with the key of the client that the request is charged to. */
  readonly onClient?: (req: HttpRequest, client: string) => void;
}

export interface AuthRejection {
  readonly kind: 'rejected';
  readonly code: ErrorCode &
    ('DHT_ERR_UNAUTHORIZED' | 'DHT_ERR_FORBIDDEN' | 'DHT_ERR_CROSS_SITE' | 'DHT_ERR_TOO_MANY_ATTEMPTS');
  readonly detail: string;
  /** The equivalent error for S3 clients. */
  readonly s3Error: S3Error;
}

/** A token that an access key has signed for one purpose. */
export interface DelegatedCredential {
  readonly id: string;
  readonly verify: (secret: string) => boolean;
}

interface FoundSession {
  readonly key: ResolvedAccessKey;
  /** Looks the session up again. */
  readonly findKey: AuthenticatorOptions['findKey'];
}

export const OPERATOR = createAdminUser('operator');
const LOCAL_CLIENT = createAdminUser(UNAUTHENTICATED_USER);
/** Has access to all data, but cannot manage identities or nodes. */
const REMOTE_CLIENT: User = {
  ...LOCAL_CLIENT,
  grants: [{ resource: '', permissions: USER_PERMISSIONS }],
  roles: ['viewer'],
};

const CLUSTER_SECRET_ADVICE =
  'Status and recovery need no quorum with the cluster secret: pass --cluster-secret-file to the dht command. ' +
  'A generated secret is in DATA_DIR/cluster-secret.';
const ROOT_KEY_ADVICE = 'This node has no cluster secret, so restart it with the root key for status and recovery.';

export class Authenticator {
  readonly #log: Log;
  readonly #options: AuthenticatorOptions;

  constructor(log: Log, options: AuthenticatorOptions) {
    this.#log = log;
    this.#options = options;
  }

  get isAuthDisabled(): boolean {
    return this.#options.authMode.isOpen;
  }

  get hosts(): HostNames {
    return this.#options.hosts;
  }

  get throttle(): SignInThrottle | undefined {
    return this.#options.throttle;
  }

  /** Resolves to null for an unknown key. Rejects with a DhtError if the lookup fails. */
  findKey(id: string): Promise<ResolvedAccessKey | null> {
    return this.#options.findKey(id);
  }

  /** @throws DhtError if the credentials cannot be looked up. */
  authenticate(req: HttpRequest): Promise<RequestIdentity | AuthRejection> {
    const { authMode } = this.#options;
    const { isRecovery } = getContext(req);
    const attempt = (): Promise<RequestIdentity | AuthRejection> =>
      isRecovery ? this.#authenticateRecovery(req) : this.#authenticate(req);
    // The operator's status requests must not wait for a quorum that is missing.
    const mustWait = authMode.isOutdated && !(isRecovery && req.headers.authorization !== undefined);
    return this.#authenticateAndAudit(req, mustWait ? () => authMode.tryRefresh().then(attempt) : attempt);
  }

  /**
   * Authenticates a request to STS, which accepts only Signature Version 4.
   *
   * @param bodyHash - The hex SHA-256 of the body.
   */
  async authenticateSts(req: HttpRequest, bodyHash: string): Promise<RequestIdentity | AuthRejection> {
    const signature = this.#parseSignature(req, bodyHash);
    if (signature === null) return createIdentity(ANONYMOUS);
    return await this.#authenticateAndAudit(req, () => this.#verifySignature(req, signature));
  }

  /** Authenticates the key's user. The caller must have checked that the token is meant for this request. */
  authenticateDelegated(req: HttpRequest, token: DelegatedCredential): Promise<RequestIdentity | AuthRejection> {
    const attempt = async (): Promise<RequestIdentity | AuthRejection> => {
      const key = await findAndAuditKey(req, token.id, this.#getKeyFinder(req));
      const isValid = key !== null && token.verify(key.secret);
      await this.throttle?.check(req, { mechanism: 'token', keyId: key?.id ?? '', isValid, isDelegated: true });
      return isValid ? createIdentity(key.user) : rejectUnauthorized('Invalid credentials.');
    };
    return this.#authenticateAndAudit(req, attempt);
  }

  async #authenticateAndAudit(
    req: HttpRequest,
    attempt: () => Promise<RequestIdentity | AuthRejection>,
  ): Promise<RequestIdentity | AuthRejection> {
    let result: RequestIdentity | AuthRejection;
    try {
      result = await attempt();
    } catch (error) {
      result = rejectIfThrottled(error);
    }
    const context = getContext(req);
    if (result.kind === 'accepted') context.identity = result;
    this.#options.onClient?.(req, context.client.key);
    const { requestId, audit } = context;
    const name = result.kind === 'accepted' ? getPrincipalLabel(result.principal) : null;
    audit?.set({ user: name, ...(result.kind === 'accepted' && describeSubject(result.principal)) });
    if (result.kind === 'rejected') {
      audit?.recordAuthenticationFailure();
      this.#log.debug('Authentication failed', {
        requestId,
        method: req.method,
        reason: result.detail,
        remote: context.remote.address,
      });
    } else if (!isUnauthenticated(result.principal) && name !== null) {
      this.#log.debug('Request authenticated', { requestId, method: req.method, user: name });
    }
    return result;
  }

  /** Whether the request is signed and names a bucket in its host, so that its path is an object key. */
  isSignedForBucket(req: HttpRequest): boolean {
    return isPossiblySigned(req) && this.#getHostBucket(req) !== '';
  }

  #authenticateRecovery(req: HttpRequest): Promise<RequestIdentity | AuthRejection> {
    return this.#authenticate(req).catch((error: unknown) => {
      if (!(error instanceof DhtError) || ERRORS[error.code].status < 500) throw error;
      const advice = this.#options.operatorToken() === null ? ROOT_KEY_ADVICE : CLUSTER_SECRET_ADVICE;
      throw new DhtError(error.code, `Cannot verify the credentials (${error.message}). ${advice}`, { cause: error });
    });
  }

  /** Returns the user as which a client without valid credentials acts, or null if credentials are required. */
  #findDefaultUser(req: HttpRequest): User | null {
    if (!this.isAuthDisabled) return null;
    return getContext(req).isExposed || isForwardedFromRemote(req) ? REMOTE_CLIENT : LOCAL_CLIENT;
  }

  #acceptWithoutCredentials(req: HttpRequest, user: User): RequestIdentity | AuthRejection {
    const detail = checkCrossSite(req, this.#options.hosts);
    if (detail !== null) return rejectCrossSite(detail);
    recheckUser(req, user, () => Promise.resolve(this.#findDefaultUser(req)));
    // The periodic recheck is too late: a client could make the node join a closed cluster, and then send the body.
    guardBody(req, () => this.isAuthDisabled);
    return createIdentity(user);
  }

  #authenticate(req: HttpRequest): Promise<RequestIdentity | AuthRejection> {
    // A CORS preflight request has no credentials, but repeats the query of a presigned URL.
    if (
      req.method === 'OPTIONS' &&
      (this.#getHostBucket(req) !== '' || !isApiPath(parseRequestTarget(req.url ?? '').path))
    )
      return Promise.resolve(createIdentity(ANONYMOUS));
    const preAuthenticated = getContext(req).session;
    if (preAuthenticated !== null) {
      recheckUser(req, preAuthenticated.user, preAuthenticated.reload);
      return Promise.resolve(createIdentity(preAuthenticated.user));
    }
    const signature = this.#parseSignature(req);
    return signature === null ? this.#authenticateUnsigned(req) : this.#verifySignature(req, signature);
  }

  async #authenticateUnsigned(req: HttpRequest): Promise<RequestIdentity | AuthRejection> {
    const credential = parsePlainCredential(req);
    if (credential !== null && this.#isMetricsToken(req, credential))
      return { ...createIdentity(ANONYMOUS), hasMetricsToken: true };
    const identity = credential === null ? null : await this.#authenticatePlain(req, credential);
    if (identity instanceof S3Error) return createRejection('DHT_ERR_UNAUTHORIZED', identity);
    if (identity !== null) {
      const detail = credential?.isBasicAuth === true ? this.#checkBasicAuth(req) : null;
      return detail === null ? identity : rejectCrossSite(detail);
    }
    const defaultUser = this.#findDefaultUser(req);
    if (defaultUser !== null) return this.#acceptWithoutCredentials(req, defaultUser);
    return credential === null ? createIdentity(ANONYMOUS) : rejectInvalidCredential(credential);
  }

  /** A stored page can have the gateway's origin (sandbox.ts), so there, not even a same-origin page is trusted. */
  #checkBasicAuth(req: HttpRequest): string | null {
    const context = getContext(req);
    if (!context.isAdminOperation && mayBeFromPage(req))
      return 'A page cannot use Basic credentials. Send "Authorization: Bearer ACCESS_KEY:SECRET_KEY".';
    // Otherwise a page could read the response from the browser's cache.
    context.browserHeaders = [...BROWSER_HEADER_LIST, 'vary', 'sec-fetch-site'];
    return checkCrossSite(req, this.#options.hosts, false);
  }

  /** On the other ports, which are often public, the token is a wrong credential like any other. */
  #findOperatorKey(req: HttpRequest): ResolvedAccessKey | null {
    const secret = isOnAdminPort(req) ? this.#options.operatorToken() : null;
    return secret === null ? null : { id: OPERATOR_KEY_ID, secret, user: OPERATOR };
  }

  #isOperatorToken(req: HttpRequest, token: string | undefined): boolean {
    const key = this.#findOperatorKey(req);
    return token !== undefined && key !== null && isSameToken(token, key.secret);
  }

  #isMetricsToken(req: HttpRequest, { secret }: PlainCredential): boolean {
    const token = isOnAdminPort(req) ? (this.#options.metricsToken?.() ?? null) : null;
    return token !== null && isSameToken(secret, token);
  }

  #getKeyFinder(req: HttpRequest): AuthenticatorOptions['findKey'] {
    const { findKey } = this.#options;
    return getContext(req).isRecovery ? (id) => findKey(id, 'last-known') : findKey;
  }

  #getFreshness(req: HttpRequest): Freshness {
    return getContext(req).isRecovery ? 'last-known' : 'current';
  }

  #getHostBucket(req: HttpRequest): string {
    return this.#options.hostBucket?.(req) ?? '';
  }

  #parseSignature(req: HttpRequest, stsBodyHash?: string): Signature | S3Error | null {
    if (!isPossiblySigned(req)) return null;
    const { method = '', url = '' } = req;
    const joinedHeaders = joinRepeatedHeaders(req);
    const headers = url.startsWith('/') ? joinedHeaders : { ...joinedHeaders, host: getRequestHost(req) };
    try {
      const { path, query } = parseRequestTarget(url);
      const request = { path, query, headers, method, hostBucket: this.#getHostBucket(req), stsBodyHash };
      return parseSignature(request, this.#options.wallNow(), this.#options.listOtherTimes);
    } catch (error) {
      if (error instanceof S3Error) return error;
      throw error;
    }
  }

  async #verifySignature(req: HttpRequest, signature: Signature | S3Error): Promise<RequestIdentity | AuthRejection> {
    if (signature instanceof S3Error) return createRejection('DHT_ERR_UNAUTHORIZED', signature);
    const { keyId, isPresigned, attributes, unverifiedPayload, value: signatureValue } = signature;
    const token = getSessionToken(signature.headers);
    const session = token === '' ? null : await this.#findSession(req, keyId, token);
    if (session instanceof S3Error) return createRejection('DHT_ERR_UNAUTHORIZED', session);
    const findKey =
      session?.findKey ??
      (keyId === OPERATOR_KEY_ID ? () => Promise.resolve(this.#findOperatorKey(req)) : this.#getKeyFinder(req));
    const key = session?.key ?? (await findAndAuditKey(req, keyId, findKey));
    if (key === null) {
      // S3 clients always sign, so an unknown key is accepted when authentication is disabled.
      const defaultUser = this.#findDefaultUser(req);
      if (defaultUser === null)
        return createRejection(
          'DHT_ERR_UNAUTHORIZED',
          new S3Error('InvalidAccessKeyId', 'The access key ID does not exist.', {
            details: { AWSAccessKeyId: keyId },
          }),
        );
      const identity = this.#acceptWithoutCredentials(req, defaultUser);
      if (identity.kind === 'rejected') return identity;
      applySignature(req, signature);
      return { ...identity, payload: unverifiedPayload, isPresigned, signature: attributes };
    }
    const payload = signature.verify(key.secret);
    const attempt = { mechanism: 'signature', keyId, isValid: payload !== null, isDelegated: isPresigned } as const;
    // A temporary secret key cannot be guessed, and counting failures per session would evict other counters.
    if (session === null && this.throttle?.isExempt(req, attempt) === false) await this.throttle.check(req, attempt);
    if (payload === null)
      return createRejection(
        'DHT_ERR_UNAUTHORIZED',
        new S3Error(
          'SignatureDoesNotMatch',
          'The signature does not match. Check the secret key, and that no proxy changes host, path or headers.',
          { details: { AWSAccessKeyId: keyId } },
        ),
      );
    applySignature(req, signature);
    abortOnKeyRevocation(req, key, findKey);
    return { kind: 'accepted', principal: key.user, payload, isPresigned, signature: attributes, signatureValue, key };
  }

  /** Returns null for an invalid token if authentication is disabled, because invalid credentials are then ignored. */
  async #findSession(req: HttpRequest, id: string, token: string): Promise<FoundSession | S3Error | null> {
    const { sessions } = this.#options;
    const freshness = this.#getFreshness(req);
    const key = await findAndAuditSession(req, sessions, { id, token }, freshness);
    if (key instanceof S3Error) return this.isAuthDisabled ? null : key;
    return { key, findKey: createSessionFinder(sessions, token, freshness) };
  }

  /** Returns the identity of bearer or Basic credentials, which may be temporary, or null if the secret is wrong. */
  async #authenticatePlain(req: HttpRequest, credential: PlainCredential): Promise<RequestIdentity | S3Error | null> {
    const token = getSessionToken(req.headers);
    const { id, secret } = credential;
    const session = token === '' ? null : await this.#findSession(req, id, token);
    if (session === null) return await this.#authenticateKey(req, credential);
    if (session instanceof S3Error) return session;
    if (!isSameToken(secret, session.key.secret)) return null;
    abortOnKeyRevocation(req, session.key, session.findKey);
    return { ...createIdentity(session.key.user), key: session.key };
  }

  /** Returns the identity of an access key or of the operator token, or null if the secret is wrong. */
  async #authenticateKey(req: HttpRequest, { id, secret }: PlainCredential): Promise<RequestIdentity | null> {
    const isOperator = this.#isOperatorToken(req, secret);
    const findKey = this.#getKeyFinder(req);
    const key = isOperator || id === '' ? null : await findAndAuditKey(req, id, findKey);
    const isValid = isOperator || (key !== null && isSameToken(secret, key.secret));
    // On an open node a wrong credential is no failure, but a guess at a real key could yield more permissions.
    if (!this.isAuthDisabled || key !== null)
      await this.throttle?.check(req, { mechanism: 'token', keyId: key?.id ?? '', isValid });
    if (isOperator) return createIdentity(OPERATOR);
    if (key === null || !isValid) return null;
    abortOnKeyRevocation(req, key, findKey);
    return { ...createIdentity(key.user), key };
  }
}

/** Looks up the access key that a client presents, and records the key ID in the request's audit entry. */
export function findAndAuditKey(
  req: HttpRequest,
  id: string,
  findKey: AuthenticatorOptions['findKey'],
): Promise<ResolvedAccessKey | null> {
  const audit = getAudit(req);
  if (audit === undefined) return findKey(id);
  audit.set({ accessKeyId: redactKeyId(id) });
  return findKey(id).then((key) => {
    if (key !== null) audit.set({ accessKeyId: id });
    return key;
  });
}

/** Closes the request if its access key is deleted or the key's user loses a permission while it is in flight. */
export function abortOnKeyRevocation(
  req: HttpRequest,
  { id, secret, user }: ResolvedAccessKey,
  findKey: AuthenticatorOptions['findKey'],
): void {
  recheckUser(req, user, async () => {
    const current = await findKey(id);
    return current?.secret === secret ? current.user : null;
  });
}

function isOnAdminPort(req: HttpRequest): boolean {
  const { isAdminOperation, isConsole } = getContext(req);
  return isAdminOperation && !isConsole;
}

function recheckUser(req: HttpRequest, user: User, reload: LoadUser): void {
  getContext(req).accessChecks.register('credential', async () => retainsPermissions(user, await reload()));
}

/** Replaces the request's headers, so that no later code can act on a value other than the signed one. */
function applySignature(req: HttpRequest, signature: Signature): void {
  req.headers = signature.headers;
}

function rejectIfThrottled(error: unknown): AuthRejection {
  if (!(error instanceof DhtError) || error.code !== 'DHT_ERR_TOO_MANY_ATTEMPTS') throw error;
  return createRejection(error.code, new S3Error('SlowDown', error.message));
}

function createIdentity(principal: Principal): RequestIdentity {
  return { kind: 'accepted', principal, payload: null, isPresigned: false };
}

export function createRejection(code: AuthRejection['code'], s3: S3Error): AuthRejection {
  return { kind: 'rejected', code, detail: s3.message, s3Error: s3 };
}

function rejectUnauthorized(detail: string): AuthRejection {
  return createRejection('DHT_ERR_UNAUTHORIZED', new S3Error('AccessDenied', detail));
}

function rejectInvalidCredential({ id }: PlainCredential): AuthRejection {
  return rejectUnauthorized(`Invalid credentials.${id === '' ? ' Send an access key as ACCESS_KEY:SECRET_KEY.' : ''}`);
}

export function rejectCrossSite(detail: string): AuthRejection {
  return createRejection('DHT_ERR_CROSS_SITE', new S3Error('AccessDenied', detail));
}

export function rejectMissingCredentials(): AuthRejection {
  return rejectUnauthorized('Missing credentials.');
}
