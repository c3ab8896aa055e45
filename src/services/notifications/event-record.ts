/** The JSON of an event, with MinIO's names. Source: [S3] "Event message structure". */
import { encodeComponent } from '../../common/s3-client/signing.ts';
import { decodeHeaderText } from '../../common/domain/http/header-text.ts';
import type { Bucket } from '../../model/buckets/bucket.ts';
import { isProtectedEtag, type Ciphers } from '../../model/encryption/object-cipher.ts';
import { getEventTimeMs, type ChangeEvent } from '../../model/records/records.ts';
import { NULL_VERSION_ID } from '../../model/records/seq.ts';

export interface EventRecordDeps {
  readonly ciphers: Pick<Ciphers, 'revealEtag'>;
  readonly region: string;
  /** Returns the user name for a canonical user ID. */
  readonly getDisplayName: (id: string) => Promise<string>;
}

export interface EventContext {
  readonly bucket: Bucket;
  readonly key: string;
  /** The ID of the rule that selects the event, or "". */
  readonly configurationId: string;
  /** Targets get the key with query escaping, as in AWS's events. MinIO's clients expect a listener's key as it is. */
  readonly encodesKey: boolean;
}

/** @throws DhtError if a user or the keyring cannot be read. */
export async function buildEventRecord(
  deps: EventRecordDeps,
  context: EventContext,
  event: ChangeEvent,
): Promise<object> {
  const { bucket, configurationId } = context;
  const principalId = await getRequester(deps, event);
  return {
    eventVersion: '2.0',
    eventSource: 'minio:s3',
    awsRegion: deps.region,
    eventTime: new Date(getEventTimeMs(event)).toISOString(),
    eventName: `s3:${event.type}`,
    userIdentity: { principalId },
    // Requests are not recorded. The fields are present for consumers with a strict schema.
    requestParameters: { principalId, region: deps.region, sourceIPAddress: '' },
    responseElements: { 'x-amz-id-2': '', 'x-amz-request-id': '' },
    s3: {
      s3SchemaVersion: '1.0',
      configurationId,
      bucket: {
        name: bucket.name,
        ownerIdentity: { principalId: await deps.getDisplayName(bucket.owner) },
        arn: `arn:aws:s3:::${bucket.name}`,
      },
      object: await describeObject(deps, context, event),
    },
    source: { host: '', port: '', userAgent: '' },
  };
}

async function getRequester({ getDisplayName }: EventRecordDeps, { type, principal }: ChangeEvent): Promise<string> {
  if (principal !== null) return await getDisplayName(principal);
  return type.startsWith('LifecycleExpiration:') ? 'dht:lifecycle' : 'anonymous';
}

async function describeObject(
  { ciphers }: EventRecordDeps,
  { bucket, key, encodesKey }: EventContext,
  { type, object, metadata, versionId, seq }: ChangeEvent,
): Promise<object> {
  const content = /^(?:ObjectRemoved|LifecycleExpiration):/.test(type) ? null : object;
  const stored = content?.etag ?? '';
  const eTag = isProtectedEtag(stored) ? await ciphers.revealEtag(`${bucket.name}/${key}`, stored) : stored;
  return {
    key: encodesKey ? encodeComponent(key).replaceAll('%20', '+') : key,
    ...(content !== null && { size: content.size }),
    ...(eTag !== '' && { eTag }),
    ...(metadata && describeMetadata(metadata)),
    ...(versionId !== NULL_VERSION_ID && { versionId }),
    sequencer: seq.toUpperCase(),
  };
}

function describeMetadata({ contentType, user, headers = {} }: NonNullable<ChangeEvent['metadata']>): object {
  const fields = [
    ...user.map(([name, value]) => [capitalize(`x-amz-meta-${name}`), value] as const),
    ...Object.entries(headers),
    ['content-type', contentType] as const,
  ];
  const userMetadata = Object.fromEntries(fields.map(([name, value]) => [name, decodeHeaderText(value)]));
  return { contentType: decodeHeaderText(contentType), userMetadata };
}

function capitalize(header: string): string {
  return header.replace(/(?<=^|-)[a-z]/g, (letter) => letter.toUpperCase());
}
