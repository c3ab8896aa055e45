/** Reads the webhooks of DHT_WEBHOOKS and --webhooks-file. */
import { z } from 'zod';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { parseJsonSetting } from '../../common/domain/json-setting.ts';
import { webhookDefinitionSchema, type WebhookDefinition } from '../../common/domain/webhook.ts';
import type { NodeSettings } from '../config/settings.ts';

const MAX_FILE_BYTES = 1024 * 1024;

/** @throws DhtError DHT_ERR_SETTING_INVALID. The message never includes a token. */
export async function loadDeclaredWebhooks(
  { webhooks, webhooksFile }: Pick<NodeSettings, 'webhooks' | 'webhooksFile'>,
  files: { readonly read: (file: string, maxBytes: number) => Promise<Buffer> },
): Promise<readonly WebhookDefinition[]> {
  const fileText = webhooksFile === null ? null : (await files.read(webhooksFile, MAX_FILE_BYTES)).toString('utf8');
  const all = [...parseWebhooks('DHT_WEBHOOKS', webhooks), ...parseWebhooks('--webhooks-file', fileText)];
  const duplicate = all.find(({ name }, index) => all.findIndex((other) => other.name === name) < index);
  if (duplicate === undefined) return all;
  throw new DhtError('DHT_ERR_SETTING_INVALID', `webhook ${duplicate.name} is declared more than once`);
}

function parseWebhooks(source: string, text: string | null): readonly WebhookDefinition[] {
  return text === null ? [] : parseJsonSetting(source, z.array(webhookDefinitionSchema), text);
}
