/** Source: [S3] PutBucketNotificationConfiguration, "Object key name filtering". */
import { hash } from 'node:crypto';
import { NOTIFICATION_TARGET_TYPES, parseTargetArn } from '../../../common/domain/targets/notification-target.ts';
import type { NotificationRule } from '../../../model/buckets/notification-rules.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { createGetHandler, readConfiguration } from '../bucket-configuration.ts';
import { parseEventFilter } from '../event-filter.ts';
import { invalidArgument, type ResourceHandler } from '../s3-request.ts';
import type { XmlElement, XmlNode } from '../xml.ts';

const ARN_FORM = `arn:minio:sqs::NAME:${NOTIFICATION_TARGET_TYPES.join('|')}`;
const MAX_ID_LENGTH = 255;
/** Each event in a key's head lists the targets that are waiting for it. */
const MAX_TARGETS = 10;
/** All bucket settings share one size-limited record. */
const MAX_CONFIG_BYTES = 16 * 1024;
/** `mc event add --ignore-existing` reports success if an error contains exactly the second sentence. */
const DUPLICATE_RULE_MESSAGE =
  'The rule already exists. An object key name filtering rule defined with overlapping prefixes, overlapping ' +
  'suffixes, or overlapping combinations of prefixes and suffixes for the same event types.';

export const getBucketNotificationConfiguration = createGetHandler(({ notifications = [] }) => [
  'NotificationConfiguration',
  notifications.map(formatRule),
]);

export const putBucketNotificationConfiguration: ResourceHandler = async (request, _authz, bucket) => {
  const root = await readConfiguration(request, 'NotificationConfiguration', bucket);
  const rules = parseNotificationRules(root);
  await request.checkRuleEffects(bucket, { notifications: rules });
  await request.service.notifications.configure(bucket, rules);
  request.respond(200);
};

/** @throws S3Error */
export function parseNotificationRules(root: XmlElement): readonly NotificationRule[] {
  const rules = root.childrenNamed('QueueConfiguration').map(parseRule);
  checkRules(rules);
  return rules;
}

function parseRule(element: XmlElement): NotificationRule {
  const arn = element.childText('Queue') ?? '';
  const webhook = parseTargetArn(arn);
  if (webhook === null) throw invalidArgument('Queue', arn, `The ARN must have the form ${ARN_FORM}.`);
  const events = [...new Set(element.childrenNamed('Event').map(({ text }) => text))];
  const keyFilter = parseKeyFilter(element.child('Filter')?.child('S3Key') ?? null);
  const rule = { webhook, arn, ...parseEventFilter({ events, ...keyFilter }) };
  const id = element.childText('Id') ?? '';
  if (id.length > MAX_ID_LENGTH) throw invalidArgument('Id', id, `A rule ID has at most ${MAX_ID_LENGTH} characters.`);
  // A derived ID stays the same when a script writes the same rule again.
  return { id: id || hash('sha256', JSON.stringify(rule), 'hex').slice(0, 16), ...rule };
}

function parseKeyFilter(filter: XmlElement | null): Pick<NotificationRule, 'prefix' | 'suffix'> {
  const values = new Map<string, string>();
  for (const rule of filter?.childrenNamed('FilterRule') ?? []) {
    const name = (rule.childText('Name') ?? '').toLowerCase();
    if (name !== 'prefix' && name !== 'suffix')
      throw invalidArgument('Name', name, 'The filter rule name must be either prefix or suffix.');
    if (values.has(name)) throw invalidArgument('Name', name, `Cannot specify more than one ${name} rule in a filter.`);
    values.set(name, rule.childText('Value') ?? '');
  }
  return { prefix: values.get('prefix') ?? '', suffix: values.get('suffix') ?? '' };
}

function checkRules(rules: readonly NotificationRule[]): void {
  if (Buffer.byteLength(JSON.stringify(rules)) > MAX_CONFIG_BYTES)
    throw new S3Error('MaxMessageLengthExceeded', `The notification rules are limited to ${MAX_CONFIG_BYTES} bytes.`);
  if (new Set(rules.map(({ webhook }) => webhook)).size > MAX_TARGETS)
    throw new S3Error('InvalidArgument', `A bucket can send events to at most ${MAX_TARGETS} targets.`);
  // As in MinIO, and unlike on AWS, rules may overlap. A target still gets each event once.
  if (new Set(rules.map(toComparable)).size < rules.length)
    throw new S3Error('InvalidArgument', DUPLICATE_RULE_MESSAGE);
}

/** Ignores the IDs, the order of the events and the region in the ARN. */
function toComparable({ webhook, events, prefix, suffix }: NotificationRule): string {
  return JSON.stringify([webhook, events.toSorted(), prefix, suffix]);
}

function formatRule({ id, arn, events, prefix, suffix }: NotificationRule): XmlNode {
  const filterRules = Object.entries({ prefix, suffix })
    .filter(([, value]) => value !== '')
    .map(([name, value]): XmlNode => [
      'FilterRule',
      [
        ['Name', name],
        ['Value', value],
      ],
    ]);
  return [
    'QueueConfiguration',
    [
      ['Id', id],
      ['Queue', arn],
      ...events.map((name): XmlNode => ['Event', name]),
      filterRules.length === 0 ? null : ['Filter', [['S3Key', filterRules]]],
    ],
  ];
}
