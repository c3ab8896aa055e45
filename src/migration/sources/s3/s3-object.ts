/** Reads a version from an S3 server. */
import { hash } from 'node:crypto';
import type { HttpClientResponse } from '../../../common/ports/http-client.ts';
import { unquote, type ListedVersion } from '../../../common/s3-client/listing.ts';
import { SSE_HEADER, type Fields, type Message } from '../../../common/s3-client/s3-client.ts';
import { isResponse, isTransient, S3ClientError } from '../../../common/s3-client/s3-error.ts';
import { acceptStoredEncoding, headStoredObject } from '../../../common/s3-client/stored-object.ts';
import { getChildText, type ResponseElement } from '../../../common/s3-client/xml-response.ts';
import { lacksOperation } from '../../copy/bucket-settings.ts';
import type { Endpoint } from '../../copy/endpoint.ts';
import { isEncrypted } from '../../copy/object-headers.ts';
import { countGrants } from '../../copy/omissions.ts';
import { ImportError, PartLayoutError } from '../../copy/run.ts';
import type { DataSelector, Protection, SourceData, SourceObject } from '../../copy/source.ts';

export interface S3Bucket {
  readonly endpoint: Endpoint;
  readonly customerKeys: readonly Buffer[];
  readonly isVersioned: boolean;
  readonly hasObjectLock: boolean;
  /** By subresource, once known: the server does not have it, and returns the object itself. */
  readonly isIgnored: Map<string, boolean>;
}

/** Addresses a version, with the SSE-C key if it needs one. */
type Address = Required<Omit<Message, 'body'>>;

interface Head {
  readonly request: Address;
  /** The response to HeadObject. */
  readonly headers: HttpClientResponse['headers'];
}

const CHECKSUM_MODE = { 'x-amz-checksum-mode': 'ENABLED' };
/** Of AWS, Ceph and SeaweedFS. */
const NO_LOCK_CODES = [
  'NoSuchObjectLockConfiguration',
  'ObjectLockConfigurationNotFoundError',
  'NoSuchObjectLegalHold',
];

export function addressVersion({ isVersioned }: S3Bucket, { bucket, key, versionId }: ListedVersion): Address {
  const query = isVersioned || versionId !== 'null' ? { versionId } : {};
  return { path: `${bucket}/${key}`, query, headers: {} };
}

export async function readS3Object(bucket: S3Bucket, listed: ListedVersion): Promise<SourceObject> {
  const address = addressVersion(bucket, listed);
  const { request, headers } = await headWithAnyKey(bucket, address, listed.size);
  const head = { request: { ...request, headers: { ...request.headers, ...acceptStoredEncoding(headers) } }, headers };
  const etag = unquote(headers.get('etag') ?? '');
  // The listed ETag of an encrypted object may differ from the one that clients see.
  // SeaweedFS lists an empty object without one.
  const isSameContent = etag === listed.etag || listed.etag === '' || isEncrypted(headers);
  const newerByMs = Date.parse(headers.get('last-modified') ?? '') - listed.modifiedMs;
  // rclone lists the time at which an upload ended, but returns the time at which it started.
  if (!isSameContent || newerByMs >= 1000 || (newerByMs <= -1000 && etag !== listed.etag))
    throw new ImportError('it changed in the source during the import; run the command again');
  const size = Number(headers.get('content-length') ?? listed.size);
  for (const subresource of ['tagging', 'acl']) await probeSubresource(bucket, head, subresource);
  const protection = await readProtection(bucket, address);
  if (isIncomplete(protection, headers))
    throw new ImportError('it has tags or a lock that the source does not return on request');
  const { endpoint } = bucket;
  // MinIO has no object ACLs.
  const hasAcl = headers.get('server') !== 'MinIO' && bucket.isIgnored.get('acl') !== true;
  return {
    ...listed,
    etag,
    size,
    headers,
    protection,
    customerKey: request.headers,
    countParts: () => countParts(endpoint, head.request),
    open: (selector) => openData(endpoint, head, selector),
    ...(hasAcl && { countGrants: () => countGrants(endpoint, request) }),
  };
}

/** Streams the response, because it may be the object. */
async function probeSubresource({ endpoint, isIgnored }: S3Bucket, head: Head, name: string): Promise<void> {
  if (isIgnored.has(name)) return;
  const message = { ...head.request, query: { ...head.request.query, [name]: '' } };
  const response = await endpoint.download(message).catch((error: unknown) => {
    if (error instanceof S3ClientError && !isTransient(error)) return null;
    throw error;
  });
  response?.body.cancel();
  const isSame = (header: string): boolean => response?.headers.get(header) === head.headers.get(header);
  isIgnored.set(name, head.headers.has('etag') && isSame('etag') && isSame('content-type'));
}

