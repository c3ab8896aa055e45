/**
 * Who is asking, for every route of both ports. What they may do with buckets and objects is decided in
 * access/decision.ts; here only the rights of the admin port are.
 *
 * A request shows an access key (signed as S3 has it, or as it is), a token of the gateway's file, or the operator's
 * token, which follows from the cluster secret. A ring without any keys is open: then everybody on a page of this node
 * may do everything, and a page of another site may not (cross-site.ts), nor may it with a password that a browser adds
 * by itself. Whoever shows something that isn't valid is refused, except in an open ring: a page can make one up.
 */
import type { IncomingMessage } from 'node:http';
import {
  ANONYMOUS,
  hasRole,
  nameOf,
  owner,
  retainsPermissions,
  type Principal,
  type User,
} from '../../model/access/principal.ts';
import { DhtError, type ErrorCode } from '../../common/domain/error-catalogue.ts';
import type { KnownKey } from '../../model/identity/identities.ts';
import type { Log } from '../../common/ports/log.ts';
import { S3Error, type S3Code } from '../../model/objects/s3-error.ts';
import { auditOf, redactKeyId, type AuditLog, type RequestAudit } from './audit-log.ts';
import { isSameToken, ownerOf, shownToken, tokenUser, type BearerToken, type ShownToken } from './bearer-tokens.ts';
import { crossSiteReason, type HostNames } from './cross-site.ts';
import { joinRepeatedHeaders } from './header-values.ts';
import { remoteClient } from './remote-client.ts';
import { isApiPath, requestHost, requestTarget } from './request-target.ts';
import { recheckInFlight } from './revocation.ts';
import type { SignInThrottle } from './sign-in-throttle.ts';
import { expectPayload } from './signed-body.ts';
import { maybeSigned, signatureOf, type Payload, type Signature } from './signature.ts';

/**
 * see: what the admin port tells about the node, the ring and the objects. run: join, leave, recover. own: users and
 * keys. open: what tells nothing about users and objects.
 */
export type Right = 'see' | 'run' | 'own' | 'open';

export interface AccessOptions {
  readonly hosts: HostNames;
  /** Nobody needs to show anything. */
  readonly isOpen: () => boolean;
  /** Finds out whether the node is open, where that isn't known yet; null: it is. Rejects with a DhtError. */
  readonly learnsWhetherOpen?: () => Promise<void> | null;
  /** Those of now; empty: there are none. */
  readonly gatewayTokens: () => readonly BearerToken[];
  /** Derived from the cluster secret; null: there is none, or it isn't known yet. */
  readonly operatorToken: () => string | null;
  /** Null: there is no such key. Rejects with a DhtError when that can't be told now. */
  readonly key: (id: string) => Promise<KnownKey | null>;
  readonly wallNow: () => number;
  /** The bucket that is part of the host name; "" otherwise. */
  readonly hostBucket?: (req: IncomingMessage) => string;
  /** Whether other machines reach the admin port; then only who has the right to run the node may, open or not. */
  readonly isAdminExposed: boolean;
  /** Limits failed sign-ins. Omitted: no limit. */
  readonly throttle?: SignInThrottle;
  /** Null: nobody keeps one. */
  readonly audit?: AuditLog | null;
  /** The request has shown that it is this user's. */
  readonly onUser?: (req: IncomingMessage, user: string) => void;
}

export interface Refusal {
  readonly kind: 'refused';
  readonly code: ErrorCode & ('DHT_ERR_UNAUTHORIZED' | 'DHT_ERR_CROSS_SITE' | 'DHT_ERR_TOO_MANY_ATTEMPTS');
  readonly detail: string;
  /** The same for a client that speaks S3. */
  readonly s3: S3Error;
}

export interface Identity {
  readonly kind: 'known';
  readonly principal: Principal;
  /** What a signature says of the body; null: there is none. */
  readonly payload: Payload | null;
  /** By a link that somebody signed for others. */
  readonly isPresigned: boolean;
}

