/**
 * The console: a page for people, on a port of its own, so that stored files never share its origin. The page asks the
 * same routes as every other client, here below /gateway and /admin; a session stands for the access key. So what
 * somebody may do is decided where it always is, and the page only shows it. Of the admin port it can read, and remove
 * members.
 *
 * Only the page's own script may run (its hash is in the policy), so a stored file can't, even if it were shown here.
 * What changes something has to come with a header that only a page of this origin can set.
 * Source: [CSP 3] "Valid hashes for source list"; [Fetch] "CORS protocol".
 */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import { gzipSync } from 'node:zlib';
import { hash } from 'node:crypto';
import type { Documents } from '../../model/documents/documents.ts';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { encodeKeyPath } from '../../common/domain/url-path.ts';
import type { KnownKey } from '../../model/identity/identities.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import { isBucketName, splitName } from '../../model/objects/bucket.ts';
import type { Access } from '../http/access.ts';
import { auditOf } from '../http/audit-log.ts';
import { collectBody } from '../http/body-collector.ts';
import { markConsoleRequest } from '../http/console-request.ts';
import { answerJson, answerProblem, answerText, fallThrough, plainApp } from '../http/plain-app.ts';
import type { RequestIds } from '../http/request-ids.ts';
import { requestTarget } from '../http/request-target.ts';
import { presignedQuery } from '../http/signature.ts';
import { parseQueryText } from '../v1/objects/object-name.ts';
import type { SignInLinks } from './sign-in-links.ts';
import { Sessions } from './sessions.ts';

export interface ConsoleDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly random: Random;
  readonly documents: Documents;
  readonly requestIds: RequestIds;
  readonly access: Access;
  /** The apps of the two other ports. */
  readonly gateway: RequestListener;
  readonly admin: RequestListener;
  readonly signInLinks: SignInLinks;
}

export interface ConsoleOptions {
  /** HTML with its script and style; null: it wasn't built. */
  readonly page: string | null;
  /** Where clients reach the gateway, for links; null: under the name by which the browser calls this node. */
  readonly publicUrl: string | null;
  /** Of the gateway. */
  readonly httpPort: () => number;
  readonly isTls: boolean;
  readonly region: string;
  /** The domain of virtual-hosted-style requests, if any. */
  readonly s3Domain: string | null;
  /** Whether other machines reach this port: then nobody runs an open ring through it. */
  readonly isExposed: boolean;
}

type Handler = (req: IncomingMessage, res: ServerResponse, requestId: string) => Promise<void>;

const BODY_BYTES_MAX = 16 * 1024;
/** A page of another site can't send it without asking first, and nobody answers that. */
const OWN_HEADER = 'x-console';
const LINK_SECONDS_MAX = 7 * 24 * 3600;
const SESSION_CLEANUP_INTERVAL_MS = 3600_000;
const NOT_BUILT = '<!doctype html><title>dht</title><p>The console is not built yet: run "npm run build".</p>\n';

