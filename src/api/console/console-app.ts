/**
 * The web console. It has its own port, and therefore a different browser origin from the gateway. Requests under
 * /gateway and /admin are relayed to the regular APIs, whose gate authorizes them as the session's user.
 *
 * The Content Security Policy allows only the page's own script, by hash, so a stored object can never execute. To
 * prevent CSRF, state-changing requests must carry a custom header. Source: [CSP 3] "Valid hashes for source list";
 * [Fetch] "CORS protocol".
 */
import type { HttpListener, HttpRequest, HttpResponse } from '../../common/ports/http-exchange.ts';
import { gzipSync } from 'node:zlib';
import { hash } from 'node:crypto';
import { encodeKeyPath } from '../../common/domain/http/url-path.ts';
import { CreateShareLink } from '../../common/operations/console.ts';
import type { AccessRule } from '../../common/operations/operation.ts';
import { isBucketName } from '../../common/domain/identity/bucket-name.ts';
import { MINIO_CALLBACK_PATH } from '../../iam/oidc/provider-config.ts';
import { CALLBACK_PATH } from '../../iam/oidc/provider.ts';
import { addOperations, requireAccess } from '../http/routing/dispatcher.ts';
import { sendProblem, sendText, createListener, createRouter } from '../http/routing/router.ts';
import { invalidRequest } from '../http/routing/json-requests.ts';
import { getContext } from '../http/request/request-context.ts';
import { parseRequestTarget } from '../http/request/request-target.ts';
import { SessionHandlers, type SessionHandlersDeps } from './session-handlers.ts';
import { implementShareLinks, type ShareLinkOptions } from './share-links.ts';

export interface ConsoleDeps extends SessionHandlersDeps {
  /** The listeners to which API requests are relayed. */
  readonly gateway: HttpListener;
  readonly admin: HttpListener;
}

export interface ConsoleOptions extends ShareLinkOptions {
  /** The HTML page with inline script and styles, or null if it has not been built. */
  readonly page: string | null;
}

/** A relay needs a session. The rule of the relayed operation applies in addition. */
const RELAY: AccessRule = {
  port: 'console',
  permission: 'none',
  credentials: ['console', 'temporary'],
  requires: 'node',
};
/** A cross-origin page can send this header only after a CORS preflight, which this port never approves. */
const CSRF_HEADER = 'x-console';
const NOT_BUILT_PAGE = '<!doctype html><title>dht</title><p>The console is not built yet: run "npm run build".</p>\n';

export function createConsoleApp(deps: ConsoleDeps, options: ConsoleOptions): HttpListener {
  const { access } = deps;
  const sessions = new SessionHandlers(deps);
  const relay = async (req: HttpRequest, res: HttpResponse, target: HttpListener): Promise<void> => {
    const context = getContext(req);
    const caller = await sessions.attachCaller(context);
    const { identity, isRecovery } = context;
    await requireAccess(access, context, RELAY);
    // The target authenticates the request anew, under its own rule.
    Object.assign(context, { identity, isRecovery });
    if (caller !== null) {
      // A bucket's CORS rules must not let another origin read responses that the cookie authorized.
      delete req.headers.origin;
      // An object's own Cache-Control must not let a shared cache serve it to other users.
      res.setHeader('vary', 'cookie');
    }
    target(req, res);
  };
  const router = createRouter();
  router.get(['/', CALLBACK_PATH, MINIO_CALLBACK_PATH], createPageHandler(options.page ?? NOT_BUILT_PAGE));
  router.use((req, _res, next) => {
    const context = getContext(req);
    context.isConsole = true;
    context.beginAudit();
    const detail = checkSameOrigin(req);
    if (detail === null) return next();
    sendProblem(context, 'DHT_ERR_CROSS_SITE', detail);
  });
  router.post(CreateShareLink.path, (req, _res, next) => sessions.attachCaller(getContext(req)).then(() => next()));
  addOperations(router, [...sessions.implement(), implementShareLinks(sessions, options)], { access });
  router.use('/gateway', (req, res) => relay(req, res, deps.gateway));
  router.use('/object', (req, res) => {
    req.url = toS3Target(req.url);
    return relay(req, res, deps.gateway);
  });
  router.use('/admin', (req, res) => relay(req, res, deps.admin));
  return createListener(router);
}

function createPageHandler(page: string): HttpListener {
  const pageHeaders = {
    'content-security-policy': buildContentSecurityPolicy(page),
    'referrer-policy': 'no-referrer',
    // A page that shares the origin could otherwise open the sign-in form in a window, and read what is typed.
    'cross-origin-opener-policy': 'same-origin',
  };
  // All responses share one Buffer. A string would be copied per response and retained for as long as a client stalls.
  const plainPage = Buffer.from(page);
  let gzippedPage: Buffer | undefined;
  return (req) => {
    const acceptsGzip = /\bgzip\b/.test(String(req.headers['accept-encoding']));
    const headers = { ...pageHeaders, vary: 'accept-encoding', ...(acceptsGzip && { 'content-encoding': 'gzip' }) };
    const body = acceptsGzip ? (gzippedPage ??= gzipSync(plainPage)) : plainPage;
    sendText(getContext(req), 200, 'text/html; charset=utf-8', body, headers);
  };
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
function checkSameOrigin({ method = '', headers }: HttpRequest): string | null {
  const { 'sec-fetch-site': site = 'same-origin' } = headers;
  if (site !== 'same-origin' && site !== 'none') return 'Cross-site requests are not allowed.';
  if (method === 'GET' || method === 'HEAD' || headers[CSRF_HEADER] !== undefined) return null;
  return `Missing required header ${CSRF_HEADER}.`;
}
