/** Streams the data of a version from the source to dht, and verifies it. */
import { createHash, hash } from 'node:crypto';
import pMap from 'p-map';
import { DIGEST_ALGORITHMS, EMPTY_SHA256 } from '../../common/domain/bodies/digests.ts';
import type { HttpClientResponse } from '../../common/ports/http-client.ts';
import { unquote } from '../../common/s3-client/listing.ts';
import { MAX_PART_COUNT, splitIntoParts, uploadMultipart } from '../../common/s3-client/multipart.ts';
import { formatCompletion, SSE_HEADER, type Fields, type Message } from '../../common/s3-client/s3-client.ts';
import { ignoreStatus } from '../../common/s3-client/s3-error.ts';
import { getChildText } from '../../common/s3-client/xml-response.ts';
import { keepsEncryption } from './encryption-check.ts';
import { readState } from './import-state.ts';
import { isEncrypted, pickMetadata, toProtectionHeaders } from './object-headers.ts';
import { ensureKmsKey, ImportError, PartLayoutError, retry, type ImportRun } from './run.ts';
import type { DataSelector, SourceData, SourceObject } from './source.ts';

interface SentPart {
  /** Of the bytes that the source returned, in hex. */
  readonly sha256: string;
  /** Where the source says that these bytes start in the object. */
  readonly offset: number;
  readonly size: number;
  /** The response headers of dht. */
  readonly headers: HttpClientResponse['headers'];
}

/** Also the limit of a part. */
export const MAX_PUT_BYTES = 5 * 2 ** 30;
const MIN_RANGE_BYTES = 64 * 2 ** 20;
const PART_CONCURRENCY = 4;

/**
 * Copies a version. Returns the SHA-256 of each part, or of the whole object if it has no parts.
 *
 * @param identity - The headers that set the version's time and predecessor.
 */
export async function copyData(run: ImportRun, object: SourceObject, identity: Fields): Promise<string[]> {
  const headers = await buildObjectHeaders(run, object);
  const commit = { ...identity, 'x-amz-dht-etag': object.etag };
  try {
    const parts = await findParts(object);
    if (parts !== null) return await copyParts(run, object, parts, headers, commit);
  } catch (error) {
    if (!(error instanceof PartLayoutError)) throw error;
  }
  if (object.size > MAX_PUT_BYTES) return await copyParts(run, object, splitIntoRanges(object.size), headers, commit);
  const { path } = addressCopy(object);
  const { versionId } = object;
  const message = {
    query: { 'dht-import': '', versionId },
    headers: { ...headers, ...commit, ...pickDigests(object) },
  };
  return [(await pipe(run, object, { path, ...message })).sha256];
}

/** Reads a version that `isCheckedOnWrite` into memory, with the headers of its ImportObject request. */
export async function loadObject(
  run: ImportRun,
  object: SourceObject,
  identity: Fields,
): Promise<{ readonly headers: Fields; readonly data: Buffer }> {
  const headers = await buildObjectHeaders(run, object);
  const { body } = await object.open();
  const chunks: Buffer[] = [];
  for (let chunk = await body.next(); chunk !== null; chunk = await body.next()) chunks.push(chunk);
  return {
    headers: { ...headers, ...identity, 'x-amz-dht-etag': object.etag, ...pickDigests(object) },
    data: chunks.length === 1 && chunks[0] !== undefined ? chunks[0] : Buffer.concat(chunks),
  };
}

/** Addresses the version in dht, with the SSE-C key if it needs one. */
export function addressCopy({
  bucket,
  key,
  versionId,
  customerKey = {},
}: SourceObject): Required<Omit<Message, 'body'>> {
  return { path: `${bucket}/${key}`, query: { versionId }, headers: customerKey };
}

/** Returns whether dht rejects damaged data of this version before it commits. */
export function isCheckedOnWrite({ etag, headers, size }: Pick<SourceObject, 'etag' | 'headers' | 'size'>): boolean {
  // Google has no MD5 of a composite object, whatever its ETag looks like.
  const hasMd5 = headers.get('x-goog-hash')?.includes('md5=') !== false;
  return hasMd5 && !isEncrypted(headers) && /^[0-9a-f]{32}$/.test(etag) && size <= MAX_PUT_BYTES;
}

