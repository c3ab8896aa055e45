/** Cluster-wide figures for the console. Only the admin role may see the names of buckets. */
import type { Router } from 'express';
import type {
  FsckResultsJson,
  FsckSummaryJson,
  ReplicationLagJson,
  WebhookLagJson,
} from '../../common/domain/api-types.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { createAdminUser, ROOT_USER } from '../../model/access/principal.ts';
import type { ObjectModel } from '../../model/object-model.ts';
import { addBacklogs, buildActivityView, type ClusterActivity } from '../../node/status/activity.ts';
import type { NodeService } from '../../node/status/node-service.ts';
import type { Authenticator } from '../http/authenticator.ts';
import { methodNotAllowed, requireRole } from '../http/express-app.ts';
import { jsonMiddleware, requireStarted } from '../http/json-requests.ts';
import type { RequestIds } from '../http/request-ids.ts';
import { coalesce } from './coalesce.ts';

export interface ActivityRoutesDeps {
  readonly node: () => NodeService | null;
  readonly store: ObjectModel;
  readonly clock: Clock;
  readonly requestIds: RequestIds;
  readonly access: Authenticator;
}

export function addActivityRoutes(router: Router, deps: ActivityRoutesDeps): void {
  const { requestIds, clock, store } = deps;
  const jsonHandler = jsonMiddleware(requestIds, deps.node);
  const addRoute = (path: string, role: 'viewer' | 'admin', load: () => Promise<unknown>): void => {
    router
      .route(path)
      .all(requireRole(role, deps))
      .get(jsonHandler({}, coalesce(clock, load)))
      .all(methodNotAllowed('GET, HEAD', requestIds));
  };
  const fetchActivity = (): Promise<ClusterActivity> => requireStarted(deps.node()).fetchActivity();
  addRoute('/v1/activity', 'viewer', async () => buildActivityView(await fetchActivity(), clock.wallNow()));
  addRoute('/v1/activity/replication', 'admin', async () => await listReplicationLag(store, await fetchActivity()));
  addRoute('/v1/activity/webhooks', 'admin', async () => listWebhookLag(await fetchActivity()));
  addRoute('/v1/fsck/summary', 'viewer', async () => redactResults(await store.fsckResults.read()));
}

async function listReplicationLag(store: ObjectModel, activity: ClusterActivity): Promise<ReplicationLagJson> {
  const backlogs = Map.groupBy(activity.backlogs, ({ bucket }) => bucket);
  const all = await store.buckets.listFor(
    createAdminUser(ROOT_USER),
    ({ name, replication }) => ({ name, target: replication?.destination.target }),
    () => true,
  );
  const buckets = all.flatMap(({ name, target }) =>
    target === undefined ? [] : [{ name, target, ...addBacklogs(backlogs.get(name) ?? []) }],
  );
  return { buckets: buckets.sort((a, b) => b.lagSeconds - a.lagSeconds), missingNodes: activity.missingNodes };
}

function listWebhookLag({ webhookBacklogs, missingNodes }: ClusterActivity): WebhookLagJson {
  const byWebhook = Map.groupBy(webhookBacklogs, ({ webhook }) => webhook);
  return { webhooks: Array.from(byWebhook, ([name, backlogs]) => ({ name, ...addBacklogs(backlogs) })), missingNodes };
}

function redactResults({ lastRun, lastFullRun, damaged }: FsckResultsJson): FsckSummaryJson {
  const summary = { damaged, lastFullRunAt: lastFullRun?.finishedAt ?? null };
  if (lastRun === null) return { ...summary, lastRun };
  const { prefix, bytes: _, ...counts } = lastRun;
  return { ...summary, lastRun: { ...counts, isFull: prefix === '' } };
}
