/** Reads everything about a version in the source except its data. */
import { hash } from 'node:crypto';
import type { StoredVersionJson } from '../../../common/domain/import-state.ts';
import type { HttpResponse } from '../../../common/ports/http-client.ts';
import { unquote, type ListedVersion } from '../../../common/s3-client/listing.ts';
import type { Fields, Message } from '../../../common/s3-client/s3-client.ts';
import { isResponse, S3Error } from '../../../common/s3-client/s3-error.ts';
import { encodeComponent } from '../../../common/s3-client/signing.ts';
import { getChildText, type XmlElement } from '../../../common/s3-client/xml-response.ts';
import { ImportError, type ImportRun } from './run.ts';

export interface SourceBucket {
  readonly name: string;
  readonly isVersioned: boolean;
  readonly hasObjectLock: boolean;
  /** Also true for dht, which has MinIO's routes. */
  readonly isMinio: boolean;
  /** ACLs have no effect, and the bucket policy applies only to anonymous clients. */
  readonly hasMinioAccessRules: boolean;
  /** There are no tags or ACLs, and a request for them returns the object itself. */
  readonly ignoresSubresources: boolean;
}

export type Protection = Pick<NonNullable<StoredVersionJson['object']>, 'tags' | 'retention' | 'legalHold'>;

export interface SourceObject extends ListedVersion {
  /** Addresses the version in the source, with the SSE-C key if it needs one. */
  readonly request: Required<Omit<Message, 'body'>>;
  /** The response to HeadObject. */
  readonly headers: HttpResponse['headers'];
  readonly protection: Protection;
}

export const SSE_HEADER = 'x-amz-server-side-encryption';
const CHECKSUM_MODE = { 'x-amz-checksum-mode': 'ENABLED' };
/** Of AWS, Ceph and SeaweedFS. */
const NO_LOCK_CODES = [
  'NoSuchObjectLockConfiguration',
  'ObjectLockConfigurationNotFoundError',
  'NoSuchObjectLegalHold',
];
const METADATA_HEADER =
  /^(?:x-amz-(?:meta|website)-|(?:content-(?:type|encoding|disposition|language)|cache-control|expires)$)/;

export function addressVersion(bucket: SourceBucket, { key, versionId }: ListedVersion): SourceObject['request'] {
  const query = bucket.isVersioned || versionId !== 'null' ? { versionId } : {};
  return { path: `${bucket.name}/${key}`, query, headers: {} };
}

export async function readSourceObject(
  run: ImportRun,
  bucket: SourceBucket,
  listed: ListedVersion,
): Promise<SourceObject> {
  const address = addressVersion(bucket, listed);
  const { request, headers } = await headWithAnyKey(run, address);
  const etag = unquote(headers.get('etag') ?? '');
  // The listed ETag of an encrypted object may differ from the one that clients see.
  // SeaweedFS lists an empty object without one.
  const isSameContent = etag === listed.etag || listed.etag === '' || isEncrypted(headers);
  const newerByMs = Date.parse(headers.get('last-modified') ?? '') - listed.modifiedMs;
  // rclone lists the time at which an upload ended, but returns the time at which it started.
  if (!isSameContent || newerByMs >= 1000 || (newerByMs <= -1000 && etag !== listed.etag))
    throw new ImportError('it changed in the source during the import; run the command again');
  const size = Number(headers.get('content-length') ?? listed.size);
  const protection = await readProtection(run, bucket, address);
  if (isIncomplete(protection, headers))
    throw new ImportError('it has tags or a lock that the source does not return on request');
  return { ...listed, etag, size, request, headers, protection };
}

/** Returns whether HeadObject reveals tags or a lock that their own requests reported as unset or unsupported. */
function isIncomplete({ tags, retention, legalHold }: Protection, headers: HttpResponse['headers']): boolean {
  return (
    (tags.length === 0 && Number(headers.get('x-amz-tagging-count')) > 0) ||
    (retention === null && (headers.get('x-amz-object-lock-mode') ?? '') !== '') ||
    (legalHold !== 'ON' && headers.get('x-amz-object-lock-legal-hold') === 'ON')
  );
}

