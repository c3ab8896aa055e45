/** Routes for the webhooks of bucket notifications. All require the admin role. */
import type { Router } from 'express';
import type { WebhookJson, WebhookListJson } from '../../common/domain/api-types.ts';
import { formatWebhookArn, webhookDefinitionSchema } from '../../common/domain/webhook.ts';
import type { Notifications } from '../../model/notifications/notifications.ts';
import type { WebhookSummary } from '../../model/notifications/webhooks.ts';
import type { Authenticator } from '../http/authenticator.ts';
import { requireRole } from '../http/express-app.ts';
import { jsonMiddleware, rejectUnknownParameters, validate } from '../http/json-requests.ts';
import type { RequestIds } from '../http/request-ids.ts';
import { anyObject, putWebhookBody } from '../request-schemas.ts';

export interface WebhookRoutesDeps {
  /** Returns null while the node is starting. */
  readonly notifications: () => Notifications | null;
  readonly access: Authenticator;
  readonly requestIds: RequestIds;
}

export function addWebhookRoutes(router: Router, deps: WebhookRoutesDeps): void {
  const adminOnly = requireRole('admin', deps);
  const json = jsonMiddleware(deps.requestIds, deps.notifications);
  const put = json({ schema: putWebhookBody }, async ({ webhooks }, { name, body: { replace, ...fields } }) =>
    toJson(await webhooks.add(validate(webhookDefinitionSchema, { name, ...fields }), replace)),
  );
  const remove = json({ schema: anyObject }, (notifications, { req, name }) => {
    rejectUnknownParameters(req, []);
    return notifications.webhooks.delete(name);
  });
  const test = json({ schema: anyObject }, async (notifications, { name }) => ({
    status: await notifications.testWebhook(name),
  }));
  router.get('/v1/webhooks', adminOnly, json({ schema: anyObject }, listWebhooks));
  router.put('/v1/webhooks/:name', adminOnly, put);
  router.delete('/v1/webhooks/:name', adminOnly, remove);
  router.post('/v1/webhooks/:name/test', adminOnly, test);
}

async function listWebhooks(notifications: Notifications): Promise<WebhookListJson> {
  const buckets = await notifications.webhooks.listBuckets();
  const webhooks = await notifications.webhooks.list();
  return { webhooks: webhooks.map((webhook) => ({ ...toJson(webhook), buckets: buckets.get(webhook.name) ?? [] })) };
}

function toJson(webhook: WebhookSummary): WebhookJson {
  return { ...webhook, arn: formatWebhookArn(webhook.name) };
}
