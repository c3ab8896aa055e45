/**
 * Locates a flipped bit in the generated cluster secret. The file has no checksum, because operators copy and edit it,
 * but only the original unwraps the keyring.
 */
import { dirname, join } from 'node:path';
import { DhtError } from '../common/domain/errors/error-catalog.ts';
import type { Disk } from '../common/ports/disk.ts';
import type { Documents } from '../documents/documents.ts';
import { KEYRING_NAME } from '../documents/reserved-names.ts';
import type { StaticKey } from '../iam/identity/secret-encryption.ts';
import { unwrapKeys, type StoredKeyring } from '../iam/identity/stored-keyring.ts';
import { deriveWrappingKey } from '../platform/runtime/secrets/cluster-secret.ts';
import { SECRET_FILE } from '../platform/runtime/disk/drive-files.ts';
import { withFile } from '../storage/io/disk-errors.ts';
import { correctBit, type Correction } from '../storage/log/damaged-batch.ts';
import { parseStoredSecret } from './stored-secret.ts';

export interface SecretCorrection extends Correction {
  readonly file: string;
  /** The corrected contents of the file. */
  readonly text: string;
}

/** Far above the size of two secrets. The cost of the search is quadratic in it. */
const MAX_SECRET_BYTES = 512;

/** Returns null if the node's data directory has no readable secret file. */
export async function readLocalSecret(
  disk: Disk,
  nodeDirectory: string,
): Promise<{ readonly file: string; readonly bytes: Buffer } | null> {
  const file = join(dirname(nodeDirectory), SECRET_FILE);
  const bytes = await withFile(disk, file, (opened) => opened.read(0, MAX_SECRET_BYTES)).catch(() => null);
  return bytes === null ? null : { file, bytes };
}

/** Returns null if the secret is intact, if more than one bit is wrong, or if the keyring is unreadable. */
export async function findSecretCorrection(
  documents: Documents,
  { file, bytes }: { readonly file: string; readonly bytes: Buffer },
  kmsKey: StaticKey | null,
): Promise<SecretCorrection | null> {
  const keyring = await documents.read(KEYRING_NAME).catch(() => null);
  if (keyring === null) return null;
  const isValid = (candidate: Buffer): boolean => {
    try {
      const { accepted } = parseStoredSecret(candidate.toString(), kmsKey);
      return unwrapKeys(keyring.value as StoredKeyring, accepted.map(deriveWrappingKey)) !== null;
    } catch (error) {
      if (error instanceof DhtError) return false;
      throw error;
    }
  };
  const corrected = Buffer.from(bytes);
  const correction = isValid(corrected) ? null : correctBit(corrected, isValid);
  return correction && { ...correction, file, text: corrected.toString() };
}
