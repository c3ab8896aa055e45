import type { Upload } from '../../model/uploads/upload-records.ts';
import { MAX_PARTS } from '../../model/uploads/uploads.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import { describeStoredEncryption } from './encryption-headers.ts';
import { rejectDroppedProtection } from './protection-headers.ts';
import type { S3Request } from './s3-request.ts';

export function getUploadId({ query }: S3Request): string {
  return query.get('uploadId') ?? '';
}

/** @throws S3Error InvalidArgument if the request asks for encryption or a lock that the upload does not have. */
export function checkUploadProtection({ req, headers }: S3Request, { conditionHeaders, encryption }: Upload): void {
  const applied = { ...(conditionHeaders !== 'unknown' && conditionHeaders), ...describeStoredEncryption(encryption) };
  const ignored = Object.entries(req.headers).filter(([name]) => !(name in headers));
  rejectDroppedProtection(ignored, applied, 'Send it with CreateMultipartUpload.');
}

export function parsePartNumber(request: S3Request): number {
  const text = request.query.get('partNumber') ?? '';
  const number = Number(text);
  if (!/^\d+$/.test(text) || number < 1 || number > MAX_PARTS)
    throw new S3Error('InvalidArgument', `Part number must be an integer between 1 and ${MAX_PARTS}, inclusive`);
  return number;
}
