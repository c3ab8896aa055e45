/** Maps the arguments of `dht put` to object names, and checks all of them before the first upload. */
import { basename, normalize } from 'node:path';
import { getErrorMessage } from '../../../common/domain/errors/caught-errors.ts';
import { quoteArgument } from '../../../common/domain/formatting/shell-command.ts';
import type { LocalFiles } from '../../../common/ports/local-files.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure, createUsageError } from '../command-failure.ts';
import { parseS3Uri, rejectDotSegments, rejectLongKey, S3_SCHEME, toDirectoryPrefix } from './s3-uri.ts';

/** A file that is literally named "-" can be given as `./-`. */
export const STDIN_PATH = '-';

export interface PutFlags {
  readonly name?: string;
  readonly recursive?: boolean;
}

export interface UploadSource {
  readonly path: string;
  readonly isDirectory: boolean;
  /** In bytes, for the progress bar; 0 if unknown. */
  readonly size: number;
  /** The object name of a file, or the prefix for the files in a directory. */
  readonly name: string;
}

type LocalSource = Omit<UploadSource, 'name'>;

export interface PutPlan {
  readonly sources: readonly UploadSource[];
  /** The bucket of an s3:// destination. */
  readonly bucket: string | undefined;
}

/** @throws CommandFailure if an argument is invalid, or names a file that cannot be read. */
export async function planUploads(files: LocalFiles, args: readonly string[], flags: PutFlags): Promise<PutPlan> {
  const uri = parseS3Uri(flags.name ?? args.at(-1) ?? '');
  const paths = uri === null || flags.name !== undefined ? args : args.slice(0, -1);
  const destination = uri?.name ?? flags.name;
  if (flags.name !== undefined && paths.length > 1)
    throw createUsageError(`--name requires exactly one file, got ${paths.length}`);
  validatePaths(paths, destination);
  const sources: UploadSource[] = [];
  for (const path of deduplicatePaths(paths)) {
    const source = await inspectPath(files, path, flags).catch((error: unknown) => {
      const mayBeDestination = destination === undefined && paths.length > 1 && path === paths.at(-1);
      const hint = mayBeDestination ? `. If ${path} is the destination, write ${quoteArgument(S3_SCHEME + path)}` : '';
      throw new CommandFailure(EXIT.ERROR, `nothing was uploaded: ${getErrorMessage(error)}${hint}`);
    });
    if (source.isDirectory && destination !== undefined && paths.length > 1)
      throw createUsageError(`upload the directory ${path} separately, because keys could collide`);
    sources.push({ ...source, name: deriveName(source, destination) });
  }
  for (const { name } of sources) {
    rejectDotSegments(name);
    if (uri !== null) rejectLongKey(name.slice(uri.bucket.length + 1));
  }
  return { sources, bucket: uri?.bucket };
}

function validatePaths(paths: readonly string[], destination: string | undefined): void {
  if (paths.length === 0 || paths.some((path) => path.startsWith(S3_SCHEME)))
    throw createUsageError('expected local files and then one destination: dht put FILE... s3://BUCKET/');
  const isFullName = destination?.endsWith('/') === false;
  if (isFullName && paths.length > 1)
    throw createUsageError(
      `the destination of several files must end with a slash: ${quoteArgument(`${S3_SCHEME}${destination}/`)}`,
    );
  if (!isFullName && paths.includes(STDIN_PATH))
    throw createUsageError('reading from stdin requires a key: dht put - s3://BUCKET/KEY');
  const unnamed = paths.find((path) => ['..', ''].includes(basename(path)));
  if (unnamed !== undefined && destination === undefined)
    throw createUsageError(`cannot derive a key from "${unnamed}"; add a destination such as s3://BUCKET/`);
}

/** Drops repeated paths, and rejects different paths that would map to the same key. */
function deduplicatePaths(paths: readonly string[]): readonly string[] {
  const pathsByName = new Map<string, string>();
  for (const path of paths) {
    const name = basename(path);
    const previous = pathsByName.get(name) ?? path;
    if (normalize(`${previous}/`) !== normalize(`${path}/`))
      throw createUsageError(
        `${previous} and ${path} both map to key "${name}"; upload each with dht put FILE s3://BUCKET/KEY`,
      );
    pathsByName.set(name, path);
  }
  if (pathsByName.has('.') && pathsByName.size > 1)
    throw createUsageError('"." cannot be combined with other paths; a destination must start with s3://');
  return [...pathsByName.values()];
}

async function inspectPath(files: LocalFiles, path: string, { recursive }: PutFlags): Promise<LocalSource> {
  if (path === STDIN_PATH) return { path, isDirectory: false, size: 0 };
  if (recursive && (await files.isDirectory(path))) return { path, isDirectory: true, size: 0 };
  const file = await files.open(path);
  await file.close();
  return { path, isDirectory: false, size: file.size ?? 0 };
}

function deriveName({ path, isDirectory }: LocalSource, destination: string | undefined): string {
  const base = basename(path);
  if (isDirectory) return destination === undefined && base === '.' ? '' : toDirectoryPrefix(destination ?? base);
  return destination?.endsWith('/') ? destination + base : (destination ?? base);
}
