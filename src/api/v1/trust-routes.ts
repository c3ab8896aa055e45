/** The route that changes which web identities may act as a user. It requires the admin role. */
import type { Router } from 'express';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { WebIdentity } from '../../model/access/web-identity.ts';
import type { Providers } from '../../model/oidc/providers.ts';
import { requireRole } from '../http/express-app.ts';
import { jsonMiddleware } from '../http/json-requests.ts';
import { getAudit } from '../http/request-context.ts';
import { trustBody } from '../request-schemas.ts';
import { toUserJson, type UserRoutesDeps } from './user-routes.ts';

export interface TrustRoutesDeps extends UserRoutesDeps {
  /** If omitted, there are no providers. */
  readonly oidcProviders?: Providers;
}

export function addTrustRoutes(router: Router, deps: TrustRoutesDeps): void {
  const json = jsonMiddleware(deps.requestIds, deps.identities);
  const changeTrust = json({ schema: trustBody }, async (identities, { req, name, body }) => {
    const { trusted, ...identity } = body;
    getAudit(req)?.set({ change: `${trusted ? 'trust' : 'untrust'} ${identity.provider} ${identity.subject}` });
    if (trusted) requireProvider(identity, deps.oidcProviders);
    return toUserJson(await identities.updateUser(name, trusted ? { trust: identity } : { untrust: identity }));
  });
  router.post('/v1/users/:name/trust', requireRole('admin', deps), changeTrust);
}

function requireProvider({ provider }: WebIdentity, providers: Providers | undefined): void {
  if (providers?.find(provider) === undefined)
    throw new DhtError('DHT_ERR_NOT_FOUND', `Provider ${provider} is not in this node's --oidc-providers-file.`);
}