export type Decision = Refusal | { readonly kind: 'admitted'; readonly user: string | null };

/** Resolves to the current user of a credential, or to nothing if it is no longer valid. */
type LoadUser = () => Promise<User | null | undefined>;

const OPERATOR = 'operator';
const EVERYBODY = owner('anonymous');

export class Access {
  readonly #log: Log;
  readonly #options: AccessOptions;
  readonly #vouched = new WeakMap<IncomingMessage, { readonly user: User; readonly reload: LoadUser }>();
  readonly #exposed = new WeakSet<IncomingMessage>();

  constructor(log: Log, options: AccessOptions) {
    this.#log = log;
    this.#options = options;
  }

  /** Starts the request's audit, if it has none yet. Returns undefined if auditing is off. */
  beginAudit(req: IncomingMessage): RequestAudit | undefined {
    return this.#options.audit?.begin(req);
  }

  /** Nobody needs to show anything. */
  get isOpen(): boolean {
    return this.#options.isOpen();
  }

  get throttle(): SignInThrottle | undefined {
    return this.#options.throttle;
  }

  /** Whoever calls has made sure that the request is this user's: nothing more is asked of it. */
  vouch(req: IncomingMessage, user: User, reload: LoadUser): void {
    this.#vouched.set(req, { user, reload });
  }

  /** The request came by another port, which other machines reach: counts like an exposed admin port. */
  expose(req: IncomingMessage): void {
    this.#exposed.add(req);
  }

  /** Null: there is no such key. Rejects with a DhtError when the ring can't tell. */
  key(id: string): Promise<KnownKey | null> {
    return this.#options.key(id);
  }

  /** Rejects with a DhtError when the ring can't tell. */
  identify(req: IncomingMessage, requestId: string): Promise<Identity | Refusal> {
    const learning = this.#options.learnsWhetherOpen?.() ?? null;
    return learning === null ? this.#identified(req, requestId) : learning.then(() => this.#identified(req, requestId));
  }

