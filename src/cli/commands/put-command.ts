/**
 * `dht put`: streams files to the gateway concurrently and verifies the SHA-256 that the node returns for each file.
 *
 * A failed upload does not stop the other uploads. The command reports each failure and then exits with an error.
 */
import { createHash } from 'node:crypto';
import { basename, extname, normalize } from 'node:path';
import type { Command } from 'commander';
import { lookup } from 'mime-types';
import { formatBytes } from '../../common/domain/byte-text.ts';
import type { LocalFiles, OpenFile, SkippedFile } from '../../common/ports/local-files.ts';
import { runBatch } from './batch.ts';
import type { CommandContext } from './command-context.ts';
import { CommandFailure, createUsageError, EXIT, getErrorMessage, type ItemFailure } from './exit-code.ts';
import { NodeClient, type PutResultJson } from './node-client.ts';
import { parseNonEmpty } from './option-parsers.ts';
import { printNotice, ResultWriter } from './output.ts';
import { ReplayableStdin } from './replayable-stdin.ts';
import { TransferProgress } from './transfer-progress.ts';

/** A file that is literally named "-" can be given as `./-`. */
const STDIN_PATH = '-';

interface PutFlags {
  readonly name?: string;
  readonly recursive?: boolean;
}

interface SourceFile {
  readonly path: string;
  /** The object key. */
  readonly name: string;
  /** Used only for the progress bar; 0 if unknown. */
  readonly size: number;
}

export function registerPutCommand(program: Command, context: CommandContext): void {
  program
    .command('put <files...>')
    .description('upload files, using each base name as the key; "-" reads stdin')
    .option('--name <key>', 'object key for a single file, or key prefix for a directory', parseNonEmpty)
    .option('-r, --recursive', 'upload directories recursively')
    .action((paths: string[], flags: PutFlags) => {
      validatePaths(paths, flags);
      return uploadAll(context, deduplicatePaths(paths), flags);
    });
}

async function uploadAll(context: CommandContext, paths: readonly string[], flags: PutFlags): Promise<void> {
  const { deps } = context;
  const client = new NodeClient(context);
  const progress = new TransferProgress(deps);
  const results = new ResultWriter(progress, context.flags.json, paths.length > 1 || flags.recursive === true);
  const failures: ItemFailure[] = [];
  let fileCount = 0;
  const onSkip = ({ path, skipReason, isError }: SkippedFile): void => {
    const message = `skipped ${path}: ${skipReason}`;
    printNotice(deps.terminal, message);
    if (isError) failures.push({ name: path, message, code: null });
  };
  try {
    // Computing the total takes an extra directory walk, so do it only for the progress bar.
    if (deps.terminal.isInteractive)
      for await (const { size } of findFiles(context, paths, flags, () => undefined)) progress.addToTotal(size);
    const items = findFiles(context, paths, flags, onSkip);
    await runBatch(deps.terminal, { items, getName: ({ path }) => path }, async (file) => {
      fileCount += 1;
      const result = await uploadFile(context, client, file, (bytes) => progress.advance(bytes, file.name));
      const durability = `${result.durableCopies} of ${result.replicationFactor} replicas durable`;
      results.write(result, `${result.name}  ${formatBytes(result.size)}  ${durability}  owner ${result.owner}`);
    });
  } finally {
    progress.stop();
    results.end();
  }
  if (failures.length > 0)
    throw new CommandFailure(EXIT.ERROR, `${failures.length} skipped, ${fileCount} uploaded`, null, false, failures);
  if (fileCount === 0) printNotice(deps.terminal, `no files found in ${paths.join(', ')}`);
}

function validatePaths(paths: readonly string[], { name }: PutFlags): void {
  if (name !== undefined) {
    if (paths.length > 1) throw createUsageError(`--name requires exactly one file, got ${paths.length}`);
    return;
  }
  if (paths.includes(STDIN_PATH)) throw createUsageError('reading from stdin requires --name');
  const unnamed = paths.find((path) => ['..', ''].includes(basename(path)));
  if (unnamed !== undefined) throw createUsageError(`cannot derive a key from "${unnamed}"; use --name`);
}

/** Drops repeated paths, and rejects different paths that would map to the same key. */
function deduplicatePaths(paths: readonly string[]): readonly string[] {
  const pathsByName = new Map<string, string>();
  for (const path of paths) {
    const name = basename(path);
    const previous = pathsByName.get(name) ?? path;
    if (normalize(`${previous}/`) !== normalize(`${path}/`))
      throw createUsageError(`${previous} and ${path} both map to key "${name}"; upload them separately with --name`);
    pathsByName.set(name, path);
  }
  if (pathsByName.has('.') && pathsByName.size > 1)
    throw createUsageError('"." cannot be combined with other paths, because their keys could collide');
  return [...pathsByName.values()];
}

async function uploadFile(
  { deps }: CommandContext,
  client: NodeClient,
  { path, name }: SourceFile,
  onBytes: (bytes: number) => void,
): Promise<PutResultJson> {
  const stdin = new ReplayableStdin(deps.input);
  let digest = createHash('sha256');
  const open = async (): Promise<OpenFile> => {
    const file = path === STDIN_PATH ? stdin.open() : await deps.files.open(path).catch(throwOpenError);
    // A read from a failed attempt can complete late, so each attempt has its own digest.
    const attemptDigest = createHash('sha256');
    digest = attemptDigest;
    const next = async (): Promise<Buffer | null> => {
      const chunk = await file.next();
      if (chunk !== null) attemptDigest.update(chunk);
      return chunk;
    };
    return { size: file.size, next, close: () => file.close() };
  };
  const contentType = lookup(extname(path)) || lookup(extname(name)) || 'application/octet-stream';
  const result = await client.put(name, { contentType, open, onBytes });
  if (result.sha256 !== digest.digest('hex'))
    throw new CommandFailure(EXIT.ERROR, `${path}: checksum mismatch; the node stored SHA-256 ${result.sha256}`);
  return result;
}

/** Expands the path arguments into files and their object keys. */
async function* findFiles(
  { deps: { files, terminal } }: CommandContext,
  paths: readonly string[],
  flags: PutFlags,
  onSkip: (file: SkippedFile) => void,
): AsyncGenerator<SourceFile> {
  for (const path of paths) {
    const name = flags.name ?? basename(path);
    if (path === STDIN_PATH) {
      yield { path, name, size: 0 };
    } else if (flags.recursive && (await files.isDirectory(path).catch(() => false))) {
      const prefix = flags.name === undefined && name === '.' ? [] : [name];
      for await (const file of files.walk(path)) {
        if ('size' in file) yield { path: file.path, name: [...prefix, ...file.segments].join('/'), size: file.size };
        else onSkip(file);
      }
    } else {
      // An inaccessible path fails later, when it is opened, without stopping the other uploads.
      yield { path, name, size: terminal.isInteractive ? await readFileSize(files, path).catch(() => 0) : 0 };
    }
  }
}

async function readFileSize(files: LocalFiles, path: string): Promise<number> {
  const file = await files.open(path);
  await file.close();
  return file.size ?? 0;
}

function throwOpenError(error: unknown): never {
  throw new CommandFailure(EXIT.ERROR, getErrorMessage(error));
}
