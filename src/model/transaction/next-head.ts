/** Builds the head that commits a planned change, including its outbox entries. Pure. Source: protocol#outbox. */
import { isDeepStrictEqual } from 'node:util';
import { formatBallot, getBallotWallMs, type Ballot } from '../../common/domain/registers/ballot.ts';
import type { Bucket } from '../buckets/bucket.ts';
import { findNotificationRule, getTargetId } from '../buckets/notification-rules.ts';
import type { Version } from '../records/object-version.ts';
import {
  BUILT_IN_STAMP,
  getLastClientWrite,
  isBuiltIn,
  type ChangeEvent,
  type EventType,
  type Head,
  type PendingChange,
} from '../records/records.ts';
import { formatVersionId, NULL_VERSION_ID, toSeq } from '../records/seq.ts';
import type { Change, NewVersion } from './plans.ts';
import { getModifiedMs } from './write-time.ts';

/** Describes a change to the outbox's consumers. */
export interface EventSource {
  /** A function if the type depends on whether the change created a delete marker. */
  readonly type: EventType | ((change: Change) => EventType);
  /** The canonical user ID of the requester, or null for an anonymous client. */
  readonly principal: string | null;
}

export interface CommitStamp {
  readonly ballot: Ballot;
  /** When the commit was proposed, in Unix milliseconds. */
  readonly nowMs: number;
}

/** Bytes of JSON. A head with more events is spilled to a segment row before the next commit. */
const MAX_HEAD_EVENT_BYTES = 8 * 1024;
/** Bytes of JSON. Keeps a head with one more event within the size limit of a record. */
const MAX_EVENT_METADATA_BYTES = 4 * 1024;
/** The standard headers that MinIO reports as user metadata. */
const EVENT_HEADERS = ['cache-control', 'content-disposition', 'content-encoding', 'content-language'];

export function isOutboxFull({ events }: Head): boolean {
  return events.length > 0 && Buffer.byteLength(JSON.stringify(events)) >= MAX_HEAD_EVENT_BYTES;
}

/**
 * @param head - If its outbox is full, the caller must have spilled the events.
 * @param name - The key's full name, against which notification rules are matched.
 */
export function buildNextHead(
  head: Head,
  bucket: Bucket,
  change: Change,
  source: EventSource | null,
  stamp: CommitStamp,
  name = '',
): Head {
  const { ballot } = stamp;
  const next = change.current;
  const added = next.kind === 'added' ? assignIdentity(next, stamp) : null;
  const current = 'version' in next ? next.version : next.kind === 'unchanged' ? head.current : added;
  const isNullAdded = added?.id === NULL_VERSION_ID;
  // No client asked for a change that has no event, so replication must not follow it.
  const isDiscard = source === null && next.kind !== 'unchanged';
  const committed: Head = {
    current,
    revision: next.kind === 'unchanged' ? head.revision : formatBallot(ballot),
    nullSeq: isNullAdded ? added.seq : head.nullSeq,
    isNullDeleted: isNullAdded ? null : trackNullDeletion(head, change, current),
    isArchivable:
      added === null ? next.kind === 'promoted' || head.isArchivable : expectsArchive(added, change, source),
    isBodyInRow: isBodyInRow(head, change),
    hasAliases: head.hasAliases || (next.kind === 'added' && next.imported !== null && !isNullAdded),
    isAfterDiscard: added?.kind !== 'object' && (isDiscard || head.isAfterDiscard),
    bucket: isBuiltIn(bucket) ? BUILT_IN_STAMP : { id: bucket.id, generation: bucket.generation },
    clientWrite: trackClientWrite(head, change, source),
    pending: added === null ? change.pending : change.pending.map((pending) => recordCompletion(pending, added)),
    events: isOutboxFull(head) ? [] : head.events,
    dirty: head.dirty,
    copy: head.copy !== null && hasSameCopy(head.current, current) ? head.copy : null,
  };
  if (bucket.subscriptions.length === 0 || source === null) return committed;
  const event = describeChange(bucket, change, source, stamp);
  return event === null ? committed : publish(committed, bucket, name, { ...event, ...selectMetadata(bucket, added) });
}

/** Of all that bucket replication copies, only the tags can change within a version. */
function hasSameCopy(before: Version | null, after: Version | null): boolean {
  if (before?.kind !== 'object' || after?.kind !== 'object') return false;
  return before.seq === after.seq && isDeepStrictEqual(before.protection.tags, after.protection.tags);
}

function isBodyInRow(head: Head, { body }: Change): boolean {
  return body === 'current' ? head.isBodyInRow : body === 'row';
}

/**
 * A null version, and the delete marker of an expiration, are usually destroyed while they are current. Leaving them
 * unmarked then saves the tombstone of a row, and otherwise costs one more write of the head.
 */
