/**
 * The app of the gateway port. Requests for buckets and objects are recognised by their raw target and never come to
 * express, which gives each request another prototype and so slows down all that reads it afterwards. Nothing leaves as
 * HTML: unknown routes and errors are problem details too.
 */
import type { IncomingMessage, RequestListener } from 'node:http';
import { addBucketRoutes } from './v1/bucket-routes.ts';
import { Admission, type AdmissionDeps, type AdmissionOptions } from './http/admission.ts';
import { announcesBody } from './http/body-collector.ts';
import {
  answerError,
  answerProblem,
  answerText,
  fallThrough,
  hasTwoHosts,
  plainApp,
  requireRight,
} from './http/plain-app.ts';
import { closeOnRevocation } from './http/revocation.ts';
import { ObjectRoutes, type ObjectRoutesOptions } from './v1/objects/object-routes.ts';
import { openApiDocument } from './openapi-document.ts';
import type { S3Service } from './s3/s3-request.ts';
import { S3Routes } from './s3/s3-routes.ts';
import { addUserRoutes, type UserRoutesDeps } from './v1/user-routes.ts';

export interface GatewayDeps extends AdmissionDeps, UserRoutesDeps {
  /** Null while the node is starting. */
  readonly service: () => S3Service | null;
  /** The bucket that is part of the host name; "" otherwise. */
  readonly hostBucket: (req: IncomingMessage) => string;
}

export type GatewayOptions = AdmissionOptions & ObjectRoutesOptions & { readonly version: string };

export function createGatewayApp(deps: GatewayDeps, options: GatewayOptions): RequestListener {
  const admission = new Admission(deps, options);
  const objects = new ObjectRoutes({ admission, store: () => deps.service()?.store ?? null }, options);
  const s3 = new S3Routes({ ...deps, admission });
  // Serialized once, so that unread responses share one buffer. The route needs no credentials.
  const document = Buffer.from(`${JSON.stringify(openApiDocument('gateway', options.version), null, 2)}\n`);
  const app = plainApp(deps.requestIds);
  addUserRoutes(app, deps);
  addBucketRoutes(app, { ...deps, store: () => deps.service()?.store ?? null });
  app.use(requireRight('open', deps));
  app.get('/v1/openapi.json', (_req, res) =>
    answerText(res, 200, 'application/json', document, deps.requestIds.next()),
  );
  app.all('/v1/openapi.json', (req, res) =>
    answerProblem(req, res, 'DHT_ERR_METHOD_NOT_ALLOWED', 'GET is allowed.', deps.requestIds.next(), {
      allow: 'GET, HEAD',
    }),
  );
  fallThrough(app, deps);
  const listener: RequestListener = (req, res) => {
    try {
      if (announcesBody(req)) closeOnRevocation(deps.clock, req, res);
      // S3 comes first: on a virtual host the whole path is the key, even if it starts with /v1.
      if (hasTwoHosts(req) || (!s3.tryHandle(req, res) && !objects.tryHandle(req, res))) app(req, res);
    } catch (error) {
      answerError(req, res, error, deps);
    }
  };
  // As with an app of express alone, the routes can be looked at.
  return Object.assign(listener, { router: app.router });
}
