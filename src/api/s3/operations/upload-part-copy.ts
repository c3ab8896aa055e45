import type { Authorization } from '../../../model/access/decision.ts';
import { parseChecksum } from '../../../model/objects/checksums.ts';
import { toS3WriteError } from '../../../model/objects/failures.ts';
import { S3Error } from '../../../model/objects/s3-error.ts';
import { openCopySource, rejectCopyPayload, buildSourceVersionHeader, storeCopy } from '../copy-source.ts';
import { formatIsoDate } from '../dates.ts';
import { buildCipherHeaders } from '../encryption-headers.ts';
import { getUploadId, parsePartNumber, resolvePartCipher } from '../multipart-request.ts';
import type { S3Request } from '../s3-request.ts';

export async function uploadPartCopy(request: S3Request, authz: Authorization): Promise<void> {
  const partNumber = parsePartNumber(request);
  const { uploads } = request.store;
  const upload = await uploads.get(authz, getUploadId(request));
  await rejectCopyPayload(request);
  const source = await openCopySource(request);
  const { object: sourceObject } = source;
  const range = parseCopyRange(request.header('x-amz-copy-source-range'), sourceObject.size);
  const cipher = await resolvePartCipher(request, authz, upload);
  const headers = { contentType: '', meta: [] };
  const { outcome, etag, checksum } = await storeCopy(
    sourceObject,
    upload.checksum?.algorithm ?? null,
    headers,
    (body) =>
      uploads.putPart(
        upload,
        partNumber,
        body.kind === 'stream'
          ? { ...body.write, cipher }
          : { ...body.write, cipher, source: toBodySource(body.bytes), expectedSize: null, verify: () => null },
      ),
    range,
  );
  if (outcome.kind !== 'stored') throw toS3WriteError(outcome);
  const partChecksum = parseChecksum(checksum);
  request.respondXml(
    [
      'CopyPartResult',
      [
        ['ETag', `"${etag}"`],
        ['LastModified', formatIsoDate(request.exchange.wallNow())],
        partChecksum === null ? null : [`Checksum${partChecksum.algorithm}`, partChecksum.value],
      ],
    ],
    [...buildSourceVersionHeader(source), ...buildCipherHeaders(cipher)],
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
