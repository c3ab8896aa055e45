/** Validates the events, prefix and suffix of a notification rule or a listener. */
import { MAX_OBJECT_KEY_BYTES } from '../../common/domain/limits.ts';
import { expandEventName, type EventFilter } from '../../model/buckets/notification-rules.ts';
import { invalidArgument } from './s3-request.ts';

/** Every change is compared with each of them. */
const MAX_EVENTS = 100;
/** These never occur: there are no storage tiers, and no counterpart to MinIO's scanner or its lifecycle extensions. */
const IMPOSSIBLE_EVENTS = new Set([
  ...['*', 'Post', 'Completed', 'Delete'].map((name) => `s3:ObjectRestore:${name}`),
  ...['*', 'Failed', 'Complete'].map((name) => `s3:ObjectTransition:${name}`),
  ...['ManyVersions', 'LargeVersions', 'BigPrefix'].map((name) => `s3:Scanner:${name}`),
  ...['s3:ObjectRemoved:DeleteAllVersions', 's3:LifecycleDelMarkerExpiration:Delete'],
  ...['s3:LifecycleTransition', 's3:IntelligentTiering', 's3:ReducedRedundancyLostObject'],
]);
/** MinIO's events for reads and buckets are never sent, but `mc` includes them by default. */
const UNSENT_EVENT =
  /^s3:(?:ObjectAccessed:(?:\*|Get\w*|Head|Attributes)|ObjectRemoved:NoOP|Bucket(?:Created|Removed):\*)$/;

export function isUnsentEvent(name: string): boolean {
  return UNSENT_EVENT.test(name);
}

/**
 * Returns the filter without the wildcards that MinIO allows and that change nothing, as in "*.jpg".
 *
 * @throws S3Error InvalidArgument
 */
export function parseEventFilter(filter: EventFilter): EventFilter {
  const { events } = filter;
  if (events.length > MAX_EVENTS)
    throw invalidArgument('Event', String(events.length), `Too many events (limit ${MAX_EVENTS}).`);
  const [prefix, suffix] = [filter.prefix.replace(/\*$/, ''), filter.suffix.replace(/^\*/, '')];
  for (const name of events)
    if (expandEventName(name).length === 0 && !IMPOSSIBLE_EVENTS.has(name) && !UNSENT_EVENT.test(name))
      throw invalidArgument('Event', name, 'The event is not supported for notifications.');
  if (events.every((name) => UNSENT_EVENT.test(name)))
    throw invalidArgument('Event', events.join(), 'Only changes to objects cause events. Select at least one.');
  for (const [name, value] of Object.entries({ prefix, suffix })) {
    if (Buffer.byteLength(value) > MAX_OBJECT_KEY_BYTES)
      throw invalidArgument(name, value, `The ${name} is limited to ${MAX_OBJECT_KEY_BYTES} bytes.`);
    // MinIO expands it. Matching it literally would silently select nothing.
    if (value.includes('*')) throw invalidArgument(name, value, `The ${name} cannot contain the wildcard "*".`);
  }
  return { events, prefix, suffix };
}
