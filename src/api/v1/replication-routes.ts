/** Routes for targets, verification and restore. All require the admin role. */
import type { Router } from 'express';
import type { z } from 'zod';
import type { TargetJson, TargetListJson } from '../../common/domain/api-types.ts';
import type { BucketReplication } from '../../model/bucket-replication/bucket-replication.ts';
import type { ReplicationConfig } from '../../model/buckets/replication-rules.ts';
import type { Authenticator } from '../http/authenticator.ts';
import { requireRole } from '../http/express-app.ts';
import { jsonMiddleware, rejectUnknownParameters, type JsonRequest } from '../http/json-requests.ts';
import type { RequestIds } from '../http/request-ids.ts';
import { getAudit } from '../http/request-context.ts';
import {
  anyObject,
  listMissingBody,
  putTargetBody,
  restoreObjectBody,
  verifyReplicationBody,
} from '../request-schemas.ts';

export interface ReplicationRoutesDeps {
  /** Returns null while the node is starting. */
  readonly replication: () => BucketReplication | null;
  readonly access: Authenticator;
  readonly requestIds: RequestIds;
}

export function addReplicationRoutes(router: Router, deps: ReplicationRoutesDeps): void {
  const adminOnly = requireRole('admin', deps);
  const json = jsonMiddleware(deps.requestIds, deps.replication);
  const removeTarget = json({ schema: anyObject }, (replication, { req, name }) => {
    rejectUnknownParameters(req, []);
    return replication.targets.delete(name);
  });
  const verify = json({ schema: verifyReplicationBody }, (replication, { name, body }) =>
    replication.verify(name, body.cursor, body.deep),
  );
  const listMissing = json({ schema: listMissingBody }, (replication, { name, body }) =>
    replication.restore(name, parseSource(body.from), (restore) => restore.listMissing(body.cursor)),
  );
  const restoreObject = json({ schema: restoreObjectBody }, (replication, { req, name, body }) => {
    getAudit(req)?.set({ key: body.key });
    return replication.restore(name, parseSource(body.from), (restore) => restore.step(body.key));
  });
  const resume = json({ schema: anyObject }, (replication, { name }) => replication.resume(name));
  router.get('/v1/targets', adminOnly, json({ schema: anyObject }, listTargets));
  router.put('/v1/targets/:name', adminOnly, json({ schema: putTargetBody }, putTarget));
  router.delete('/v1/targets/:name', adminOnly, removeTarget);
  router.post('/v1/buckets/:name/replication/verify', adminOnly, verify);
  router.post('/v1/buckets/:name/replication/missing', adminOnly, listMissing);
  router.post('/v1/buckets/:name/replication/restore', adminOnly, restoreObject);
  router.post('/v1/buckets/:name/replication/resume', adminOnly, resume);
}

function parseSource(from: string | null): ReplicationConfig['destination'] | null {
  const [target, bucket] = from?.split('/') ?? [];
  return target === undefined || bucket === undefined ? null : { target, bucket };
}

async function listTargets(replication: BucketReplication): Promise<TargetListJson> {
  const buckets = await replication.targets.listBuckets();
  const targets = await replication.targets.list();
  return { targets: targets.map((target) => ({ ...target, buckets: buckets.get(target.name) ?? [] })) };
}

function putTarget(
  replication: BucketReplication,
  { name, body }: JsonRequest<z.infer<typeof putTargetBody>>,
): Promise<TargetJson> {
  const key = { id: body.accessKey, secret: body.secretKey };
  const connection = { endpoint: new URL(body.endpoint).origin, region: body.region, key };
  return replication.addTarget(name, connection, body.replace);
}