  async #identified(req: IncomingMessage, requestId: string): Promise<Identity | Refusal> {
    const found = await this.#identify(req).catch(refuseIfThrottled);
    const name = found.kind === 'known' ? nameOf(found.principal) : null;
    auditOf(req)?.set({ user: name });
    if (found.kind === 'refused') {
      auditOf(req)?.recordAuthenticationFailure();
      this.#log.debug('A request was refused', {
        requestId,
        method: req.method,
        reason: found.detail,
        remote: remoteClient(req).address,
      });
    } else if (found.principal !== EVERYBODY && name !== null) {
      this.#options.onUser?.(req, name);
      this.#log.debug('A request was let in', { requestId, method: req.method, user: name });
    }
    return found;
  }

  /** For the routes that have nothing to do with buckets and objects. */
  async decide(req: IncomingMessage, right: Right, requestId: string): Promise<Decision> {
    const { isOpen, isAdminExposed, hosts } = this.#options;
    // A URL presigned for the key "v1/node/leave" on a virtual host would otherwise be valid on the admin port.
    if (right !== 'open' && maybeSigned(req) && this.#hostBucket(req) !== '')
      return refused('DHT_ERR_UNAUTHORIZED', new S3Error('AccessDenied', 'The request is signed for a bucket.'));
    // Health and status are told before the ring can be read.
    const found = await (right === 'own' ? this.identify(req, requestId) : this.#identified(req, requestId));
    const principal = found.kind === 'known' ? found.principal : ANONYMOUS;
    if (found.kind === 'refused' && (right !== 'open' || found.code === 'DHT_ERR_CROSS_SITE')) return found;
    const isOperatorNeeded = right === 'run' && (isAdminExposed || this.#exposed.has(req));
    const isKnown = principal !== EVERYBODY && hasRole(principal, right === 'open' ? 'see' : right);
    const admitted: Decision = { kind: 'admitted', user: nameOf(principal) };
    if (isKnown || (isOpen() && !isOperatorNeeded)) return admitted;
    if (right !== 'open') return unauthorized(principal !== ANONYMOUS && !isOpen(), isOperatorNeeded);
    const detail = crossSiteReason(req, hosts);
    return detail === null ? admitted : crossSite(detail);
  }

  async #identify(req: IncomingMessage): Promise<Identity | Refusal> {
    // A CORS preflight request has no credentials, but repeats the query of a presigned URL.
    if (req.method === 'OPTIONS' && (this.#hostBucket(req) !== '' || !isApiPath(requestTarget(req.url ?? '').path)))
      return known(ANONYMOUS);
    const vouched = this.#vouched.get(req);
    if (vouched !== undefined) {
      recheckUser(req, vouched.user, vouched.reload);
      return known(vouched.user);
    }
    const signature = this.#signature(req);
    if (signature instanceof S3Error) return refused('DHT_ERR_UNAUTHORIZED', signature);
    if (signature !== null) return await this.#signer(req, signature);
    const shown = shownToken(req);
    const user = shown === null ? null : await this.#authenticateToken(req, shown);
    if (user !== null) {
      const detail = shown?.isSentByBrowsers === true ? crossSiteReason(req, this.#options.hosts) : null;
      return detail === null ? known(user) : crossSite(detail);
    }
    if (!this.#options.isOpen()) return shown === null ? known(ANONYMOUS) : unauthorized(true, false);
    const detail = crossSiteReason(req, this.#options.hosts);
    return detail === null ? known(EVERYBODY) : crossSite(detail);
  }

  #hostBucket(req: IncomingMessage): string {
    return this.#options.hostBucket?.(req) ?? '';
  }

  #signature(req: IncomingMessage): Signature | S3Error | null {
    if (!maybeSigned(req)) return null;
    const { method = '', url = '' } = req;
    const received = joinRepeatedHeaders(req);
    const headers = url.startsWith('/') ? received : { ...received, host: requestHost(req) };
    try {
      const request = { ...requestTarget(url), headers, method, hostBucket: this.#hostBucket(req) };
      return signatureOf(request, this.#options.wallNow());
    } catch (error) {
      if (error instanceof S3Error) return error;
      throw error;
    }
  }

  async #signer(req: IncomingMessage, signature: Signature): Promise<Identity | Refusal> {
    const { keyId, isPresigned, unchecked } = signature;
    const key = await findAndAuditKey(req, keyId, this.#options.key);
    if (key === null) {
      // Clients of S3 always sign, with whatever key they have.
      if (!this.#options.isOpen())
        return refused(
          'DHT_ERR_UNAUTHORIZED',
          new S3Error('InvalidAccessKeyId', 'The access key is not known here.', {
            details: { AWSAccessKeyId: keyId },
          }),
        );
      const detail = crossSiteReason(req, this.#options.hosts);
      if (detail !== null) return crossSite(detail);
      applySignature(req, signature, unchecked);
      return { ...known(EVERYBODY), payload: unchecked };
    }
    const payload = signature.verify(key.secret);
    await this.throttle?.check(req, {
      mechanism: 'signature',
      keyId,
      isValid: payload !== null,
      isDelegated: isPresigned,
    });
    if (payload === null)
      return refused(
        'DHT_ERR_UNAUTHORIZED',
        new S3Error(
          'SignatureDoesNotMatch',
          'The signature does not match. Check the secret key, and that no proxy changes host, path or headers.',
          { details: { AWSAccessKeyId: keyId } },
        ),
      );
    applySignature(req, signature, payload);
    recheckKey(req, key, this.#options.key);
    return { kind: 'known', principal: key.user, payload, isPresigned };
  }

  /** Returns the user of a bearer token or Basic password, or null if it is wrong. */
  async #authenticateToken(req: IncomingMessage, shown: ShownToken): Promise<User | null> {
    const { user, keyId } = await this.#findTokenUser(shown, (id) => findAndAuditKey(req, id, this.#options.key));
    // Any Basic user name is accepted with a token of the file, so the name must not select the throttling bucket.
    const attempt = { mechanism: 'token', keyId: shown.name === null ? keyId : '', isValid: user !== null } as const;
    if (!this.#options.isOpen()) await this.throttle?.check(req, { ...attempt, user: user?.name });
    if (user !== null) recheckUser(req, user, async () => (await this.#findTokenUser(shown, this.#options.key)).user);
    return user;
  }

  /** `keyId` is the existing access key that the token names, even if its secret is wrong, or "". */
  async #findTokenUser(
    { token, name }: ShownToken,
    findKey: AccessOptions['key'],
  ): Promise<{ readonly user: User | null; readonly keyId: string }> {
    const { operatorToken, gatewayTokens } = this.#options;
    const operators = operatorToken();
    if (operators !== null && isSameToken(token, operators)) return { user: owner(OPERATOR), keyId: '' };
    // "ID:" is required before the secret of an access key, and optional before a token of the file.
    const at = name === null ? token.indexOf(':') : -1;
    const id = name ?? token.slice(0, Math.max(at, 0));
    const secret = token.slice(at + 1);
    const ofFile = ownerOf(secret, gatewayTokens());
    if (ofFile !== null && (at < 0 || ofFile === id)) return { user: tokenUser(ofFile), keyId: at < 0 ? '' : id };
    const found = id === '' ? null : await findKey(id);
    if (found === null) return { user: null, keyId: '' };
    return { user: isSameToken(secret, found.secret) ? found.user : null, keyId: id };
  }
}

/** Looks up the access key that a client names, and records its ID in the request's audit. */
export async function findAndAuditKey(
  req: IncomingMessage,
  id: string,
  findKey: AccessOptions['key'],
): Promise<KnownKey | null> {
  const audit = auditOf(req);
  audit?.set({ accessKeyId: redactKeyId(id) });
  const key = await findKey(id);
  if (key !== null) audit?.set({ accessKeyId: id });
  return key;
}

/** Closes the request if its access key is deleted or the key's user loses a permission while it is in flight. */
export function recheckKey(req: IncomingMessage, { id, secret, user }: KnownKey, findKey: AccessOptions['key']): void {
  recheckUser(req, user, async () => {
    const current = await findKey(id);
    return current?.secret === secret ? current.user : null;
  });
}

function recheckUser(req: IncomingMessage, user: User, reload: LoadUser): void {
  recheckInFlight(req, 'credential', async () => retainsPermissions(user, await reload()));
}

/** Replaces the request's headers, so that no later code can act on a value other than the signed one. */
function applySignature(req: IncomingMessage, signature: Signature, payload: Payload): void {
  req.headers = signature.headers;
  expectPayload(req, payload);
}

function refuseIfThrottled(error: unknown): Refusal {
  if (!(error instanceof DhtError) || error.code !== 'DHT_ERR_TOO_MANY_ATTEMPTS') throw error;
  return refused(error.code, new S3Error('SlowDown', error.message));
}

function known(principal: Principal): Identity {
  return { kind: 'known', principal, payload: null, isPresigned: false };
}

function refused(code: Refusal['code'], s3: S3Error): Refusal {
  return { kind: 'refused', code, detail: s3.message, s3 };
}

function unauthorized(isShown: boolean, isForOperator: boolean): Refusal {
  const what = isShown ? 'The token is not known here.' : 'The request has no bearer token.';
  const detail = isForOperator
    ? `${what} This needs the operator's, which is derived from the cluster secret, or a key of a user who may run it.`
    : what;
  return refused('DHT_ERR_UNAUTHORIZED', new S3Error('AccessDenied' satisfies S3Code, detail));
}

function crossSite(detail: string): Refusal {
  return refused('DHT_ERR_CROSS_SITE', new S3Error('AccessDenied', detail));
}

/** Nobody showed anything, and that isn't enough. */
export function needsCredentials(): Refusal {
  return unauthorized(false, false);
}
