/**
 * Encrypts the text of a cluster secret file with the static KMS key. Each line is encrypted by itself, as
 * `kms:KEY_ID:CIPHERTEXT`, so that an operator can add and swap lines during a rotation.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { deriveKey, unwrap, wrap } from './key-wrapping.ts';

/** The value of MINIO_KMS_SECRET_KEY. */
export interface StaticKey {
  /** 32 bytes in base64. */
  readonly key: string;
}

const KEY_ID_BYTES = 8;
const ENCRYPTED_LINE = /^kms:([\da-f]{16}):(.*)$/;
/** The label of the derived keys, and the associated data. Stored files depend on it. */
const CONTEXT = 'cluster secret';

export function listSecretLines(text: string): string[] {
  return text.split('\n').flatMap((line) => line.trim() || []);
}

export function isLineEncrypted(line: string): boolean {
  return ENCRYPTED_LINE.test(line);
}

/** Leaves encrypted lines as they are. The result is the same on every drive, so that a damaged copy is outvoted. */
export function encryptSecret(text: string, kmsKey: StaticKey): string {
  return mapLines(text, (line) => {
    if (isLineEncrypted(line)) return line;
    const syntheticIv = { hex: (byteCount: number) => derive(kmsKey, 'IV', line).toString('hex', 0, byteCount) };
    return `kms:${computeKeyId(kmsKey)}:${wrap(derive(kmsKey, 'key'), Buffer.from(line), CONTEXT, syntheticIv)}`;
  });
}

/**
 * Leaves plaintext lines as they are.
 *
 * @throws DhtError DHT_ERR_SETTING_INVALID if the key is missing or wrong, or a line is corrupt.
 */
export function decryptSecret(text: string, kmsKey: StaticKey | null): string {
  return mapLines(text, (line) => {
    const plaintext = decryptLine(line, kmsKey);
    if (plaintext === null) throw new DhtError('DHT_ERR_SETTING_INVALID', describeFailure(line, kmsKey));
    return plaintext;
  });
}

/** Like `decryptSecret`, but returns null instead of throwing. */
export function decryptLine(line: string, kmsKey: StaticKey | null): string | null {
  const ciphertext = ENCRYPTED_LINE.exec(line)?.[2];
  if (ciphertext === undefined) return line;
  return kmsKey && (unwrap(derive(kmsKey, 'key'), ciphertext, CONTEXT)?.toString() ?? null);
}

function describeFailure(line: string, kmsKey: StaticKey | null): string {
  if (kmsKey !== null && ENCRYPTED_LINE.exec(line)?.[1] === computeKeyId(kmsKey))
    return 'the encrypted cluster secret is corrupt. Copy it from another drive or a backup, or run "dht salvage"';
  return (
    'the cluster secret is encrypted with a KMS key, but MINIO_KMS_SECRET_KEY ' +
    `${kmsKey === null ? 'is not set' : 'is a different key'}. Nothing was changed. Set the cluster's key. If it is ` +
    'lost, or for "dht node", see docs/operations/credentials.md#lost-kms-key'
  );
}

function mapLines(text: string, convert: (line: string) => string): string {
  return listSecretLines(text)
    .map((line) => `${convert(line)}\n`)
    .join('');
}

function computeKeyId(kmsKey: StaticKey): string {
  return derive(kmsKey, 'key ID').toString('hex', 0, KEY_ID_BYTES);
}

function derive({ key }: StaticKey, ...labels: readonly string[]): Buffer {
  return deriveKey(Buffer.from(key, 'base64'), CONTEXT, ...labels);
}
