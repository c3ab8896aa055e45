/** Response bodies that describe webhooks and message brokers. See schema-parts.ts. */
import * as z from 'zod';
import { int, lostNames, string, strings, type InferJson } from './schema-parts.ts';

export const webhookSchema = z.object({
  name: string.describe('For a broker, NAME:kafka, NAME:amqp or NAME:nats.'),
  arn: string.describe('The destination to name in notification rules.'),
  endpoint: string,
  hasAuthToken: z.boolean(),
  hasCa: z.boolean(),
  source: z.enum(['api', 'settings']),
});
export type WebhookJson = InferJson<typeof webhookSchema>;

export const webhookListSchema = z.object({
  webhooks: z.array(
    webhookSchema.extend({
      buckets: strings.describe('The buckets whose rules name it.'),
      lastError: string.optional().describe("Why this node's latest delivery failed, if that was within two minutes."),
    }),
  ),
  lost: lostNames,
});

export const webhookTestSchema = z.object({
  status: int.nullable().describe("The HTTP status of the receiver's response. Null for a broker."),
});
