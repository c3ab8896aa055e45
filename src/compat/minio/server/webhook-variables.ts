/** Translates MINIO_NOTIFY_WEBHOOK_SETTING[_NAME] into the value of DHT_WEBHOOKS. */
import { webhookDefinitionSchema, type WebhookDefinition } from '../../../common/domain/webhook.ts';
import type { ServerEnvironment } from './server-environment.ts';
import { rejectSetting } from './server-error.ts';

const PREFIX = 'MINIO_NOTIFY_WEBHOOK_';
const VARIABLE = /^MINIO_NOTIFY_WEBHOOK_(?:ENABLE|ENDPOINT|AUTH_TOKEN|QUEUE_DIR|QUEUE_LIMIT|COMMENT)(_.+)?$/;
/** The name in the ARN of a target whose variables have no suffix. */
const DEFAULT_NAME = '_';

/**
 * Returns undefined if no target is enabled. The variables of client certificates stay unused, which rejects them.
 *
 * @throws DhtError DHT_ERR_SETTING_INVALID
 */
export function translateWebhooks(environment: ServerEnvironment, warnings: string[]): string | undefined {
  const matches = Object.keys(environment.variables).map((name) => VARIABLE.exec(name));
  const suffixes = new Set(matches.flatMap((match) => (match === null ? [] : [match[1] ?? ''])));
  const webhooks = [...suffixes].sort().flatMap((suffix) => readWebhook(environment, suffix, warnings) ?? []);
  if (webhooks.length === 0) return undefined;
  if ('DHT_WEBHOOKS' in environment.variables) rejectSetting(`set either ${PREFIX}* or DHT_WEBHOOKS, not both`);
  return JSON.stringify(webhooks);
}

function readWebhook(environment: ServerEnvironment, suffix: string, warnings: string[]): WebhookDefinition | null {
  const take = (setting: string): string | undefined => environment.take(PREFIX + setting + suffix);
  const fields = { name: suffix.slice(1) || DEFAULT_NAME, endpoint: take('ENDPOINT'), authToken: take('AUTH_TOKEN') };
  // Events are always queued on disk, and a comment has no meaning.
  for (const setting of ['QUEUE_DIR', 'COMMENT']) take(setting);
  if (take('QUEUE_LIMIT') !== undefined)
    warnings.push(`${PREFIX}QUEUE_LIMIT${suffix} has no effect; see DHT_EVENT_BACKLOG_LIMIT`);
  if (!environment.takeSwitch(`${PREFIX}ENABLE${suffix}`, false)) {
    warnings.push(`webhook ${fields.name} is disabled, because ${PREFIX}ENABLE${suffix} is not on`);
    return null;
  }
  const { data, error } = webhookDefinitionSchema.safeParse(fields);
  const problems = error?.issues.map(({ path, message }) => `${path.join('.')}: ${message}`) ?? [];
  return data ?? rejectSetting(`invalid ${PREFIX}*${suffix}: ${problems.join('; ')}`);
}
