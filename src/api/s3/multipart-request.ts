import type { Authorization } from '../../model/access/decision.ts';
import { getEncryption, type BodyCipher } from '../../model/objects/encryption.ts';
import { S3Error } from '../http/s3-error.ts';
import { MAX_PARTS, verifyCustomerKey, type Upload } from '../../model/uploads/uploads.ts';
import { parseCustomerKey } from './encryption-headers.ts';
import type { S3Request } from './s3-request.ts';

export function resolvePartCipher(
  request: S3Request,
  authz: Authorization,
  upload: Upload,
): Promise<BodyCipher | null> {
  const key = parseCustomerKey(request);
  verifyCustomerKey(upload, key);
  return request.store.objects.resolveCipher(authz, upload, key);
}

export function isCustomerKeyMissing(request: S3Request, upload: Pick<Upload, 'meta'>): boolean {
  return (getEncryption(upload)?.customerMd5 ?? null) !== null && parseCustomerKey(request) === null;
}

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
