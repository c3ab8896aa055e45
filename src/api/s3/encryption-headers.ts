/** Headers that ask for encryption, and those that tell of it. */
import { createHash } from 'node:crypto';
import type { Permit } from '../../model/access/decision.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import type { Bucket } from '../../model/objects/bucket.ts';
import {
  encryptionOf,
  KEY_BYTES,
  type BodyCipher,
  type CustomerKey,
  type Encryption,
} from '../../model/objects/encryption.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
import type { S3Request } from './s3-request.ts';

const SERVICE = 'x-amz-server-side-encryption';
const CUSTOMER = `${SERVICE}-customer`;
const COPY_SOURCE_CUSTOMER = 'x-amz-copy-source-server-side-encryption-customer';
const ALGORITHM = 'AES256';
/** A key that has a name. The service has every name: its keys come from the cluster secret. */
export const NAMED = 'aws:kms';
const KEY_NAME = `${SERVICE}-aws-kms-key-id`;
/** The name of a key that was asked for without one. */
const COMMON_NAME = 'aws/s3';

/**
 * Returns a KMS key ID, or the default one if `text` is empty.
 *
 * @throws S3Error InvalidArgument if it could not be returned in a response header.
 */
export function parseKmsKeyId(text: string): string {
  if (/^[\x21-\x7e]{0,2048}$/.test(text)) return text === '' ? COMMON_NAME : text;
  throw new S3Error('InvalidArgument', 'A KMS key ID has at most 2048 printable ASCII characters.');
}

/** The key that the client sends for an object; null: it sends none. InvalidArgument, InvalidRequest. */
export function customerKey(request: S3Request, of: 'object' | 'copy source' = 'object'): CustomerKey | null {
  const prefix = of === 'object' ? CUSTOMER : COPY_SOURCE_CUSTOMER;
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

/** What a new object is encrypted with; null: nothing. InvalidArgument, NotImplemented. */
export async function newObjectCipher(request: S3Request, permit: Permit, bucket: Bucket): Promise<BodyCipher | null> {
  const customer = customerKey(request);
  const service = request.header(SERVICE);
  if (customer !== null && service !== null)
    throw new S3Error(
      'InvalidArgument',
      'Server Side Encryption with Customer provided key is incompatible with the encryption method specified',
    );
  const keyName = request.header(KEY_NAME);
  if (service !== null && service !== ALGORITHM && service !== NAMED)
    throw new S3Error('InvalidArgument', 'The encryption method specified is not supported');
  if (service !== NAMED && keyName !== null && keyName !== '')
    throw new S3Error('InvalidArgument', 'A key id of a key service needs x-amz-server-side-encryption: aws:kms.');
  const wanted =
    customer ??
    (service === null ? bucket.encryption : { keyName: service === NAMED ? parseKmsKeyId(keyName ?? '') : null });
  return wanted === null ? null : await request.store.objects.newCipher(permit, wanted);
}

/** Sizes and digests of an object that a client encrypted are for who has its key. InvalidRequest. */
export async function checkCustomerKey(request: S3Request, permit: Permit, record: LiveRecord): Promise<void> {
  if (encryptionOf(record)?.customerMd5 === null) return;
  await request.store.objects.cipherOf(permit, record, customerKey(request));
}

/** A read can't say how to encrypt. InvalidArgument. */
export function refuseNewCipher(request: S3Request): void {
  if (request.header(SERVICE) !== null)
    throw new S3Error('InvalidArgument', `${SERVICE} is not applicable to reads: the object is as it was written.`);
}

export function encryptionHeaders(record: Pick<LiveRecord, 'meta'>): string[] {
  return headersOf(encryptionOf(record));
}

export function cipherHeaders(cipher: BodyCipher | null): string[] {
  return headersOf(cipher?.encryption ?? null);
}

function headersOf(encryption: Encryption | null): string[] {
  if (encryption === null) return [];
  const { customerMd5, keyName = null } = encryption;
  if (customerMd5 !== null) return [`${CUSTOMER}-algorithm`, ALGORITHM, `${CUSTOMER}-key-md5`, customerMd5];
  return keyName === null ? [SERVICE, ALGORITHM] : [SERVICE, NAMED, KEY_NAME, keyName];
}
