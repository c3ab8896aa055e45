/** Validates the events, prefix and suffix of a notification rule or a listener. */
import { MAX_OBJECT_KEY_BYTES } from '../../common/domain/limits.ts';
import { expandEventName, type EventFilter } from '../../model/buckets/notification-rules.ts';
import { invalidArgument } from './s3-request.ts';

/** There are no storage tiers, so these never occur. */
const IMPOSSIBLE_EVENTS = new Set([
  ...['*', 'Post', 'Completed', 'Delete'].map((name) => `s3:ObjectRestore:${name}`),
  ...['s3:ObjectTransition:*', 's3:LifecycleTransition', 's3:IntelligentTiering', 's3:ReducedRedundancyLostObject'],
]);
/** MinIO's events for reads and buckets are never sent, but `mc` includes them by default. */
const UNSENT_EVENT = /^s3:(?:ObjectAccessed:(?:\*|Get|Head)|Bucket(?:Created|Removed):\*)$/;

/** @throws S3Error InvalidArgument */
export function checkEventFilter({ events, prefix, suffix }: EventFilter): void {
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
}
