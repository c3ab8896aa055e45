/** The request listener of the website port, and its counterpart on the console's port. */
import type { HttpListener } from '../../common/ports/http-exchange.ts';
import { findWebsiteBucket, findWebsiteDomain, type WebsiteHosts } from '../../common/domain/http/website-hosts.ts';
import { getContext } from '../http/request/request-context.ts';
import { getRequestHost } from '../http/request/request-target.ts';
import { sendProblem } from '../http/routing/router.ts';

/** Forwards requests in-process to the gateway, which then serves nothing but the website. */
export function createWebsiteApp(gateway: HttpListener, getHosts: () => WebsiteHosts): HttpListener {
  return (req, res) => {
    getContext(req).website = { bucket: findWebsiteBucket(getRequestHost(req), getHosts()) };
    gateway(req, res);
  };
}

/** The names of websites resolve to the node too. A session under one would share its cookies with a site. */
export function rejectWebsiteHosts(consoleApp: HttpListener, domains: readonly string[]): HttpListener {
  return (req, res) => {
    if (findWebsiteDomain(getRequestHost(req), domains) === null) return void consoleApp(req, res);
    sendProblem(getContext(req), 'DHT_ERR_CROSS_SITE', 'The console is not served under the host name of a website.');
  };
}
