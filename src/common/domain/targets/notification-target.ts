/**
 * Names the targets of bucket notifications. A target's ID is "NAME" for a webhook and "NAME:TYPE" for a broker. IDs
 * are stored in rules and subscriptions.
 */
export const NOTIFICATION_TARGET_TYPES = ['webhook', 'kafka', 'amqp', 'nats'] as const;
export type NotificationTargetType = (typeof NOTIFICATION_TARGET_TYPES)[number];

/** An ID has at most 64 characters, which is the limit of the peer message that reports backlogs. */
export const NOTIFICATION_TARGET_ID = /^(?:[\w-]{1,64}|[\w-]{1,58}:(?:kafka|amqp|nats))$/;

export function toTargetId({ name, type = 'webhook' }: { readonly name: string; readonly type?: string }): string {
  return type === 'webhook' ? name : `${name}:${type}`;
}

export function getTargetType(id: string): NotificationTargetType {
  return NOTIFICATION_TARGET_TYPES.find((type) => id.endsWith(`:${type}`)) ?? 'webhook';
}

/** For example "webhook thumbnails" or "broker events:kafka". */
export function describeTargetId(id: string): string {
  return `${getTargetType(id) === 'webhook' ? 'webhook' : 'broker'} ${id}`;
}

export function formatTargetArn(id: string): string {
  return `arn:minio:sqs::${id}${id.includes(':') ? '' : ':webhook'}`;
}

/** Returns the target's ID, or null. Any region is accepted, as it is in signatures. */
export function parseTargetArn(arn: string): string | null {
  const [, name = '', type = ''] = /^arn:minio:sqs:[\w-]{0,64}:([\w-]+):(\w+)$/.exec(arn) ?? [];
  const id = toTargetId({ name, type });
  return NOTIFICATION_TARGET_ID.test(id) ? id : null;
}
