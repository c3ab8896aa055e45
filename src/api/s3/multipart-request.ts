import { MAX_PARTS } from '../../model/uploads/uploads.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import type { S3Request } from './s3-request.ts';

export function getUploadId({ query }: S3Request): string {
  return query.get('uploadId') ?? '';
}

export function parsePartNumber(request: S3Request): number {
  const text = request.query.get('partNumber') ?? '';
  const number = Number(text);
  if (!/^\d+$/.test(text) || number < 1 || number > MAX_PARTS)
    throw new S3Error('InvalidArgument', `Part number must be an integer between 1 and ${MAX_PARTS}, inclusive`);
  return number;
}
