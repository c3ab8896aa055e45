/**
 * Decides which objects a browser may embed, and which it may run as pages. A page without the sandbox has the origin
 * of the API, so the exemption applies only where that origin carries no authority: authentication is required, and
 * the console is elsewhere or has no session (page-hosts.ts). cross-site.ts keeps a browser's Basic
 * credentials from it.
 *
 * @see docs/guides/websites.md#scripts-on-the-s3-port
 */
import type { HttpRequest } from '../../../common/ports/http-exchange.ts';
import { isUnauthenticated } from '../../../iam/access/principal.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import type { Authenticator } from '../auth/authenticator.ts';
import { EMBEDDABLE_HEADER_LIST, isMediaType, MEDIA_HEADER_LIST, UNSANDBOXED_HEADER_LIST } from './browser-headers.ts';
import { isFromTrustedOrigin } from './cross-site.ts';
import { normalizeHost, type PageHosts } from './page-hosts.ts';
import type { RequestContext } from '../request/request-context.ts';
import { getRequestHost } from '../request/request-target.ts';

export interface SandboxDeps {
  readonly access: Pick<Authenticator, 'hosts' | 'isAuthDisabled'>;
  readonly pageHosts: Pick<PageHosts, 'add'>;
  /** The configured public URLs of the console, which a proxy may serve under a path of the API's origin. */
  readonly listConsoleUrls?: () => readonly (string | null | undefined)[];
  readonly getConsolePort?: () => number;
}

export class Sandbox {
  readonly #deps: SandboxDeps;

  constructor(deps: SandboxDeps) {
    this.#deps = deps;
  }

  /**
   * Relaxes the security headers of an object that is read anonymously or with a presigned URL.
   *
   * @param bucket - Null keeps the sandbox of a page.
   * @param contentType - That of the response.
   */
  async relax(context: RequestContext, bucket: Bucket | null, contentType = ''): Promise<void> {
    const { req } = context;
    const { principal } = context.identity;
    const isOpenAccess = principal.kind === 'user' && isUnauthenticated(principal);
    // Anyone can presign a URL for an open node, and over plain HTTP the cross-site check cannot recognize an embed.
    if (isOpenAccess && !isFromTrustedOrigin(req, this.#deps.access.hosts)) return;
    const host = getRequestHost(req);
    // The checks use the list's entry, because a client can spell the same host in ways that would evade them.
    const entry = bucket?.sandboxExemptHosts.find((exempt) => normalizeHost(exempt) === normalizeHost(host));
    const isExempt =
      entry !== undefined && this.findConflict(context, entry) === null && (await this.#deps.pageHosts.add(entry));
    if (isExempt) context.browserHeaders = UNSANDBOXED_HEADER_LIST;
    else context.browserHeaders = isMediaType(contentType) ? MEDIA_HEADER_LIST : EMBEDDABLE_HEADER_LIST;
  }

  /** Returns why pages must stay sandboxed under HOST[:PORT], or null. */
  findConflict({ req, isConsole, session }: RequestContext, host: string): string | null {
    const { access, listConsoleUrls, getConsolePort } = this.#deps;
    if (access.isAuthDisabled)
      return 'Authentication is disabled, so a page could read and delete every object. Use --website-port instead.';
    const consoleHosts = [...(listConsoleUrls?.() ?? []), session?.origin].map(
      (url) => URL.parse(url ?? '')?.host ?? '',
    );
    if (isConsole) consoleHosts.push(getRequestHost(req));
    return host.endsWith(`:${getConsolePort?.() ?? 0}`) || consoleHosts.map(normalizeHost).includes(normalizeHost(host))
      ? `The console is served under ${host}, so a page could use its session. Choose another host name or port.`
      : null;
  }
}

/** A service worker would outlive the exemption, and could intercept the presigned URLs of its scope. */
export function isServiceWorkerRequest({ headers }: HttpRequest): boolean {
  return headers['service-worker'] !== undefined;
}
