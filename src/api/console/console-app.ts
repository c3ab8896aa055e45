/**
 * The web console. It has its own port, and therefore a different browser origin from the gateway. Requests under
 * /gateway and /admin are forwarded to the regular APIs, which authorize them as the session's user. The only admin
 * API requests forwarded are reads and member removal.
 *
 * The Content Security Policy allows only the page's own script, by hash, so a stored object can never execute. To
 * prevent CSRF, state-changing requests must carry a custom header. Source: [CSP 3] "Valid hashes for source list";
 * [Fetch] "CORS protocol".
 */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import { gzipSync } from 'node:zlib';
import { hash } from 'node:crypto';
import type { SessionJson } from '../../common/domain/api-types.ts';
import type { Documents } from '../../model/documents/documents.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { encodeKeyPath } from '../../common/domain/url-path.ts';
import { isTemporary, listRoles } from '../../model/access/principal.ts';
import { mayCreateSomeBucket } from '../../model/access/visibility.ts';
import type { ResolvedAccessKey } from '../../model/identity/identities.ts';
import { CALLBACK_PATH } from '../../model/oidc/provider.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import { isBucketName, splitName } from '../../model/buckets/bucket.ts';
import type { Authenticator } from '../http/authenticator.ts';
import { invalidRequest, parseJsonBody, validate } from '../http/json-requests.ts';
import { sendJson, sendProblem, sendText, addFallbackHandlers, createExpressApp } from '../http/express-app.ts';
import type { RequestIds } from '../http/request-ids.ts';
import { parseRequestTarget } from '../http/request-target.ts';
import { buildPresignedQuery } from '../http/signature.ts';
import { finishSsoBody, shareLinkBody, shareLinkExpiry, signInBody, startSsoBody } from '../request-schemas.ts';
import { parseQueryText } from '../http/object-name.ts';
import { getAudit, getContext } from '../http/request-context.ts';
import { collectDocument } from '../http/signed-body.ts';
import type { SignInLinks } from './sign-in-links.ts';
import { ConsoleSessions } from './sessions.ts';
import { hasSsoCookie, SingleSignOn, type FederatedCaller, type SingleSignOnServices } from './single-sign-on.ts';

export interface ConsoleDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly random: Random;
  readonly documents: Documents;
  readonly requestIds: RequestIds;
  readonly access: Authenticator;
  /** The listeners to which API requests are forwarded. */
  readonly gateway: RequestListener;
  readonly admin: RequestListener;
  readonly signInLinks: SignInLinks;
  readonly singleSignOn: SingleSignOnServices;
}

export interface ConsoleOptions {
  /** The HTML page with inline script and styles, or null if it has not been built. */
  readonly page: string | null;
  /** The gateway URL for share links. If null, it is derived from the Host header. */
  readonly publicUrl: string | null;
  readonly httpPort: () => number;
  readonly isTls: boolean;
  readonly region: string;
  /** The domain of virtual-hosted-style requests, if any. */
  readonly s3Domain: string | null;
}

type Caller = ResolvedAccessKey | FederatedCaller;

const MAX_BODY_BYTES = 16 * 1024;
/** A cross-origin page can send this header only after a CORS preflight, which this port never approves. */
const CSRF_HEADER = 'x-console';
const SESSION_CLEANUP_INTERVAL_MS = 3600_000;
const NOT_BUILT_PAGE = '<!doctype html><title>dht</title><p>The console is not built yet: run "npm run build".</p>\n';