export function createConsoleApp(deps: ConsoleDeps, options: ConsoleOptions): RequestListener {
  const { access, requestIds, clock, random, documents, log } = deps;
  const sessions = new Sessions({
    clock,
    random,
    documents,
    key: (id) => access.key(id),
    isOpen: () => access.isOpen,
    throttle: access.throttle,
  });
  const app = plainApp(requestIds);
  const page = options.page ?? NOT_BUILT;
  const pageHeaders = { 'content-security-policy': policyOf(page), 'referrer-policy': 'no-referrer' };
  // Shared by all responses: a string would be copied for each client that does not read it.
  const plain = Buffer.from(page);
  const zipped = gzipSync(plain);

  app.get('/', (req, res) => {
    const isZipped = /\bgzip\b/.test(String(req.headers['accept-encoding']));
    const headers = { ...pageHeaders, vary: 'accept-encoding', ...(isZipped && { 'content-encoding': 'gzip' }) };
    answerText(res, 200, 'text/html; charset=utf-8', isZipped ? zipped : plain, requestIds.next(), headers);
  });
  app.use((req, res, next) => {
    markConsoleRequest(req);
    access.beginAudit(req);
    const detail = strangerReason(req);
    if (detail === null) return next();
    answerProblem(req, res, 'DHT_ERR_CROSS_SITE', detail, requestIds.next());
  });

  const route = (method: 'get' | 'post' | 'delete', path: string, handler: Handler): void => {
    app[method](path, (req, res, next) => {
      const requestId = requestIds.next();
      handler(req, res, requestId).catch((error: unknown) => {
        if (!(error instanceof DhtError)) return next(error);
        answerProblem(req, res, error.code, error.message, requestId);
      });
    });
  };
  const show = async (
    req: IncomingMessage,
    res: ServerResponse,
    key: KnownKey | null,
    requestId: string,
    headers = {},
  ): Promise<void> => {
    introduce(req, key);
    const mayRun = (await access.decide(req, 'run', requestId)).kind === 'admitted';
    const view = { ...sessionView(key, access.isOpen), mayRun };
    answerText(res, 200, 'application/json', JSON.stringify(view), requestId, headers);
  };
  /** From here on the request counts as that of the key's user. */
  const introduce = (req: IncomingMessage, key: KnownKey | null): void => {
    if (key !== null) access.vouch(req, key.user, async () => (await sessions.recheck(req))?.user);
    auditKey(req, key);
    if (options.isExposed) access.expose(req);
  };
  route(
    'get',
    '/session',
    async (req, res, requestId) => await show(req, res, await sessions.authenticate(req), requestId),
  );
  const keyOfLink = async (token: string): Promise<KnownKey | null> => {
    const id = deps.signInLinks.take(token);
    return id === null ? null : await access.key(id);
  };
  route('post', '/session', async (req, res, requestId) => {
    auditOf(req)?.set({ operation: 'ConsoleSignIn' });
    const { accessKey, secretKey, link: token } = await bodyOf(req, res);
    const isByLink = typeof token === 'string';
    if (isByLink) auditOf(req)?.set({ operation: 'ConsoleSignInByLink' });
    const key = isByLink
      ? await keyOfLink(token)
      : await sessions.check(req, requireString(accessKey, 'accessKey'), requireString(secretKey, 'secretKey'));
    if (key === null) {
      const detail = isByLink
        ? 'The link was used already, or is older than 10 minutes.'
        : 'Access key or secret key is wrong.';
      return answerProblem(req, res, 'DHT_ERR_UNAUTHORIZED', detail, requestId);
    }
    await show(req, res, key, requestId, { 'set-cookie': sessions.cookie(key, req) });
  });
  route('delete', '/session', async (req, res, requestId) => {
    // The browser drops the cookie even if the revocation fails.
    res.setHeader('set-cookie', sessions.cookie(null, req));
    auditOf(req)?.set({ operation: 'ConsoleSignOut' });
    auditKey(req, await sessions.revoke(req));
    auditOf(req)?.finish({ requestId, status: 200 });
    await show(req, res, null, requestId);
    deleteExpiredSessions();
  });
  let lastCleanupMs = -Infinity;
  // Only signing out creates records, so it also triggers their cleanup.
  const deleteExpiredSessions = (): void => {
    if (clock.wallNow() - lastCleanupMs < SESSION_CLEANUP_INTERVAL_MS) return;
    lastCleanupMs = clock.wallNow();
    sessions.deleteExpired().catch((error: unknown) => {
      log.warn('Failed to delete expired console sessions', { detail: String(error) });
    });
  };
  route('post', '/links', async (req, res, requestId) => {
    auditOf(req)?.set({ operation: 'CreateShareLink' });
    const key = await sessions.authenticate(req);
    auditKey(req, key);
    if (key === null && !access.isOpen)
      return answerProblem(req, res, 'DHT_ERR_UNAUTHORIZED', 'The session has ended: sign in again.', requestId);
    const { path, seconds } = await bodyOf(req, res);
    const object = parseSharedObject(path);
    auditOf(req)?.set(object);
    const encodedPath = `/${object.bucket}/${encodeKeyPath(object.key)}`;
    answerJson(res, 200, link(encodedPath, seconds, key, gatewayUrl(req, options)), requestId);
  });
  const link = (path: string, seconds: unknown, key: KnownKey | null, origin: string): { readonly url: string } => {
    if (typeof seconds !== 'number' || !(seconds >= 1 && seconds <= LINK_SECONDS_MAX))
      throw invalid(`seconds is a number from 1 to ${LINK_SECONDS_MAX}, which is a week.`);
    // In an open ring everybody may read, so there is nothing to sign.
    if (key === null) return { url: origin + path };
    const { host } = new URL(origin);
    const signed = { path, host, region: options.region, seconds: Math.floor(seconds), nowMs: clock.wallNow() };
    return { url: `${origin}${path}?${presignedQuery(key, signed)}` };
  };

  /** Forwards the request to another port's app as the session's user. */
  const forward = async (req: IncomingMessage, res: ServerResponse, target: RequestListener): Promise<void> => {
    const key = await sessions.authenticate(req);
    introduce(req, key);
    if (key === null && !access.isOpen)
      return answerProblem(req, res, 'DHT_ERR_UNAUTHORIZED', 'No valid session. Sign in again.', requestIds.next());
    if (key !== null) {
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
  fallThrough(app, deps);
  return app;
}

/**
 * Translates `/BUCKET/BASE64URL(KEY)?QUERY` into an S3 request target. The page addresses objects this way because
 * browsers and proxies rewrite paths: they resolve "." and "..", and may merge or decode slashes.
 */
function toS3Target(url: string): string {
  const { path, query } = requestTarget(url);
  const [, bucket = '', encodedKey = ''] = /^\/([^/]+)\/([\w-]+)$/.exec(path) ?? [];
  const key = Buffer.from(encodedKey, 'base64url').toString();
  if (!isBucketName(bucket) || Buffer.from(key).toString('base64url') !== encodedKey)
    throw invalid('The path must be /object/BUCKET/KEY, with the key in base64url.');
  return `/${bucket}/${encodeKeyPath(key)}${query === '' ? '' : `?${query}`}`;
}

function auditKey(req: IncomingMessage, key: KnownKey | null): void {
  if (key !== null) auditOf(req)?.set({ user: key.user.name, accessKeyId: key.id });
}

/** Parses a percent-encoded `/BUCKET/KEY`. */
function parseSharedObject(path: unknown): { readonly bucket: string; readonly key: string } {
  const isPath = typeof path === 'string' && /^\/[^?#\s]+$/.test(path);
  const object = isPath ? splitName(parseQueryText(path.slice(1), BODY_BYTES_MAX) ?? '') : null;
  if (object === null) throw invalid('path must be /BUCKET/KEY, percent-encoded.');
  if (object.key === '.' || object.key === '..')
    throw invalid(`The key "${object.key}" cannot be part of a URL. Rename the object to share it.`);
  return object;
}

/** Nothing is loaded from elsewhere, and nothing else may run. Pictures and films are the files that are shown. */
function policyOf(page: string): string {
  const sources = (tag: string): string => {
    const texts = [...page.matchAll(new RegExp(`<${tag}>(.*?)</${tag}>`, 'gs'))].map(([, text = '']) => text);
    return texts.map((text) => `'sha256-${hash('sha256', text, 'base64')}'`).join(' ') || "'none'";
  };
  return (
    `default-src 'none'; script-src ${sources('script')}; style-src ${sources('style')}; connect-src 'self'; ` +
    "img-src 'self' data:; media-src 'self'; frame-src blob:; base-uri 'none'; form-action 'none'; " +
    "frame-ancestors 'none'"
  );
}

/** Why the request can't be one of the console's own page; null: it may be. */
function strangerReason({ method = '', headers }: IncomingMessage): string | null {
  const { 'sec-fetch-site': site = 'same-origin' } = headers;
  if (site !== 'same-origin' && site !== 'none') return 'A web page of another site made this request.';
  if (method === 'GET' || method === 'HEAD' || headers[OWN_HEADER] !== undefined) return null;
  return `Only the console's own page may do this: the header ${OWN_HEADER} is missing.`;
}

function gatewayUrl(req: IncomingMessage, { publicUrl, httpPort, isTls, s3Domain }: ConsoleOptions): string {
  if (publicUrl !== null) return publicUrl;
  const consoleHost = (req.headers.host ?? 'localhost').replace(/:\d+$/, '');
  // Under the S3 domain, the gateway would take the console's host name for a bucket.
  const host =
    s3Domain !== null && consoleHost.toLowerCase().endsWith(`.${s3Domain.toLowerCase()}`) ? s3Domain : consoleHost;
  return `http${isTls ? 's' : ''}://${host}:${httpPort()}`;
}

type Body = Readonly<Record<string, unknown>>;

async function bodyOf(req: IncomingMessage, res: ServerResponse): Promise<Body> {
  const collected = await collectBody(req, res, BODY_BYTES_MAX);
  if (collected.kind !== 'body') throw invalid('The body is too long, or broke off.');
  try {
    return Object(JSON.parse(collected.bytes.toString('utf8'))) as Body;
  } catch {
    throw invalid('The body is not JSON.');
  }
}

function requireString(value: unknown, name: string): string {
  if (typeof value !== 'string') throw invalid(`${name} must be a string.`);
  return value;
}

function invalid(detail: string): DhtError {
  return new DhtError('DHT_ERR_REQUEST_INVALID', detail);
}

/** What the page may know of who uses it. */
function sessionView(key: KnownKey | null, isOpen: boolean): object {
  if (key === null) return { isOpen, user: null };
  const { name, roles, mayCreateBuckets } = key.user;
  return { isOpen, user: { name, roles, mayCreateBuckets } };
}
