import type { Authorization } from '../../../iam/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { BULK_WRITE_BYTES } from '../../http/admission/request-memory.ts';
import type { RequestedPart } from '../../../model/uploads/completion.ts';
import { MAX_PARTS } from '../../../model/uploads/uploads.ts';
import { authorizeCompletion, authorizePrecondition } from '../authorization.ts';
import {
  buildChecksumNodes,
  parseChecksumHeader,
  parseChecksumType,
  requireAlgorithm,
  parseChecksumTrailer,
} from '../checksum-headers.ts';
import { parseWritePrecondition } from '../conditions.ts';
import { parseCustomerKey, buildEncryptionHeaders } from '../encryption-headers.ts';
import { checkUploadProtection, getUploadId } from '../multipart-request.ts';
import { buildNewVersionHeaders } from '../object-headers.ts';
import { buildObjectUrl } from '../object-url.ts';
import type { S3Request } from '../s3-request.ts';
import { parseXmlBody } from '../upload-body.ts';
import { malformedXml, type XmlElement } from '../xml.ts';

/** Large enough for 10,000 parts, each with a checksum. */
const MAX_COMPLETION_BYTES = 4 * 2 ** 20;

export async function completeMultipartUpload(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const { uploads } = request.store;
  const completion = await readCompletion(request);
  const upload = await uploads.findForCompletion(authz, getUploadId(request));
  if (upload !== null) await authorizeCompletion(request, await request.reloadBucket(bucket), upload);
  if (upload !== null) checkUploadProtection(request, upload);
  const precondition = parseWritePrecondition(request, upload && (await uploads.revealPrecondition(upload)));
  await authorizePrecondition(request, authz, bucket, precondition);
  const createsVersion = bucket.versioning === 'enabled';
  request.keepAlive(buildEncryptionHeaders(request, upload?.encryption ?? null), { createsVersion });
  const version = await uploads.complete(authz, getUploadId(request), { ...completion, precondition }, upload);
  const { content } = version;
  request.respondXml(
    [
      'CompleteMultipartUploadResult',
      [
        ['Location', buildObjectUrl(request, request.key)],
        ['Bucket', bucket.name],
        ['Key', request.key],
        ['ETag', `"${content.etag}"`],
        ...buildChecksumNodes(content.checksum),
      ],
    ],
    buildNewVersionHeaders(request, bucket, version),
  );
}

/** Reads the list of parts, and the headers that describe the whole object. */
export async function readCompletion(request: S3Request) {
  const checksum = parseChecksumTrailer(request);
  const document = await request.readBody(MAX_COMPLETION_BYTES, {
    checksum,
    estimateWorkBytes: () => BULK_WRITE_BYTES,
  });
  return {
    parts: parseParts(await parseXmlBody(request, document, 'CompleteMultipartUpload')),
    size: parseObjectSize(request),
    checksum: parseChecksumHeader(request),
    checksumType: parseChecksumType(request),
    customerKey: parseCustomerKey(request),
    isClientWaiting: request.context.isClientWaiting,
  };
}

function parseObjectSize(request: S3Request): number | null {
  const text = request.header('x-amz-mp-object-size');
  if (text === null) return null;
  if (!/^\d{1,15}$/.test(text))
    throw new S3Error('InvalidRequest', 'x-amz-mp-object-size must be a non-negative integer.');
  return Number(text);
}

/** @throws S3Error MalformedXML, InvalidArgument, InvalidPartOrder */
function parseParts(root: XmlElement): RequestedPart[] {
  const parts = root.childrenNamed('Part').map(parsePart);
  if (parts.length === 0) throw malformedXml('at least one Part is required');
  if (parts.length > MAX_PARTS)
    throw new S3Error('InvalidArgument', `A multipart upload has at most ${MAX_PARTS} parts, not ${parts.length}.`);
  // Reject duplicate part numbers, because ignoring a duplicate would silently truncate the object.
  if (parts.some(({ number }, i) => number <= (parts[i - 1]?.number ?? 0)))
    throw new S3Error('InvalidPartOrder', 'Part numbers must be unique and in ascending order.');
  return parts;
}

function parsePart(part: XmlElement): RequestedPart {
  const number = part.childInteger('PartNumber', 1);
  if (number === null) throw malformedXml('Part requires PartNumber');
  const etag = part.requireChild('ETag').text.trim();
  const checksums = part.children
    .filter(({ name, text }) => name.startsWith('Checksum') && text.trim() !== '')
    .map(({ name, text }) => ({ algorithm: requireAlgorithm(name.slice('Checksum'.length)), value: text.trim() }));
  if (checksums.length > 1) throw new S3Error('InvalidPart', `Part ${number} has more than one checksum.`);
  return { number, etag: etag.replace(/^"(.*)"$/, '$1'), checksum: checksums[0] ?? null };
}