export function isEncrypted(headers: HttpResponse['headers']): boolean {
  return headers.has(SSE_HEADER) || headers.has(`${SSE_HEADER}-customer-algorithm`);
}

/** Returns the user metadata and content headers, sorted by name. */
export function pickMetadata(headers: HttpResponse['headers']): Fields {
  const entries = [...headers].filter(([name]) => METADATA_HEADER.test(name));
  return Object.fromEntries(entries.toSorted(([a], [b]) => (a < b ? -1 : 1)));
}

/** Returns the request headers that set the tags and lock. Equal protections have equal headers. */
export function toProtectionHeaders({ tags, retention, legalHold }: Protection): Fields {
  const tagging = tags.map((tag) => tag.map(encodeComponent).join('=')).toSorted();
  return {
    ...(tags.length > 0 && { 'x-amz-tagging': tagging.join('&') }),
    ...(retention !== null && {
      'x-amz-object-lock-mode': retention.mode,
      'x-amz-object-lock-retain-until-date': new Date(retention.untilMs).toISOString(),
    }),
    ...(legalHold === 'ON' && { 'x-amz-object-lock-legal-hold': legalHold }),
  };
}

/** S3 does not tell which SSE-C key an object needs, so each is tried. */
async function headWithAnyKey(
  { source, customerKeys }: ImportRun,
  address: SourceObject['request'],
): Promise<Pick<SourceObject, 'request' | 'headers'>> {
  for (const key of [null, ...customerKeys]) {
    const request = { ...address, headers: key === null ? {} : toCustomerKeyHeaders(key) };
    try {
      const response = await source.send('HEAD', { ...request, headers: { ...request.headers, ...CHECKSUM_MODE } });
      return { request, headers: response.headers };
    } catch (error) {
      if (!isResponse(error, 400) && !(key !== null && isResponse(error, 403))) throw error;
    }
  }
  throw new ImportError('the source refuses to read it; if it uses SSE-C, pass its key with --sse-c-key-file');
}

function toCustomerKeyHeaders(key: Buffer): Fields {
  return {
    [`${SSE_HEADER}-customer-algorithm`]: 'AES256',
    [`${SSE_HEADER}-customer-key`]: key.toString('base64'),
    [`${SSE_HEADER}-customer-key-md5`]: hash('md5', key, 'base64'),
  };
}

/** HeadObject silently omits what the access key may not read, whereas these requests fail. */
async function readProtection(
  { source }: ImportRun,
  bucket: SourceBucket,
  address: SourceObject['request'],
): Promise<Protection> {
  const read = (subresource: string, rootName: string): Promise<XmlElement | null> =>
    source
      .sendForXml(rootName, 'GET', { ...address, query: { ...address.query, [subresource]: '' } })
      .catch((error: unknown) => {
        const isUnset = error instanceof S3Error && NO_LOCK_CODES.includes(error.code);
        if (isUnset || isResponse(error, 501)) return null;
        throw error;
      });
  const [tagging, retention, legalHold] = await Promise.all([
    bucket.ignoresSubresources ? null : read('tagging', 'Tagging'),
    bucket.hasObjectLock ? read('retention', 'Retention') : null,
    bucket.hasObjectLock ? read('legal-hold', 'LegalHold') : null,
  ]);
  const tags = tagging?.children.flatMap(({ children }) => children) ?? [];
  return {
    tags: tags.map((tag) => [getChildText(tag, 'Key'), getChildText(tag, 'Value')]),
    retention: retention && parseRetention(retention),
    legalHold: legalHold && getChildText(legalHold, 'Status'),
  };
}

function parseRetention(root: XmlElement): Protection['retention'] {
  const mode = getChildText(root, 'Mode');
  if (mode === '') return null;
  const untilMs = Date.parse(getChildText(root, 'RetainUntilDate'));
  if (Number.isNaN(untilMs)) throw new ImportError('source: the retention has no valid date');
  return { mode, untilMs };
}