async function countParts(endpoint: Endpoint, request: Address): Promise<number | null> {
  try {
    const { headers } = await endpoint.send('HEAD', { ...request, query: { ...request.query, partNumber: '1' } });
    return Number(headers.get('x-amz-mp-parts-count')) || null;
  } catch (error) {
    if (error instanceof S3ClientError && !isTransient(error)) return null;
    throw error;
  }
}

async function openData(endpoint: Endpoint, head: Head, selector?: DataSelector): Promise<SourceData> {
  const { path, query } = head.request;
  const part = selector !== undefined && 'partNumber' in selector ? { partNumber: String(selector.partNumber) } : null;
  const range =
    selector !== undefined && 'first' in selector ? { range: `bytes=${selector.first}-${selector.last}` } : null;
  try {
    const message = { path, query: { ...query, ...part }, headers: { ...head.request.headers, ...range } };
    const { status, headers, body } = await endpoint.download(message);
    const isChanged = headers.get('etag') !== head.headers.get('etag');
    if (isChanged || (range !== null && status !== 206)) {
      body.cancel();
      throw new ImportError(
        isChanged
          ? 'it changed in the source during the import; run the command again'
          : 'source: it ignores range requests, which an object of over 5 GiB needs',
      );
    }
    const [, first = 0, last] = /^bytes (\d+)-(\d+)/.exec(headers.get('content-range') ?? '') ?? [];
    // Google sends a large compressed object without Content-Length.
    const end = last === undefined ? Number(head.headers.get('content-length')) : Number(last) + 1;
    return { offset: Number(first), size: Number(headers.get('content-length') ?? end - Number(first)), body };
  } catch (error) {
    if (isResponse(error, 400, 416) && error.code.startsWith('InvalidPart')) throw new PartLayoutError(error.message);
    // MinIO cannot return an empty last part. If the part was not empty, dht rejects the total size.
    if (part === null || !isResponse(error, 416)) throw error;
    return { offset: 0, size: 0, body: { next: () => Promise.resolve(null), cancel: () => undefined } };
  }
}

/** Returns whether HeadObject reveals tags or a lock that their own requests reported as unset or unsupported. */
function isIncomplete({ tags, retention, legalHold }: Protection, headers: HttpClientResponse['headers']): boolean {
  return (
    (tags.length === 0 && Number(headers.get('x-amz-tagging-count')) > 0) ||
    (retention === null && (headers.get('x-amz-object-lock-mode') ?? '') !== '') ||
    (legalHold !== 'ON' && headers.get('x-amz-object-lock-legal-hold') === 'ON')
  );
}

/** S3 does not tell which SSE-C key an object needs, so each is tried. */
async function headWithAnyKey({ endpoint, customerKeys }: S3Bucket, address: Address, size: number): Promise<Head> {
  for (const key of [null, ...customerKeys]) {
    const request = { ...address, headers: key === null ? {} : toCustomerKeyHeaders(key) };
    try {
      const message = { ...request, headers: { ...request.headers, ...CHECKSUM_MODE } };
      return { request, headers: await headStoredObject(endpoint, message, size) };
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
export async function readProtection(bucket: S3Bucket, address: Address): Promise<Protection> {
  const read = (subresource: string, rootName: string): Promise<ResponseElement | null> =>
    bucket.endpoint
      .sendForXml(rootName, 'GET', { ...address, query: { ...address.query, [subresource]: '' } })
      .catch((error: unknown) => {
        const isUnset = error instanceof S3ClientError && NO_LOCK_CODES.includes(error.code);
        if (isUnset || (subresource === 'tagging' ? lacksOperation(error) : isResponse(error, 501))) return null;
        throw error;
      });
  const [tagging, retention, legalHold] = await Promise.all([
    bucket.isIgnored.get('tagging') === true ? null : read('tagging', 'Tagging'),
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

function parseRetention(root: ResponseElement): Protection['retention'] {
  const mode = getChildText(root, 'Mode');
  if (mode === '') return null;
  const untilMs = Date.parse(getChildText(root, 'RetainUntilDate'));
  if (Number.isNaN(untilMs)) throw new ImportError('source: the retention has no valid date');
  return { mode, untilMs };
}