/** Returns the upload ID. */
export async function createUpload({ target }: ImportRun, path: string, headers: Fields = {}): Promise<string> {
  const message = { path, query: { 'dht-import-uploads': '' }, headers };
  return getChildText(await target.sendForXml('InitiateMultipartUploadResult', 'POST', message), 'UploadId');
}

/** Does nothing if the upload has ended or belongs to a client. */
export async function abortUpload(run: ImportRun, path: string, id: string): Promise<void> {
  const message = { path, query: { 'dht-import-upload': id } };
  await retry(run, () => run.target.send('DELETE', message)).catch(ignoreStatus(400, 404));
}

/** Reads the version back from dht. @param digests - The result of `copyData`. */
export async function hasSameData(run: ImportRun, object: SourceObject, digests: readonly string[]): Promise<boolean> {
  const isSamePart = async (expected: string, index: number): Promise<boolean> => {
    if (expected === EMPTY_SHA256) return true;
    const query = { versionId: object.versionId, ...(digests.length > 1 && { partNumber: String(index + 1) }) };
    return (
      (await retry(run, () => digestDownload(run.target.download({ ...addressCopy(object), query })))) === expected
    );
  };
  return !(await pMap(digests, isSamePart, { concurrency: PART_CONCURRENCY })).includes(false);
}

/** Returns the SHA-256 of a response body in hex. */
export async function digestDownload(download: Promise<Pick<SourceData, 'body'>>): Promise<string> {
  const { body } = await download;
  const digest = createHash('sha256');
  for (let chunk = await body.next(); chunk !== null; chunk = await body.next()) digest.update(chunk);
  return digest.digest('hex');
}

async function buildObjectHeaders(run: ImportRun, object: SourceObject): Promise<Fields> {
  const { headers, protection, customerKey } = object;
  const algorithm = (await keepsEncryption(run, object)) ? headers.get(SSE_HEADER)?.replace(/:dsse$/, '') : undefined;
  const keyId = headers.get(`${SSE_HEADER}-aws-kms-key-id`) ?? '';
  // MinIO reports the name of a remote tier as the storage class.
  const storageClass = /^(?:REDUCED_REDUNDANCY|(?:STANDARD|ONEZONE)_IA|INTELLIGENT_TIERING|GLACIER_IR)$/.exec(
    headers.get('x-amz-storage-class') ?? '',
  );
  return {
    ...pickMetadata(headers),
    ...toProtectionHeaders(protection),
    ...customerKey,
    ...(algorithm !== undefined && { [SSE_HEADER]: algorithm }),
    ...(algorithm === 'aws:kms' && { [`${SSE_HEADER}-aws-kms-key-id`]: await ensureKmsKey(run, keyId) }),
    ...(storageClass !== null && { 'x-amz-storage-class': storageClass[0] }),
  };
}

/** Returns the source's digests of the whole object, with which dht rejects damaged data before it commits. */
function pickDigests(object: SourceObject): Fields {
  const { etag, headers } = object;
  const checksum = findChecksum(headers);
  return {
    ...(isCheckedOnWrite(object) && { 'content-md5': Buffer.from(etag, 'hex').toString('base64') }),
    ...(checksum?.type === 'FULL_OBJECT' && { [checksum.header]: checksum.value }),
  };
}

function findChecksum(
  headers: HttpClientResponse['headers'],
): Record<'algorithm' | 'header' | 'value' | 'type', string> | null {
  for (const algorithm of DIGEST_ALGORITHMS) {
    const header = `x-amz-checksum-${algorithm.toLowerCase()}`;
    const value = headers.get(header);
    if (value !== undefined)
      return { algorithm, header, value, type: /-\d+$/.test(value) ? 'COMPOSITE' : 'FULL_OBJECT' };
  }
  return null;
}

/** Returns the source's own parts, or null if it has none or does not reveal them. */
async function findParts(object: SourceObject): Promise<DataSelector[] | null> {
  if (!/-\d+$/.test(object.etag) || object.size === 0) return null;
  const count = (await object.countParts()) ?? 0;
  if (!(count >= 1 && count <= MAX_PART_COUNT)) return null;
  return Array.from({ length: count }, (_, index) => ({ partNumber: index + 1 }));
}

