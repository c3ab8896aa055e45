import type { Permit } from '../../model/access/decision.ts';
import { encryptionOf, type BodyCipher } from '../../model/objects/encryption.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
import { PARTS_MAX, verifyCustomerKey, type Upload } from '../../model/objects/uploads.ts';
import { customerKey } from './encryption-headers.ts';
import type { S3Request } from './s3-request.ts';

export function resolvePartCipher(request: S3Request, authz: Permit, upload: Upload): Promise<BodyCipher | null> {
  const key = customerKey(request);
  verifyCustomerKey(upload, key);
  return request.store.objects.cipherOf(authz, upload, key);
}

export function lacksCustomerKey(request: S3Request, upload: Pick<Upload, 'meta'>): boolean {
  return (encryptionOf(upload)?.customerMd5 ?? null) !== null && customerKey(request) === null;
}

export function getUploadId({ query }: S3Request): string {
  return query.get('uploadId') ?? '';
}

export function parsePartNumber(request: S3Request): number {
  const text = request.query.get('partNumber') ?? '';
  const number = Number(text);
  if (!/^\d+$/.test(text) || number < 1 || number > PARTS_MAX)
    throw new S3Error('InvalidArgument', `Part number must be an integer between 1 and ${PARTS_MAX}, inclusive`);
  return number;
}