export function createConsoleApp(deps: ConsoleDeps, options: ConsoleOptions): RequestListener {
  const { access, requestIds, clock, random, documents, log } = deps;
  const sessions = new ConsoleSessions({
    clock,
    random,
    documents,
    findKey: (id) => access.findKey(id),
    isAuthDisabled: () => access.isAuthDisabled,
    throttle: access.throttle,
  });
  const sso = new SingleSignOn({ ...deps.singleSignOn, clock, random });
  const app = createExpressApp(requestIds);
  const page = options.page ?? NOT_BUILT_PAGE;
  const pageHeaders = { 'content-security-policy': buildContentSecurityPolicy(page), 'referrer-policy': 'no-referrer' };
  // All responses share one Buffer. A string would be copied per response and retained for as long as a client stalls.
  const plainPage = Buffer.from(page);
  const gzippedPage = gzipSync(plainPage);

  app.use((_req, _res, next) => access.requireKnownMode('last-known').then(() => next()));
  app.get(['/', CALLBACK_PATH], (req, res) => {
    const acceptsGzip = /\bgzip\b/.test(String(req.headers['accept-encoding']));
    const headers = { ...pageHeaders, vary: 'accept-encoding', ...(acceptsGzip && { 'content-encoding': 'gzip' }) };
    sendText(res, 200, 'text/html; charset=utf-8', acceptsGzip ? gzippedPage : plainPage, requestIds.next(), headers);
  });
  app.use((req, res, next) => {
    getContext(req).isConsole = true;
    getContext(req).beginAudit();
    const detail = checkSameOrigin(req);
    if (detail === null) return next();
    sendProblem(req, res, 'DHT_ERR_CROSS_SITE', detail, requestIds.next());
  });

  const findCaller = async (req: IncomingMessage): Promise<Caller | null> => {
    if (!hasSsoCookie(req)) return await sessions.authenticate(req);
    const caller = await sso.authenticate(req);
    if (caller === null && !access.isAuthDisabled) getAudit(req)?.recordInvalidSession();
    return caller;
  };
  const sendSession = async (
    req: IncomingMessage,
    res: ServerResponse,
    caller: Caller | null,
    requestId: string,
    headers = {},
  ): Promise<void> => {
    attachUser(req, caller);
    // `isOpen` means that authentication is disabled.
    // The page must load without a quorum, to show the outage.
    getContext(req).isRecovery = true;
    const mayRun = (await access.checkRole(req, 'operator', requestId)).kind === 'allowed';
    const user = caller && {
      name: caller.user.name,
      roles: listRoles(caller.user),
      mayCreateBuckets: mayCreateSomeBucket(caller.user),
      isTemporary: isTemporary(caller.user),
    };
    const session: SessionJson = { isOpen: access.isAuthDisabled, user, mayRun, providers: sso.listProviders() };
    sendText(res, 200, 'application/json', JSON.stringify(session), requestId, headers);
  };
  const attachUser = (req: IncomingMessage, caller: Caller | null): void => {
    const reload = (): Promise<Caller | null> =>
      caller !== null && 'parent' in caller ? sso.authenticate(req) : sessions.recheck(req);
    if (caller !== null) getContext(req).session = { user: caller.user, reload: async () => (await reload())?.user };
    recordCallerInAudit(req, caller);
  };
  app.get('/session', async (req, res) => sendSession(req, res, await findCaller(req), requestIds.next()));
  app.post('/session', async (req, res) => {
    getAudit(req)?.set({ operation: 'ConsoleSignIn' });
    const body = validate(signInBody, await readJsonBody(req, res));
    let key: ResolvedAccessKey | null;
    if ('link' in body) {
      getAudit(req)?.set({ operation: 'ConsoleSignInByLink' });
      const keyId = deps.signInLinks.redeem(body.link);
      key = keyId === null ? null : await access.findKey(keyId);
    } else key = await sessions.verifyCredentials(req, body.accessKey, body.secretKey);
    if (key === null) {
      const detail =
        'link' in body ? 'The sign-in link has expired or was already used.' : 'Invalid access key or secret key.';
      throw new DhtError('DHT_ERR_UNAUTHORIZED', detail);
    }
    await sendSession(req, res, key, requestIds.next(), { 'set-cookie': sessions.createCookie(key, req) });
  });
  app.post('/oidc/start', async (req, res) => {
    getAudit(req)?.set({ operation: 'StartOidcSignIn' });
    const { provider, origin } = validate(startSsoBody, await readJsonBody(req, res));
    const { url, cookie } = await sso.start(req, provider, origin);
    res.setHeader('set-cookie', cookie);
    sendJson(res, 200, { url }, requestIds.next());
  });
  app.post('/oidc/session', async (req, res) => {
    getAudit(req)?.set({ operation: 'ConsoleSignInByOidc' });
    const { caller, cookies } = await sso.finish(req, validate(finishSsoBody, await readJsonBody(req, res)).query);
    await sendSession(req, res, caller, requestIds.next(), { 'set-cookie': cookies });
    deleteExpiredSessions();
  });
  app.delete('/session', async (req, res) => {
    const requestId = requestIds.next();
    // The browser drops the cookie even if the revocation fails.
    res.setHeader('set-cookie', sessions.createCookie(null, req));
    getAudit(req)?.set({ operation: 'ConsoleSignOut' });
    recordCallerInAudit(req, await (hasSsoCookie(req) ? sso : sessions).revoke(req));
    getAudit(req)?.finish({ requestId, status: 200 });
    await sendSession(req, res, null, requestId);
    deleteExpiredSessions();
  });
  let lastCleanupMs = -Infinity;
  // Only sign-outs and single sign-ons create records, so they also delete the expired ones.
  const deleteExpiredSessions = (): void => {
    if (clock.wallNow() - lastCleanupMs < SESSION_CLEANUP_INTERVAL_MS) return;
    lastCleanupMs = clock.wallNow();
    Promise.all([sessions.deleteExpired(), sso.deleteExpired()]).catch((error: unknown) => {
      log.warn('Failed to delete expired console sessions', { detail: String(error) });
    });
  };
  app.post('/links', async (req, res) => {
    getAudit(req)?.set({ operation: 'CreateShareLink' });
    const caller = await findCaller(req);
    recordCallerInAudit(req, caller);
    if (caller === null && !access.isAuthDisabled)
      throw new DhtError('DHT_ERR_UNAUTHORIZED', 'No valid session. Sign in again.');
    const body = validate(shareLinkBody, await readJsonBody(req, res));
    const object = parseSharedObject(body.path);
    getAudit(req)?.set(object);
    // Validate the expiry last, so that the audit entry of a rejected request includes the object key.
    const seconds = Math.floor(validate(shareLinkExpiry, body).seconds);
    const origin = resolveGatewayUrl(req, options);
    const path = `/${object.bucket}/${encodeKeyPath(object.key)}`;
    let url = origin + path;
    // With authentication disabled, the URL needs no signature.
    if (caller !== null) {
      const key = 'parent' in caller ? await sso.issueLinkCredentials(caller, seconds) : caller;
      const { host } = new URL(origin);
      url += `?${buildPresignedQuery(key, { path, host, region: options.region, seconds, nowMs: clock.wallNow() })}`;
    }
    sendJson(res, 200, { url }, requestIds.next());
  });

  /** Forwards the request to another port's app as the session's user. */
  const forward = async (req: IncomingMessage, res: ServerResponse, target: RequestListener): Promise<void> => {
    const caller = await findCaller(req);
    attachUser(req, caller);
    if (caller === null && !access.isAuthDisabled)
      return sendProblem(req, res, 'DHT_ERR_UNAUTHORIZED', 'No valid session. Sign in again.', requestIds.next());
    if (caller !== null) {
      // A bucket's CORS rules must not let another origin read responses that the cookie authorized.
      delete req.headers.origin;
      // An object's own Cache-Control must not let a shared cache serve it to other users.
      res.setHeader('vary', 'cookie');
    }
    target(req, res);
  };
  app.use('/gateway', (req, res) => forward(req, res, deps.gateway));
  app.use('/object', (req, res) => {
    req.url = toS3Target(req.url);
    return forward(req, res, deps.gateway);
  });
  app.use('/admin', (req, res, next) => {
    const isAllowed = req.method === 'GET' || req.method === 'HEAD' || req.url === '/v1/ring/remove';
    return isAllowed ? forward(req, res, deps.admin) : next();
  });
  addFallbackHandlers(app, deps);
  return app;
}

