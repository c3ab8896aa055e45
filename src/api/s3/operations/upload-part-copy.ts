import type { Authorization } from '../../../iam/access/decision.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { buildSourceVersionHeader, openCopySource, rejectCopyPayload } from '../copy-source.ts';
import { formatIsoDate } from '../dates.ts';
import { buildEncryptionHeaders, parseCustomerKey } from '../encryption-headers.ts';
import { checkUploadProtection, getUploadId, parsePartNumber } from '../multipart-request.ts';
import type { S3Request } from '../s3-request.ts';

export async function uploadPartCopy(request: S3Request, authz: Authorization): Promise<void> {
  const partNumber = parsePartNumber(request);
  const { uploads } = request.store;
  const upload = await uploads.get(authz, getUploadId(request));
  checkUploadProtection(request, upload);
  await rejectCopyPayload(request);
  const rangeHeader = request.header('x-amz-copy-source-range');
  const source = await openCopySource(request, (size) => parseCopyRange(rangeHeader, size).length);
  const range = parseCopyRange(rangeHeader, source.object.version.content.size);
  const options = { customerKey: parseCustomerKey(request), isClientWaiting: request.context.isClientWaiting };
  const headers = [...buildSourceVersionHeader(source), ...buildEncryptionHeaders(request, upload.encryption)];
  request.keepAlive(headers);
  const reader = source.object.open(range);
  const data = { next: () => reader.next(), free: (chunk: Buffer) => reader.free?.(chunk), size: range.length };
  const body = { data, checksumAlgorithm: upload.checksum?.algorithm ?? null };
  // A rejected write does not finish the reader, which would keep its share of the node's read-ahead memory.
  const { etag, checksum } = await uploads
    .putPart(upload, partNumber, { ...options, body })
    .finally(() => reader.cancel());
  request.respondXml(
    [
      'CopyPartResult',
      [
        ['ETag', `"${etag}"`],
        ['LastModified', formatIsoDate(request.store.clusterTime.getTimestamp())],
        checksum && [`Checksum${checksum.algorithm}`, checksum.value],
      ],
    ],
    headers,
  );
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
