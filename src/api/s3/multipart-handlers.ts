import type { Permit } from '../../model/access/decision.ts';
import { LIST_PAGE_MAX } from '../../common/domain/limits.ts';
import { compareNames } from '../../common/domain/name-order.ts';
import { attributeOf, attributesMeta } from '../../model/objects/attributes.ts';
import type { Bucket } from '../../model/objects/bucket.ts';
import { isCrc, parseChecksum, type ChecksumAlgorithm, type ChecksumType } from '../../model/objects/checksums.ts';
import { encryptionOf, type BodyCipher } from '../../model/objects/encryption.ts';
import { failedWrite } from '../../model/objects/failures.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
import {
  PART_BYTES_MAX,
  PARTS_MAX,
  verifyCustomerKey,
  type Upload,
  type WantedPart,
} from '../../model/objects/uploads.ts';
import { parseHttpDate } from '../http/http-date.ts';
import { ownerNode } from './acl-document.ts';
import {
  expectedChecksum,
  headerChecksum,
  parseAlgorithm,
  parseChecksumType,
  requireAlgorithm,
  trailingChecksum,
} from './checksum-headers.ts';
import { authorizeCompletion, conditionHeadersOf } from './authorization.ts';
import { parsePrecondition, writeCondition } from './conditions.ts';
import { checksumNodes, copySource, rejectCopyPayload, sourceVersionHeader, storeCopy } from './copy-handler.ts';
import { isoDate } from './dates.ts';
import { cipherHeaders, customerKey, encryptionHeaders, newObjectCipher } from './encryption-headers.ts';
import { encoder } from './listing-handlers.ts';
import { storedBodyHeaders } from './object-handlers.ts';
import { abortHeaders, expirationHeader, storageClass, storedHeaders, versionHeader } from './object-headers.ts';
import { objectUrl } from './object-url.ts';
import type { S3Request } from './s3-request.ts';
import { parseXmlBody, UploadBody } from './upload-body.ts';
import { malformed, type XmlElement, type XmlNode } from './xml.ts';

/** Fits 10,000 parts, each with a checksum. */
const MAX_COMPLETION_BYTES = 4 * 2 ** 20;

export async function beginUpload(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  const headers = await storedHeaders(request, permit, bucket);
  const precondition = parsePrecondition(request);
  const algorithm = parseAlgorithm(request.header('x-amz-checksum-algorithm'));
  const type = resolveChecksumType(parseChecksumType(request), algorithm);
  const cipher = await newObjectCipher(request, permit, bucket);
  const encryption = cipher === null ? null : JSON.stringify(cipher.encryption);
  const upload = await request.store.uploads.begin({
    bucket: bucket.name,
    bucketMs: bucket.createdMs,
    key: permit.key ?? '',
    owner: attributeOf(headers, 'owner') ?? request.user,
    contentType: headers.contentType,
    meta: [...headers.meta, ...attributesMeta({ encryption })],
    storageClass: storageClass(request),
    conditionHeaders: conditionHeadersOf(request),
    checksum: algorithm === null ? null : { algorithm, type },
    ...(precondition !== null && { precondition }),
  });
  const checksumHeaders =
    algorithm === null ? [] : ['x-amz-checksum-algorithm', algorithm, 'x-amz-checksum-type', type];
  request.answerXml(
    [
      'InitiateMultipartUploadResult',
      [
        ['Bucket', bucket.name],
        ['Key', permit.key ?? ''],
        ['UploadId', upload.id],
      ],
    ],
    [...checksumHeaders, ...cipherHeaders(cipher), ...abortHeaders(request, bucket, upload)],
  );
}

/** Applies the default type. @throws S3Error InvalidRequest if the algorithm does not support the given type. */
function resolveChecksumType(requestedType: ChecksumType | null, algorithm: ChecksumAlgorithm | null): ChecksumType {
  if (requestedType === null) return algorithm === 'CRC64NVME' ? 'FULL_OBJECT' : 'COMPOSITE';
  if (algorithm === null) throw new S3Error('InvalidRequest', 'x-amz-checksum-type requires x-amz-checksum-algorithm.');
  if (requestedType === 'COMPOSITE' ? algorithm === 'CRC64NVME' : !isCrc(algorithm))
    throw new S3Error(
      'InvalidRequest',
      `The ${requestedType} checksum type cannot be used with the ${algorithm} algorithm.`,
    );
  return requestedType;
}

function resolvePartCipher(request: S3Request, permit: Permit, upload: Upload): Promise<BodyCipher | null> {
  const key = customerKey(request);
  verifyCustomerKey(upload, key);
  return request.store.objects.cipherOf(permit, upload, key);
}

