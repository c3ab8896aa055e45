/** Request and response headers for server-side encryption: SSE-S3, SSE-KMS and SSE-C. */
import { createHash } from 'node:crypto';
import { DEFAULT_KMS_KEY_ID } from '../../model/encryption/kms-keys.ts';
import {
  CIPHER_KEY_BYTES,
  type CustomerKey,
  type Encryption,
  type EncryptionRequest,
} from '../../model/encryption/object-cipher.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import type { S3Request } from './s3-request.ts';

const SSE_HEADER = 'x-amz-server-side-encryption';
const SSE_C_HEADERS = {
  object: formatCustomerKeyHeaders(`${SSE_HEADER}-customer`),
  'copy-source': formatCustomerKeyHeaders('x-amz-copy-source-server-side-encryption-customer'),
};
const ALGORITHM = 'AES256';
export const KMS_ALGORITHM = 'aws:kms';
const KMS_KEY_ID_HEADER = `${SSE_HEADER}-aws-kms-key-id`;

function formatCustomerKeyHeaders(prefix: string): Readonly<Record<'algorithm' | 'key' | 'md5', string>> {
  return { algorithm: `${prefix}-algorithm`, key: `${prefix}-key`, md5: `${prefix}-key-md5` };
}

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
  const headers = SSE_C_HEADERS[target];
  const algorithm = request.header(headers.algorithm);
  const encodedKey = request.header(headers.key);
  const md5 = request.header(headers.md5);
  if (algorithm === null && encodedKey === null && md5 === null) return null;
  if (algorithm === null)
    throw new S3Error(
      'InvalidArgument',
      'Requests specifying Server Side Encryption with Customer provided keys must provide a valid algorithm.',
    );
  if (algorithm !== ALGORITHM)
    throw new S3Error('InvalidEncryptionAlgorithmError', 'The encryption request you specified is not valid.');
  const key = Buffer.from(encodedKey ?? '', 'base64');
  if (encodedKey === null || key.length !== CIPHER_KEY_BYTES)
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
 * Returns the encryption that a write requests, or null if it leaves the choice to the bucket's default.
 *
 * @throws S3Error InvalidArgument or InvalidEncryptionAlgorithmError.
 */
export function parseEncryptionRequest(request: S3Request): EncryptionRequest | null {
  const customerKey = parseCustomerKey(request);
  const sseAlgorithm = request.header(SSE_HEADER);
  if (customerKey !== null && sseAlgorithm !== null)
    throw new S3Error(
      'InvalidArgument',
      'Server Side Encryption with Customer provided key is incompatible with the encryption method specified',
    );
  const keyId = request.header(KMS_KEY_ID_HEADER) ?? '';
  if (sseAlgorithm !== null && sseAlgorithm !== ALGORITHM && sseAlgorithm !== KMS_ALGORITHM)
    throw new S3Error('InvalidArgument', 'The encryption method specified is not supported');
  if (sseAlgorithm !== KMS_ALGORITHM && keyId !== '')
    throw new S3Error('InvalidArgument', 'A KMS key ID requires x-amz-server-side-encryption: aws:kms.');
  if (customerKey !== null) return { kind: 'sse-c', customerKey };
  if (sseAlgorithm === null) return null;
  return sseAlgorithm === KMS_ALGORITHM ? { kind: 'sse-kms', keyId: parseKmsKeyId(keyId) } : { kind: 'sse-s3' };
}

/** @throws S3Error InvalidArgument if a read has an x-amz-server-side-encryption header. */
export function rejectSseOnRead(request: S3Request): void {
  if (request.header(SSE_HEADER) !== null)
    throw new S3Error('InvalidArgument', `The ${SSE_HEADER} header is not valid for read requests.`);
}

/** Returns alternating header names and values. An SSE-C key's MD5 is not stored, so it comes from the request. */
export function buildEncryptionHeaders(
  request: S3Request,
  encryption: Encryption | EncryptionRequest | null,
): string[] {
  if (encryption === null) return [];
  if (encryption.kind === 'sse-s3') return [SSE_HEADER, ALGORITHM];
  if (encryption.kind === 'sse-kms') return [SSE_HEADER, KMS_ALGORITHM, KMS_KEY_ID_HEADER, encryption.keyId];
  const md5 = request.header(SSE_C_HEADERS.object.md5);
  return md5 === null ? [] : [SSE_C_HEADERS.object.algorithm, ALGORITHM, SSE_C_HEADERS.object.md5, md5];
}

/** Returns the request headers, apart from an SSE-C key, with which a write would get this encryption. */
export function describeStoredEncryption(encryption: Encryption | null): Readonly<Record<string, string>> {
  if (encryption === null) return {};
  if (encryption.kind === 'sse-kms') return { [SSE_HEADER]: KMS_ALGORITHM, [KMS_KEY_ID_HEADER]: encryption.keyId };
  return { [encryption.kind === 'sse-s3' ? SSE_HEADER : SSE_C_HEADERS.object.algorithm]: ALGORITHM };
}