function expectsArchive({ id }: Version, change: Change, source: EventSource | null): boolean {
  return id !== NULL_VERSION_ID && !isExpiration(change, source);
}

function isExpiration(change: Change, source: EventSource | null): boolean {
  return source !== null && getEventType(source, change).startsWith('LifecycleExpiration:');
}

function trackClientWrite(head: Head, change: Change, source: EventSource | null): Head['clientWrite'] {
  const isClientWrite = source !== null && !isExpiration(change, source);
  return isClientWrite || head.current === null ? null : getLastClientWrite(head);
}

function getEventType({ type }: EventSource, change: Change): EventType {
  return typeof type === 'string' ? type : type(change);
}

function trackNullDeletion(head: Head, { destroyed }: Change, current: Head['current']): Head['isNullDeleted'] {
  if (destroyed?.seq === head.nullSeq) return true;
  return head.current?.seq === head.nullSeq && current?.seq !== head.nullSeq ? false : head.isNullDeleted;
}

/** Returns null if the change concerns no version. */
export function describeChange(
  bucket: Bucket,
  change: Change,
  source: EventSource,
  stamp: CommitStamp,
): ChangeEvent | null {
  const { ballot, nowMs } = stamp;
  const timeMs = getModifiedMs(ballot, nowMs);
  const subject = change.current.kind === 'added' ? assignIdentity(change.current, stamp) : change.subject;
  if (subject === null) return null;
  const content = subject.kind === 'object' ? subject.content : null;
  return {
    seq: toSeq(ballot),
    ...(timeMs !== getBallotWallMs(ballot) && { timeMs }),
    type: getEventType(source, change),
    bucketId: bucket.id,
    versionId: subject.id,
    // The ETag of an SSE-C object that uses AES-CTR or was imported can be a digest of its plaintext.
    object: content && { size: content.size, etag: content.encryption?.kind === 'sse-c' ? '' : content.etag },
    principal: source.principal,
  };
}

/** Reading the metadata of an SSE-C object requires its key, so events leave it out. */
function selectMetadata({ notifications = [] }: Bucket, added: Version | null): Pick<ChangeEvent, 'metadata'> {
  if (notifications.length === 0 || added?.kind !== 'object' || added.content.encryption?.kind === 'sse-c') return {};
  const { contentType, user } = added.metadata;
  const headers = Object.entries(added.metadata.headers).filter(([name]) => EVENT_HEADERS.includes(name));
  const fits = (value: unknown): boolean => Buffer.byteLength(JSON.stringify(value)) <= MAX_EVENT_METADATA_BYTES;
  const metadata = { contentType, user: fits(user) ? user : [] };
  const hasHeaders = headers.length > 0 && fits([metadata.user, headers]);
  return { metadata: hasHeaders ? { ...metadata, headers: Object.fromEntries(headers) } : metadata };
}

export function assignIdentity(version: NewVersion, { ballot, nowMs }: CommitStamp): Version {
  const { draft, isNull, prev, prevModifiedMs, imported } = version;
  const seq = toSeq(ballot);
  const id = imported?.versionId ?? (isNull ? NULL_VERSION_ID : formatVersionId(seq));
  const modifiedMs = imported?.modifiedMs ?? getModifiedMs(ballot, nowMs);
  return { ...draft, seq, id, prev, modifiedMs, ...(prevModifiedMs !== undefined && { prevModifiedMs }) };
}

function recordCompletion(change: PendingChange, { seq, id, prev, modifiedMs }: Version): PendingChange {
  if (change.kind !== 'upload' || change.set.completion !== null) return change;
  return { ...change, set: { ...change.set, completion: { seq, id, prev, modifiedMs } } };
}

/** Returns the IDs of the subscriptions that receive an event of this type. @param name - The key's full name. */
export function listEventSubscriptions(bucket: Bucket, name: string, type: EventType): string[] {
  const key = name.slice(bucket.name.length + 1);
  return bucket.subscriptions.flatMap(({ id, kind }) => {
    if (kind === 'latest-state') return [];
    const webhook = getTargetId(id);
    return webhook === null || findNotificationRule(bucket, webhook, key, type) !== null ? [id] : [];
  });
}

function publish(head: Head, bucket: Bucket, name: string, event: ChangeEvent): Head {
  const subscriptions = listEventSubscriptions(bucket, name, event.type);
  const dirty = { ...head.dirty };
  for (const { id, kind } of bucket.subscriptions) if (kind === 'latest-state') dirty[id] = event.seq;
  const events = subscriptions.length === 0 ? head.events : [...head.events, { ...event, subscriptions }];
  return { ...head, events, dirty };
}