export async function uploadPart(request: S3Request, permit: Permit): Promise<void> {
  const number = parsePartNumber(request);
  const upload = await request.store.uploads.get(permit, getUploadId(request));
  const cipher = await resolvePartCipher(request, permit, upload);
  const body = UploadBody.forObject(
    request,
    PART_BYTES_MAX,
    expectedChecksum(request, upload.checksum?.algorithm ?? null),
  );
  try {
    const outcome = await request.store.uploads.putPart(upload, number, {
      contentType: '',
      meta: [],
      cipher,
      isAwaited: request.exchange.isAwaited,
      source: body,
      expectedSize: null,
      verify: body.verify,
      metaOfBody: () => attributesMeta(body.attributes()),
    });
    if (outcome.kind !== 'stored') throw body.error ?? failedWrite(outcome);
  } finally {
    body.release();
  }
  request.answer(200, [...storedBodyHeaders(body), ...cipherHeaders(cipher)]);
}

export async function copyPart(request: S3Request, permit: Permit): Promise<void> {
  const number = parsePartNumber(request);
  const { uploads } = request.store;
  const upload = await uploads.get(permit, getUploadId(request));
  await rejectCopyPayload(request);
  const source = await copySource(request);
  const { found } = source;
  const range = parseCopyRange(request.header('x-amz-copy-source-range'), found.size);
  const cipher = await resolvePartCipher(request, permit, upload);
  const headers = { contentType: '', meta: [] };
  const { outcome, etag, checksum } = await storeCopy(
    found,
    upload.checksum?.algorithm ?? null,
    headers,
    (body) =>
      uploads.putPart(
        upload,
        number,
        body.kind === 'stream'
          ? { ...body.write, cipher }
          : { ...body.write, cipher, source: toBodySource(body.bytes), expectedSize: null, verify: () => null },
      ),
    range,
  );
  if (outcome.kind !== 'stored') throw failedWrite(outcome);
  const partChecksum = parseChecksum(checksum);
  request.answerXml(
    [
      'CopyPartResult',
      [
        ['ETag', `"${etag}"`],
        ['LastModified', isoDate(request.exchange.wallNow())],
        partChecksum === null ? null : [`Checksum${partChecksum.algorithm}`, partChecksum.value],
      ],
    ],
    [...sourceVersionHeader(source), ...cipherHeaders(cipher)],
  );
}

function toBodySource(bytes: Buffer): { next(): Promise<Buffer | null> } {
  const chunks = bytes.length === 0 ? [] : [bytes];
  return { next: () => Promise.resolve(chunks.shift() ?? null) };
}

/**
 * Parses x-amz-copy-source-range.
 *
 * @throws S3Error InvalidArgument or InvalidRange.
 */
function parseCopyRange(header: string | null, size: number): { offset: number; length: number } {
  if (header === null) return { offset: 0, length: size };
  const [, first, last] = /^bytes=(\d{1,15})-(\d{1,15})$/.exec(header) ?? [];
  if (first === undefined || Number(first) > Number(last))
    throw new S3Error('InvalidArgument', 'The x-amz-copy-source-range value must be of the form bytes=first-last.');
  if (Number(last) >= size)
    throw new S3Error('InvalidRange', `Range specified is not valid for source object of size: ${size}`);
  return { offset: Number(first), length: Number(last) - Number(first) + 1 };
}

export async function completeUpload(request: S3Request, permit: Permit, bucketSettings: Bucket): Promise<void> {
  const document = await request.body(MAX_COMPLETION_BYTES, trailingChecksum(request));
  await request.exchange.runBulkWrite('parts', () => completeFromDocument(request, permit, bucketSettings, document));
}

async function completeFromDocument(
  request: S3Request,
  permit: Permit,
  bucketSettings: Bucket,
  document: Buffer,
): Promise<void> {
  const parts = parseParts(await parseXmlBody(request, document, 'CompleteMultipartUpload'));
  const expected = {
    size: parseObjectSize(request),
    checksum: headerChecksum(request),
    checksumType: parseChecksumType(request),
    customerKey: customerKey(request),
  };
  const upload = await request.store.uploads.find(permit, getUploadId(request));
  if (upload !== null) await authorizeCompletion(request, await request.reload(bucketSettings), upload);
  const completed = await request.store.uploads.complete(permit, getUploadId(request), parts, {
    ...writeCondition(request, upload?.precondition),
    ...expected,
    isAwaited: request.exchange.isAwaited,
  });
  const { bucket, key } = request;
  request.answerXml(
    [
      'CompleteMultipartUploadResult',
      [
        ['Location', objectUrl(request, key)],
        ['Bucket', bucket],
        ['Key', key],
        ['ETag', `"${completed.etag}"`],
        ...checksumNodes(completed.checksum),
      ],
    ],
    [
      ...versionHeader(completed.versionId),
      ...expirationHeader(request, bucketSettings, completed, Number(attributeOf(completed, 'size'))),
      ...(lacksCustomerKey(request, completed) ? [] : encryptionHeaders(completed)),
    ],
  );
}