/**
 * Translates `/BUCKET/BASE64URL(KEY)?QUERY` into an S3 request target. The page addresses objects this way because
 * browsers and proxies rewrite paths: they resolve "." and "..", and may merge or decode slashes.
 */
function toS3Target(url: string): string {
  const { path, query } = parseRequestTarget(url);
  const [, bucket = '', encodedKey = ''] = /^\/([^/]+)\/([\w-]+)$/.exec(path) ?? [];
  const key = Buffer.from(encodedKey, 'base64url').toString();
  if (!isBucketName(bucket) || Buffer.from(key).toString('base64url') !== encodedKey)
    throw invalidRequest('The path must be /object/BUCKET/KEY, with the key in base64url.');
  return `/${bucket}/${encodeKeyPath(key)}${query === '' ? '' : `?${query}`}`;
}

function recordCallerInAudit(req: IncomingMessage, caller: Caller | null): void {
  if (caller === null) return;
  const credential =
    'parent' in caller
      ? { provider: caller.parent.provider, subject: caller.parent.subject }
      : { accessKeyId: caller.id };
  getAudit(req)?.set({ user: caller.user.name, ...credential });
}

/** Parses a percent-encoded `/BUCKET/KEY`. */
function parseSharedObject(path: string): { readonly bucket: string; readonly key: string } {
  const object = splitName(parseQueryText(path.slice(1), MAX_BODY_BYTES) ?? '');
  if (object === null) throw invalidRequest('path must be /BUCKET/KEY, percent-encoded.');
  if (object.key === '.' || object.key === '..')
    throw invalidRequest(`The key "${object.key}" cannot be part of a URL. Rename the object to share it.`);
  return object;
}

