/** Reads the objects in which MinIO keeps its own state. */
import { createDecipheriv, createHmac } from 'node:crypto';
import { z } from 'zod';
import { decryptStream } from '../../../compat/minio/admin/body-cipher.ts';
import { parseJson } from './codecs.ts';
import { catchDamage, describeDamage } from './damage.ts';
import { SYSTEM_BUCKET, type MinioDeployment } from './drive-formats.ts';
import { readKey } from './key-reader.ts';
import type { MinioKey, VolumeProblem } from './minio-volume.ts';

const MAX_FILE_BYTES = 4 * 2 ** 20;
/** Two 16-bit numbers, the format and its version, precede the MessagePack of a .bin file. */
const BINARY_HEADER = Buffer.of(1, 0, 1, 0);
const ENVELOPE_VERSION = 1;
const ENVELOPE_HEADER_BYTES = 5;
const [IV_BYTES, NONCE_BYTES, TAG_BYTES] = [16, 12, 16];

const base64 = z.base64().transform((text) => Buffer.from(text, 'base64'));
const envelopeSchema = z.object({ kmskey: base64, algorithm: z.string(), nonce: base64 });
const wrappedKeySchema = z.object({ iv: base64, nonce: base64, bytes: base64 });

export const MALFORMED = describeDamage('its file is malformed', 'set it again in MinIO');

/** Returns null if the file does not exist. */
export async function readSystemFile(
  deployment: MinioDeployment,
  name: string,
): Promise<Buffer | VolumeProblem | null> {
  const key = await readKey(deployment, SYSTEM_BUCKET, name);
  return key && (await readContent(key));
}

export async function readContent({ problem, versions: [version] }: MinioKey): Promise<Buffer | VolumeProblem | null> {
  if (problem !== null || version === undefined || version.isDeleteMarker) return problem;
  if (version.size > MAX_FILE_BYTES) return MALFORMED;
  try {
    return version.problem ?? Buffer.concat(await Array.fromAsync(version.read()));
  } catch (error) {
    return { kind: 'damaged', reason: catchDamage(error).message };
  }
}

/** Returns undefined if the file is malformed or of an unknown version. */
export function decodeBinaryFile<T>({ codecs }: MinioDeployment, bytes: Buffer, schema: z.ZodType<T>): T | undefined {
  if (!bytes.subarray(0, BINARY_HEADER.length).equals(BINARY_HEADER)) return undefined;
  try {
    return schema.safeParse(codecs.decode(bytes.subarray(BINARY_HEADER.length))).data;
  } catch (error) {
    catchDamage(error);
    return undefined;
  }
}

/**
 * Parses a configuration or IAM file, which MinIO encrypts if it has a KMS.
 *
 * @param name - The file's key in the system bucket, to which its encryption is bound.
 */
export function decodeJsonFile(
  name: string,
  content: Buffer | VolumeProblem,
  kmsKey: Buffer | undefined,
): { readonly json: unknown } | VolumeProblem {
  if (!Buffer.isBuffer(content)) return content;
  const plaintext = content[0] === ENVELOPE_VERSION ? kmsKey && decrypt(name, content, kmsKey) : content;
  if (plaintext === undefined)
    return { kind: 'encrypted', reason: 'its file is encrypted; set the MINIO_KMS_SECRET_KEY that MinIO had' };
  const json = parseJson(plaintext);
  return json === undefined ? MALFORMED : { json };
}

function decrypt(name: string, bytes: Buffer, kmsKey: Buffer): Buffer | undefined {
  try {
    const end = ENVELOPE_HEADER_BYTES + bytes.readUInt32LE(1);
    const { kmskey, algorithm, nonce } = envelopeSchema.parse(parseJson(bytes.subarray(ENVELOPE_HEADER_BYTES, end)));
    const dataKey = unwrapKey(kmskey, kmsKey, JSON.stringify({ [SYSTEM_BUCKET]: `${SYSTEM_BUCKET}/${name}` }));
    return decryptStream(dataKey, nonce, algorithm.startsWith('ChaCha20'), bytes.subarray(end));
  } catch {
    return undefined;
  }
}

/** Releases before mid-2024 store the three fields as JSON, and later ones concatenate them. */
function unwrapKey(wrapped: Buffer, kmsKey: Buffer, context: string): Buffer {
  const { iv, nonce, bytes } = wrappedKeySchema.safeParse(parseJson(wrapped)).data ?? {
    bytes: wrapped.subarray(0, -IV_BYTES - NONCE_BYTES),
    iv: wrapped.subarray(-IV_BYTES - NONCE_BYTES, -NONCE_BYTES),
    nonce: wrapped.subarray(-NONCE_BYTES),
  };
  const key = createHmac('sha256', kmsKey).update(iv).digest();
  const decipher = createDecipheriv('aes-256-gcm', key, nonce, { authTagLength: TAG_BYTES });
  decipher.setAAD(Buffer.from(context)).setAuthTag(bytes.subarray(-TAG_BYTES));
  return Buffer.concat([decipher.update(bytes.subarray(0, -TAG_BYTES)), decipher.final()]);
}
