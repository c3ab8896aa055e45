/** Parses `s3://BUCKET/KEY` arguments. As in the AWS CLI, the key is literal: "%", "?", "#" and "*" have no meaning. */
import { hasDotSegment } from '../../../common/domain/http/url-path.ts';
import { MAX_OBJECT_KEY_BYTES } from '../../../common/domain/limits.ts';
import { EXIT, type ExitCode } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure, createUsageError } from '../command-failure.ts';

export const S3_SCHEME = 's3://';

export interface S3Uri {
  readonly bucket: string;
  /** Empty if the URI names only the bucket. */
  readonly key: string;
  /** "BUCKET/KEY", the object name or prefix in the /v1 API. */
  readonly name: string;
}

/** Returns null for an argument without the scheme. @throws CommandFailure if the bucket or key is invalid. */
export function parseS3Uri(text: string): S3Uri | null {
  if (!text.startsWith(S3_SCHEME)) return null;
  const [bucket = '', ...segments] = text.slice(S3_SCHEME.length).split('/');
  if (bucket === '') throw createUsageError(`"${text}" has no bucket; expected s3://BUCKET/KEY`);
  const key = segments.join('/');
  rejectLongKey(key);
  return { bucket, key, name: `${bucket}/${key}` };
}

export function rejectLongKey(key: string): void {
  const length = Buffer.byteLength(key);
  if (length > MAX_OBJECT_KEY_BYTES)
    throw createUsageError(`a key has ${length} bytes (limit ${MAX_OBJECT_KEY_BYTES})`);
}

/** Parses BUCKET or s3://BUCKET. */
export function parseBucket(text: string): string {
  const uri = parseS3Uri(text);
  if (uri?.key) throw createUsageError(`"${text}" is not a bucket; expected s3://BUCKET`);
  return uri?.bucket ?? text;
}

/** Parses BUCKET[/PREFIX], with or without the scheme. */
export function parsePrefix(text: string): string {
  if (text === '') throw createUsageError('the bucket name must not be empty');
  return parseS3Uri(text) === null ? text : text.slice(S3_SCHEME.length);
}

/** Returns the /v1 name of s3://BUCKET/KEY, and any other argument unchanged. */
export function parseObjectArgument(text: string): string {
  const uri = parseS3Uri(text);
  if (text === '' || uri?.key === '') throw createUsageError(`"${text}" has no key; expected s3://BUCKET/KEY`);
  return uri?.name ?? text;
}

/** Ends a prefix with a slash, so that "photos" does not match "photos-backup/". */
export function toDirectoryPrefix(name: string): string {
  return name.endsWith('/') ? name : `${name}/`;
}

/** The node also rejects them, but a proxy may normalize them first, and `rm` would then delete the wrong object. */
export function rejectDotSegments(name: string, exitCode: ExitCode = EXIT.USAGE): void {
  if (hasDotSegment(name))
    throw new CommandFailure(exitCode, 'keys with a "." or ".." segment require an S3 client or the console');
}