function lacksCustomerKey(request: S3Request, upload: Pick<Upload, 'meta'>): boolean {
  return (encryptionOf(upload)?.customerMd5 ?? null) !== null && customerKey(request) === null;
}

function parseObjectSize(request: S3Request): number | null {
  const text = request.header('x-amz-mp-object-size');
  if (text === null) return null;
  if (!/^\d{1,15}$/.test(text))
    throw new S3Error('InvalidRequest', 'x-amz-mp-object-size must be a non-negative integer.');
  return Number(text);
}

/** @throws S3Error MalformedXML, InvalidArgument, InvalidPartOrder */
function parseParts(root: XmlElement): WantedPart[] {
  const parts = root.all('Part').map(parsePart);
  if (parts.length === 0) throw malformed('at least one Part is required');
  if (parts.length > PARTS_MAX)
    throw new S3Error('InvalidArgument', `A multipart upload has at most ${PARTS_MAX} parts, not ${parts.length}.`);
  // Dropping one of two entries with the same number would silently truncate the object.
  if (parts.some(({ number }, i) => number <= (parts[i - 1]?.number ?? 0)))
    throw new S3Error('InvalidPartOrder', 'Part numbers must be unique and in ascending order.');
  return parts;
}

function parsePart(part: XmlElement): WantedPart {
  const number = part.integerOf('PartNumber', 1);
  if (number === null) throw malformed('Part requires PartNumber');
  const etag = part.need('ETag').text.trim();
  const checksums = part.children
    .filter(({ name, text }) => name.startsWith('Checksum') && text.trim() !== '')
    .map(({ name, text }) => ({ algorithm: requireAlgorithm(name.slice('Checksum'.length)), value: text.trim() }));
  if (checksums.length > 1) throw new S3Error('InvalidPart', `Part ${number} has more than one checksum.`);
  return { number, etag: etag.replace(/^"(.*)"$/, '$1'), checksum: checksums[0] ?? null };
}

export async function abortUpload(request: S3Request, permit: Permit): Promise<void> {
  const { uploads } = request.store;
  const initiated = request.header('x-amz-if-match-initiated-time');
  if (initiated !== null) {
    const initiatedMs = parseHttpDate(initiated);
    if (initiatedMs === null)
      throw new S3Error('InvalidArgument', 'x-amz-if-match-initiated-time must be an HTTP date.');
    // The initiation time of an upload ID never changes, so this check cannot go stale.
    const { begunMs } = await uploads.get(permit, getUploadId(request));
    if (Math.floor(begunMs / 1000) * 1000 !== initiatedMs)
      throw new S3Error('PreconditionFailed', 'The multipart upload was initiated at a different time.');
  }
  await request.exchange.runBulkWrite('parts', () => uploads.abort(permit, getUploadId(request)));
  request.answer(204);
}

export async function listParts(request: S3Request, permit: Permit, bucketSettings: Bucket): Promise<void> {
  const { store, bucket, key } = request;
  const upload = await store.uploads.get(permit, getUploadId(request));
  const marker = request.number('part-number-marker', 0, 0, 2 ** 31 - 1);
  const limit = Math.min(request.number('max-parts', 1000, 0, 2 ** 31 - 1), 1000);
  // A whole page of parts is read, whatever the limit.
  const { parts, isCut: isTruncated } = await request.exchange.runListing(LIST_PAGE_MAX, () =>
    store.uploads.listParts(upload.id, Math.min(marker, PARTS_MAX), limit),
  );
  // Part checksums describe the plaintext, so they are listed only for a client that has the SSE-C key.
  const hidesChecksums = lacksCustomerKey(request, upload);
  if (!hidesChecksums) verifyCustomerKey(upload, customerKey(request));
  const next = parts.at(-1)?.number;
  request.answerXml(
    [
      'ListPartsResult',
      [
        ['Bucket', bucket],
        ['Key', key],
        ['UploadId', upload.id],
        ownerNode(upload.owner ?? '', 'Initiator'),
        ownerNode(upload.owner ?? ''),
        ['StorageClass', upload.storageClass ?? 'STANDARD'],
        ['PartNumberMarker', marker],
        // The SDK's paginator ignores IsTruncated and follows this marker until it is absent.
        next === undefined ? null : ['NextPartNumberMarker', next],
        ['MaxParts', limit],
        ['IsTruncated', isTruncated],
        upload.checksum === null ? null : ['ChecksumAlgorithm', upload.checksum.algorithm],
        upload.checksum === null ? null : ['ChecksumType', upload.checksum.type],
        ...parts.map((part): XmlNode => [
          'Part',
          [
            ['PartNumber', part.number],
            ['LastModified', isoDate(part.modifiedMs)],
            ['ETag', `"${part.etag}"`],
            ['Size', part.size],
            part.checksum === null || part.algorithm === null || upload.checksum === null || hidesChecksums
              ? null
              : [`Checksum${part.algorithm}`, part.checksum],
          ],
        ]),
      ],
    ],
    abortHeaders(request, bucketSettings, upload),
  );
}

