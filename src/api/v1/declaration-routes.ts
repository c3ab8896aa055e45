/** Routes for declarations. Both require the admin role. */
import type { Router } from 'express';
import { MAX_DECLARATION_BYTES } from '../../common/domain/limits.ts';
import type { Declarations } from '../../model/declaration/declarations.ts';
import type { Authenticator } from '../http/authenticator.ts';
import { requireRole } from '../http/express-app.ts';
import { jsonMiddleware } from '../http/json-requests.ts';
import type { RequestIds } from '../http/request-ids.ts';
import { anyObject, validateDeclarationBody } from '../request-schemas.ts';

export interface DeclarationRoutesDeps {
  /** Returns null while the node is starting. */
  readonly declarations: () => Declarations | null;
  readonly access: Authenticator;
  readonly requestIds: RequestIds;
}

export function addDeclarationRoutes(router: Router, deps: DeclarationRoutesDeps): void {
  const adminOnly = requireRole('admin', deps);
  const json = jsonMiddleware(deps.requestIds, deps.declarations);
  const getStatus = json({ schema: anyObject }, (declarations) => declarations.getStatus());
  // Escaping quotes and line breaks can double the size of the file.
  const options = { schema: validateDeclarationBody, maxBytes: 2 * MAX_DECLARATION_BYTES };
  const validate = json(options, (declarations, { body }) => declarations.plan(body.text));
  router.get('/v1/declaration', adminOnly, getStatus);
  router.post('/v1/declaration/validate', adminOnly, validate);
}