function splitIntoRanges(size: number): DataSelector[] {
  return splitIntoParts(size, MIN_RANGE_BYTES).map(({ offset, length }) => ({
    first: offset,
    last: offset + length - 1,
  }));
}

async function copyParts(
  run: ImportRun,
  object: SourceObject,
  selectors: readonly DataSelector[],
  objectHeaders: Fields,
  commit: Fields,
): Promise<string[]> {
  const { path, headers: customerKey } = addressCopy(object);
  const checksum = findChecksum(object.headers);
  // Only CRCs can be combined into a checksum of the whole object.
  const type = checksum?.algorithm.startsWith('CRC') === false ? 'COMPOSITE' : (checksum?.type ?? '');
  const checksumHeaders = checksum && { 'x-amz-checksum-algorithm': checksum.algorithm, 'x-amz-checksum-type': type };
  const parts = await uploadMultipart<DataSelector, SentPart>({
    parts: selectors,
    concurrency: PART_CONCURRENCY,
    retry: (step) => retry(run, step),
    create: () => createUpload(run, path, { ...objectHeaders, ...checksumHeaders }),
    sendPart: (uploadId, partNumber, selector) =>
      pipe(run, object, { path, query: { uploadId, partNumber: String(partNumber) }, headers: customerKey }, selector),
    complete: (uploadId, sent) => {
      checkContiguous(sent);
      if (selectors.every((selector) => 'partNumber' in selector)) checkMultipartEtag(object, sent);
      return run.target.send('POST', {
        path,
        query: { 'dht-import-upload': uploadId, versionId: object.versionId },
        headers: { ...commit, ...customerKey, 'x-amz-mp-object-size': String(object.size) },
        body: formatCompletion(sent.map(describePart)),
      });
    },
    isComplete: async () => {
      const { version } = await readState(run, object);
      return version?.modifiedMs === object.modifiedMs && version.object?.etag === object.etag;
    },
    abort: (uploadId) => run.target.send('DELETE', { path, query: { 'dht-import-upload': uploadId } }),
  });
  return parts.map(({ sha256 }) => sha256);
}

/** For an encrypted object, nothing else would reveal a wrong part. */
function checkContiguous(parts: readonly SentPart[]): void {
  let end = 0;
  for (const { offset, size } of parts) {
    if (size > 0 && offset !== end) throw new PartLayoutError('source: the parts are not contiguous');
    end += size;
  }
}

/** Whether the ETag of an unencrypted multipart object fits the MD5 digests of its parts. */
export function matchesMultipartEtag(etag: string, digests: readonly Buffer[]): boolean {
  // MinIO gives some single PUTs a random ETag with "-1".
  return digests.length <= 1 || etag === `${hash('md5', Buffer.concat(digests))}-${digests.length}`;
}

function checkMultipartEtag({ etag, headers }: SourceObject, parts: readonly SentPart[]): void {
  if ([headers, ...parts.map((part) => part.headers)].some(isEncrypted)) return;
  const digests = parts.map((part) => Buffer.from(unquote(part.headers.get('etag') ?? ''), 'hex'));
  if (!matchesMultipartEtag(etag, digests))
    throw new ImportError("the data that the source returned does not match the object's ETag");
}

function describePart({ headers }: SentPart): Fields {
  const checksum = findChecksum(headers);
  return { ETag: headers.get('etag') ?? '', ...(checksum && { [`Checksum${checksum.algorithm}`]: checksum.value }) };
}

async function pipe(
  run: ImportRun,
  object: SourceObject,
  message: Message,
  selector?: DataSelector,
): Promise<SentPart> {
  const { offset, size, body } = await object.open(selector);
  const digest = createHash('sha256');
  let sentBytes = 0;
  const next = async (): Promise<Buffer | null> => {
    const chunk = await body.next();
    if (chunk === null) return null;
    digest.update(chunk);
    sentBytes += chunk.length;
    run.report.totals.bytes += chunk.length;
    return chunk;
  };
  try {
    if (!Number.isSafeInteger(size) || (selector === undefined && size !== object.size))
      throw new ImportError('source: the response does not have the length of the object');
    const response = await run.target.upload(message, { next }, size);
    return { sha256: digest.digest('hex'), offset, size, headers: response.headers };
  } catch (error) {
    run.report.totals.bytes -= sentBytes;
    throw error;
  } finally {
    body.cancel();
  }
}
