import { UnreadableFileError } from '../../../common/ports/read-only-files.ts';
import { computeJsonDigest } from './codecs.ts';
import { MinioDamageError, type MinioKey, type VolumeProblem } from './minio-volume.ts';

export const HEAL_ADVICE = 'heal it in MinIO';
export const IMPORT_ADVICE = 'copy it from a running MinIO with "dht import"';

export function describeDamage(fault: string, advice = HEAL_ADVICE): VolumeProblem {
  return { kind: 'damaged', reason: `${fault}; ${advice}` };
}

export function createUnreadableKey(key: string, problem: VolumeProblem): MinioKey {
  return { key, versions: [], problem, digest: computeJsonDigest([key, null]), files: [] };
}

/** Returns the error if the volume is at fault, and rethrows any other. */
export function catchDamage(error: unknown): MinioDamageError {
  if (error instanceof MinioDamageError) return error;
  if (error instanceof UnreadableFileError) return new MinioDamageError(`unreadable (${error.message})`);
  throw error;
}

export function isAccessDenied({ message }: MinioDamageError): boolean {
  return /^unreadable \((?:EACCES|EPERM)/.test(message);
}
