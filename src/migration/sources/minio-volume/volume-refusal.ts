import { DhtError } from '../../../common/domain/errors/error-catalog.ts';

/** DHT_ERR_MINIO_VOLUME. Its message is worded for a volume from which no file of MinIO has been deleted. */
export class VolumeRefusalError extends DhtError {
  /** The part of the message that also holds after a deletion. */
  readonly reason: string;

  constructor(reason: string, adviceIfIntact?: string) {
    super('DHT_ERR_MINIO_VOLUME', adviceIfIntact === undefined ? reason : appendSentence(reason, adviceIfIntact));
    this.reason = reason;
  }
}

export function appendSentence(text: string, sentence: string): string {
  return `${text}${text.endsWith('.') ? '' : '.'} ${sentence}`;
}

/**
 * @param adviceIfIntact - Left out once files of MinIO have been deleted.
 * @throws DhtError DHT_ERR_MINIO_VOLUME. The message must say how to continue.
 */
export function rejectConversion(reason: string, adviceIfIntact?: string): never {
  throw new VolumeRefusalError(reason, adviceIfIntact);
}
