/** Request and response headers for server-side encryption: SSE-S3, SSE-KMS and SSE-C. */
import { createHash } from 'node:crypto';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import type { Authorization } from '../../model/access/decision.ts';
import type { Bucket } from '../../model/objects/bucket.ts';
import {
  getEncryption,
  KEY_BYTES,
  type BodyCipher,
  type CustomerKey,
  type Encryption,
} from '../../model/objects/encryption.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
import type { S3Request } from './s3-request.ts';

const SSE_HEADER = 'x-amz-server-side-encryption';
const SSE_C_PREFIX = `${SSE_HEADER}-customer`;
const COPY_SOURCE_SSE_C_PREFIX = 'x-amz-copy-source-server-side-encryption-customer';
const ALGORITHM = 'AES256';
/** There is no external KMS. Any key ID is accepted, and the encryption key is derived from the cluster secret. */
export const KMS_ALGORITHM = 'aws:kms';
const KMS_KEY_ID_HEADER = `${SSE_HEADER}-aws-kms-key-id`;
const DEFAULT_KMS_KEY_ID = 'aws/s3';

/**
 * Returns a KMS key ID, or the default ID if `text` is empty.
 *
 * @throws S3Error InvalidArgument if the ID is too long or is not valid in a response header.
 */
export function parseKmsKeyId(text: string): string {
  if (/^[\x21-\x7e]{0,2048}$/.test(text)) return text === '' ? DEFAULT_KMS_KEY_ID : text;
  throw new S3Error('InvalidArgument', 'A KMS key ID has at most 2048 printable ASCII characters.');
}

/**
 * Parses the SSE-C headers. Returns null if there are none.
 *
 * @throws S3Error InvalidArgument or InvalidEncryptionAlgorithmError.
 */
export function parseCustomerKey(request: S3Request, target: 'object' | 'copy-source' = 'object'): CustomerKey | null {
  const prefix = target === 'object' ? SSE_C_PREFIX : COPY_SOURCE_SSE_C_PREFIX;
  const algorithm = request.header(`${prefix}-algorithm`);
  const encodedKey = request.header(`${prefix}-key`);
  const md5 = request.header(`${prefix}-key-md5`);
  if (algorithm === null && encodedKey === null && md5 === null) return null;
  if (algorithm === null)
    throw new S3Error(
      'InvalidArgument',
      'Requests specifying Server Side Encryption with Customer provided keys must provide a valid algorithm.',
    );
  if (algorithm !== ALGORITHM)
    throw new S3Error('InvalidEncryptionAlgorithmError', 'The encryption request you specified is not valid.');
  const key = Buffer.from(encodedKey ?? '', 'base64');
  if (encodedKey === null || key.length !== KEY_BYTES)
    throw new S3Error(
      'InvalidArgument',
      'Requests specifying Server Side Encryption with Customer provided keys must provide an appropriate secret key.',
    );
  if (md5 === null || createHash('md5').update(key).digest('base64') !== md5)
    throw new S3Error(
      'InvalidArgument',
      'The calculated MD5 hash of the key did not match the hash that was provided.',
    );
  return { key, md5 };
}

/**
 * Creates the cipher for a new object from the request headers or the bucket default. Returns null for no encryption.
 *
 * @throws S3Error InvalidArgument or NotImplemented.
 */
export async function createObjectCipher(
  request: S3Request,
  authz: Authorization,
  bucket: Bucket,
): Promise<BodyCipher | null> {
  const customerKey = parseCustomerKey(request);
  const sseAlgorithm = request.header(SSE_HEADER);
  if (customerKey !== null && sseAlgorithm !== null)
    throw new S3Error(
      'InvalidArgument',
      'Server Side Encryption with Customer provided key is incompatible with the encryption method specified',
    );
  const keyName = request.header(KMS_KEY_ID_HEADER);
  if (sseAlgorithm !== null && sseAlgorithm !== ALGORITHM && sseAlgorithm !== KMS_ALGORITHM)
    throw new S3Error('InvalidArgument', 'The encryption method specified is not supported');
  if (sseAlgorithm !== KMS_ALGORITHM && keyName !== null && keyName !== '')
    throw new S3Error('InvalidArgument', 'A KMS key ID requires x-amz-server-side-encryption: aws:kms.');
  const keySource =
    customerKey ??
    (sseAlgorithm === null
      ? bucket.encryption
      : { keyName: sseAlgorithm === KMS_ALGORITHM ? parseKmsKeyId(keyName ?? '') : null });
  return keySource === null ? null : await request.store.objects.newCipher(authz, keySource);
}

/**
 * Requires the SSE-C key before the size and checksums of an SSE-C object are disclosed.
 *
 * @throws S3Error InvalidRequest.
 */
export async function checkCustomerKey(request: S3Request, authz: Authorization, record: LiveRecord): Promise<void> {
  if (getEncryption(record)?.customerMd5 === null) return;
  await request.store.objects.resolveCipher(authz, record, parseCustomerKey(request));
}

/** @throws S3Error InvalidArgument if a read has an x-amz-server-side-encryption header. */
export function rejectSseOnRead(request: S3Request): void {
  if (request.header(SSE_HEADER) !== null)
    throw new S3Error('InvalidArgument', `The ${SSE_HEADER} header is not valid for read requests.`);
}

export function buildEncryptionHeaders(record: Pick<LiveRecord, 'meta'>): string[] {
  return buildHeaders(getEncryption(record));
}

export function buildCipherHeaders(cipher: BodyCipher | null): string[] {
  return buildHeaders(cipher?.encryption ?? null);
}

function buildHeaders(encryption: Encryption | null): string[] {
  if (encryption === null) return [];
  const { customerMd5, keyName = null } = encryption;
  if (customerMd5 !== null) return [`${SSE_C_PREFIX}-algorithm`, ALGORITHM, `${SSE_C_PREFIX}-key-md5`, customerMd5];
  return keyName === null ? [SSE_HEADER, ALGORITHM] : [SSE_HEADER, KMS_ALGORITHM, KMS_KEY_ID_HEADER, keyName];
}