/** Allows only the page's inline script and styles, and same-origin images and media for object previews. */
function buildContentSecurityPolicy(page: string): string {
  const hashes = (tag: string): string => {
    const texts = [...page.matchAll(new RegExp(`<${tag}>(.*?)</${tag}>`, 'gs'))].map(([, text = '']) => text);
    return texts.map((text) => `'sha256-${hash('sha256', text, 'base64')}'`).join(' ') || "'none'";
  };
  return (
    `default-src 'none'; script-src ${hashes('script')}; style-src ${hashes('style')}; connect-src 'self'; ` +
    "img-src 'self' data:; media-src 'self'; frame-src blob:; base-uri 'none'; form-action 'none'; " +
    "frame-ancestors 'none'"
  );
}

/** Returns why the request cannot have come from the console page, or null if it passes the checks. */
function checkSameOrigin({ method = '', headers }: IncomingMessage): string | null {
  const { 'sec-fetch-site': site = 'same-origin' } = headers;
  if (site !== 'same-origin' && site !== 'none') return 'Cross-site requests are not allowed.';
  if (method === 'GET' || method === 'HEAD' || headers[CSRF_HEADER] !== undefined) return null;
  return `Missing required header ${CSRF_HEADER}.`;
}

function resolveGatewayUrl(req: IncomingMessage, { publicUrl, httpPort, isTls, s3Domain }: ConsoleOptions): string {
  if (publicUrl !== null) return publicUrl;
  const consoleHost = (req.headers.host ?? 'localhost').replace(/:\d+$/, '');
  // Under the S3 domain, the gateway would interpret the console's host name as a bucket.
  const host =
    s3Domain !== null && consoleHost.toLowerCase().endsWith(`.${s3Domain.toLowerCase()}`) ? s3Domain : consoleHost;
  return `http${isTls ? 's' : ''}://${host}:${httpPort()}`;
}

async function readJsonBody(req: IncomingMessage, res: ServerResponse): Promise<unknown> {
  const outcome = await collectDocument(req, res, MAX_BODY_BYTES);
  if (outcome.kind !== 'body') throw invalidRequest('The request body is too large or incomplete.');
  return parseJsonBody(outcome.bytes);
}
