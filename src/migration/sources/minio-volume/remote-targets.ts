/** Reads the destinations of a bucket's replication rules, which MinIO encrypts with SSE-S3 if it has a KMS. */
import { createDecipheriv, createHmac } from 'node:crypto';
import * as z from 'zod';
import { parseJson } from './codecs.ts';
import type { MinioBucket, RemoteTarget } from './minio-volume.ts';
import { unwrapKey } from './system-files.ts';

const FILE = 'bucket-targets.json';
const PREFIX = 'X-Minio-Internal-Server-Side-Encryption-';
const [HEADER_BYTES, NONCE_OFFSET, TAG_BYTES] = [16, 4, 16];

const targetSchema = z.object({
  arn: z.string(),
  /** HOST[:PORT] */
  endpoint: z.string(),
  secure: z.boolean().default(false),
  region: z.string().default(''),
  targetbucket: z.string(),
  replicationSync: z.boolean().default(false),
  credentials: z.object({ accessKey: z.string(), secretKey: z.string() }),
});
const fileSchema = z.object({ Targets: z.array(z.unknown()) });

/** Omits the targets that are malformed or cannot be decrypted. */
export function decodeRemoteTargets({ name, targetFile }: MinioBucket, kmsKey: Buffer | undefined): RemoteTarget[] {
  if (targetFile === undefined) return [];
  const { content, encryption } = targetFile;
  const plaintext = encryption === null ? content : kmsKey && decrypt(name, content, encryption, kmsKey);
  const entries = fileSchema.safeParse(plaintext && parseJson(plaintext)).data?.Targets ?? [];
  return entries
    .flatMap((entry) => targetSchema.safeParse(entry).data ?? [])
    .map(({ arn, endpoint, secure, region, targetbucket, replicationSync, credentials }) => ({
      arn,
      endpoint: `${secure ? 'https' : 'http'}://${endpoint}`,
      region: region || 'us-east-1',
      bucket: targetbucket,
      isSynchronous: replicationSync,
      ...credentials,
    }));
}

function decrypt(bucket: string, content: Buffer, encryption: Buffer, kmsKey: Buffer): Buffer | undefined {
  try {
    const fields = z.record(z.string(), z.string()).parse(parseJson(encryption));
    const read = (name: string): Buffer => Buffer.from(fields[PREFIX + name] ?? '', 'base64');
    const context = [...new Set([bucket, FILE])].sort().map((name) => `"${name}":"${name}"`);
    const dataKey = unwrapKey(read('S3-Kms-Sealed-Key'), kmsKey, `{${context.join()}}`);
    const sealingKey = createHmac('sha256', dataKey).update(read('Iv')).update(`SSE-S3DAREv2-HMAC-SHA256${bucket}`);
    return decryptPackage(decryptPackage(sealingKey.digest(), read('S3-Sealed-Key')), content);
  } catch {
    return undefined;
  }
}

/** Decrypts a DARE 2.0 stream of one package, which holds up to 64 KiB. */
function decryptPackage(key: Buffer, bytes: Buffer): Buffer {
  const nonce = bytes.subarray(NONCE_OFFSET, HEADER_BYTES);
  const options = { authTagLength: TAG_BYTES };
  const decipher =
    bytes[1] === 0
      ? createDecipheriv('aes-256-gcm', key, nonce, options)
      : createDecipheriv('chacha20-poly1305', key, nonce, options);
  const ciphertext = bytes.subarray(HEADER_BYTES, -TAG_BYTES);
  decipher.setAAD(bytes.subarray(0, NONCE_OFFSET), { plaintextLength: ciphertext.length });
  decipher.setAuthTag(bytes.subarray(-TAG_BYTES));
  return Buffer.concat([decipher.update(ciphertext), decipher.final()]);
}