/** Lists in-progress multipart uploads, ordered by key and initiation time. */
export async function listUploads(request: S3Request, _permit: Permit, bucket: Bucket): Promise<void> {
  const { query, store } = request;
  const prefix = query.get('prefix') ?? '';
  const delimiter = query.get('delimiter') ?? '';
  const keyMarker = query.get('key-marker') ?? '';
  const idMarker = query.get('upload-id-marker') ?? '';
  const limit = Math.min(request.number('max-uploads', 1000, 0, 2 ** 31 - 1), 1000);
  const encode = encoder(request);
  const uploads: Upload[] = [];
  const commonPrefixes: string[] = [];
  let isTruncated = false;
  let heldBytes = 0;
  // With their metadata, the uploads of one batch can take as much memory as a page of objects.
  const runBatch = (read: () => Promise<Upload[]>): Promise<Upload[]> =>
    request.exchange.runListing(LIST_PAGE_MAX, async () => (await read()).map(stripHeaders));
  for await (const upload of store.uploads.all(bucket.name, prefix, keyMarker, runBatch)) {
    if ((upload.bucketMs ?? bucket.createdMs) !== bucket.createdMs) continue;
    const order = compareNames(upload.key, keyMarker);
    if (keyMarker !== '' && (order < 0 || (order === 0 && (idMarker === '' || upload.id <= idMarker)))) continue;
    const at = delimiter === '' ? -1 : upload.key.indexOf(delimiter, prefix.length);
    const commonPrefix = at < 0 ? null : upload.key.slice(0, at + delimiter.length);
    // A common prefix that is not greater than key-marker was on an earlier page.
    if (commonPrefix !== null && (commonPrefixes.at(-1) === commonPrefix || compareNames(commonPrefix, keyMarker) <= 0))
      continue;
    if (uploads.length + commonPrefixes.length === limit) {
      isTruncated = limit > 0;
      break;
    }
    // Each upload is read separately, so many listings can be partly built at once.
    heldBytes += JSON.stringify(commonPrefix ?? upload).length;
    request.exchange.reserveMemory(heldBytes);
    if (commonPrefix === null) uploads.push(upload);
    else commonPrefixes.push(commonPrefix);
  }
  const last = uploads.at(-1);
  const lastPrefix = commonPrefixes.at(-1);
  const isPrefixLast = lastPrefix !== undefined && (last === undefined || compareNames(lastPrefix, last.key) > 0);
  request.answerXml([
    'ListMultipartUploadsResult',
    [
      ['Bucket', bucket.name],
      ['KeyMarker', encode(keyMarker)],
      ['UploadIdMarker', idMarker],
      isTruncated ? ['NextKeyMarker', encode(isPrefixLast ? lastPrefix : (last?.key ?? ''))] : null,
      isTruncated ? ['NextUploadIdMarker', isPrefixLast ? '' : (last?.id ?? '')] : null,
      ['Prefix', encode(prefix)],
      delimiter === '' ? null : ['Delimiter', encode(delimiter)],
      query.get('encoding-type') === 'url' ? ['EncodingType', 'url'] : null,
      ['MaxUploads', limit],
      ['IsTruncated', isTruncated],
      ...uploads.map(({ key, id, owner, storageClass: uploadClass, begunMs, checksum }): XmlNode => [
        'Upload',
        [
          ['Key', encode(key)],
          ['UploadId', id],
          ownerNode(owner ?? '', 'Initiator'),
          ownerNode(owner ?? ''),
          ['StorageClass', uploadClass ?? 'STANDARD'],
          ['Initiated', isoDate(begunMs)],
          checksum === null ? null : ['ChecksumAlgorithm', checksum.algorithm],
          checksum === null ? null : ['ChecksumType', checksum.type],
        ],
      ]),
      ...commonPrefixes.map((commonPrefix): XmlNode => ['CommonPrefixes', [['Prefix', encode(commonPrefix)]]]),
    ],
  ]);
}

function stripHeaders({ precondition: _precondition, ...upload }: Upload): Upload {
  return { ...upload, meta: [], conditionHeaders: {} };
}

function getUploadId({ query }: S3Request): string {
  return query.get('uploadId') ?? '';
}

function parsePartNumber(request: S3Request): number {
  const text = request.query.get('partNumber') ?? '';
  const number = Number(text);
  if (!/^\d+$/.test(text) || number < 1 || number > PARTS_MAX)
    throw new S3Error('InvalidArgument', `Part number must be an integer between 1 and ${PARTS_MAX}, inclusive`);
  return number;
}
