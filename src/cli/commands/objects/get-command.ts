/** `dht get`: downloads one object, or with `-r` all objects under a prefix. */
import { dirname } from 'node:path';
import { Option, type Command } from 'commander';
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import type { FileTarget } from '../../../common/ports/local-files.ts';
import { runBatch } from './batch.ts';
import type { CommandContext } from '../command-context.ts';
import { Download, type DownloadSink } from './download.ts';
import { FileSink, StreamSink, throwSaveError } from './download-sinks.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure, createUsageError, ReportedFailure } from '../command-failure.ts';
import { toPathSegments } from './key-path.ts';
import { NodeClient } from '../connection/node-client.ts';
import { parseNonEmpty } from '../option-parsers.ts';
import { ResultWriter } from '../output.ts';
import { parseObjectArgument, parseS3Uri, S3_SCHEME, toDirectoryPrefix } from './s3-uri.ts';
import { TransferProgress } from './transfer-progress.ts';

interface GetFlags {
  readonly output?: string;
  readonly recursive?: boolean;
}

/** An object is saved under `directory`, at its name without `strippedPrefix`. */
interface PathMapping {
  readonly directory: string;
  readonly strippedPrefix: string;
}

const FULL_NAME_AS_PATH: PathMapping = { directory: '.', strippedPrefix: '' };

export function registerGetCommand(program: Command, context: CommandContext): void {
  program
    .command('get')
    .argument('[key]', 's3://BUCKET/KEY, or a bare name')
    .argument('[path]', 'a file, a directory, or "-" for stdout (default: the current directory)', parseNonEmpty)
    .description('download s3://BUCKET/KEY to a file or directory')
    .addOption(new Option('-o, --output <file>', 'write to this file; "-" is stdout').conflicts('recursive'))
    .option('-r, --recursive', 'download all objects under a prefix')
    .action((source: string | undefined, path: string | undefined, flags: GetFlags) => {
      validateDestination(source ?? '', path, flags);
      if (flags.recursive) return downloadDirectory(context, source ?? '', path);
      if (source === undefined) throw createUsageError("missing required argument 'key'");
      if (flags.output !== undefined) return downloadToFile(context, parseObjectArgument(source), flags.output);
      return downloadObject(context, source, path);
    });
}

function validateDestination(source: string, path: string | undefined, { output, recursive }: GetFlags): void {
  if ((path ?? output)?.startsWith(S3_SCHEME))
    throw createUsageError('the destination must be local: dht get s3://BUCKET/KEY PATH');
  if (path === undefined) return;
  if (parseS3Uri(source) === null)
    throw createUsageError('the source must start with s3://, as in dht get s3://BUCKET/KEY PATH');
  if (output !== undefined) throw createUsageError('-o cannot be combined with a destination');
  if (recursive && path === '-') throw createUsageError('-r cannot write to stdout');
}

async function downloadObject(context: CommandContext, source: string, path = './'): Promise<void> {
  const uri = parseS3Uri(source);
  const name = uri?.name ?? parseObjectArgument(source);
  if (name.endsWith('/'))
    throw createUsageError(`"${name}" ends with a slash; add -r for all objects under it, or specify a file with -o`);
  const isDirectory = path.endsWith('/') || (await context.deps.files.isDirectory(path).catch(() => false));
  if (path === '-' || !isDirectory) {
    await context.deps.files.makeDirectory(dirname(path)).catch(throwSaveError);
    return await downloadToFile(context, name, path);
  }
  const mapping = uri && { directory: path, strippedPrefix: name.slice(0, name.lastIndexOf('/') + 1) };
  const target = await resolveLocalPath(context, name, mapping ?? FULL_NAME_AS_PATH);
  await downloadTo(context, name, new FileSink(target), target.path);
}

async function downloadDirectory(context: CommandContext, source: string, directory = '.'): Promise<void> {
  const uri = parseS3Uri(source);
  const client = new NodeClient(context);
  if (uri === null) return await downloadByPrefix(context, client, source, FULL_NAME_AS_PATH);
  // A missing directory is created with its first file.
  if (!(await context.deps.files.isDirectory(directory).catch(() => true)))
    throw createUsageError(`${directory} is not a directory`);
  await client.requireBucket(uri.bucket);
  const prefix = toDirectoryPrefix(uri.name);
  await downloadByPrefix(context, client, prefix, { directory, strippedPrefix: prefix });
}

async function downloadToFile(context: CommandContext, key: string, output: string): Promise<void> {
  const { files, terminal } = context.deps;
  const destination = output === '-' ? null : await files.resolveDestination(output).catch(throwSaveError);
  if (destination === null || destination.kind === 'standard-output')
    return await downloadTo(context, key, new StreamSink((bytes) => terminal.writeChunk(bytes)), null);
  if (destination.kind === 'file')
    return await downloadTo(context, key, new FileSink(destination.target), destination.target.path);
  const stream = await destination.open().catch(throwSaveError);
  try {
    await downloadTo(context, key, new StreamSink((bytes) => stream.append(bytes)), output);
  } finally {
    await stream.close().catch(throwSaveError);
  }
}

async function resolveLocalPath({ deps }: CommandContext, key: string, mapping: PathMapping): Promise<FileTarget> {
  const segments = toPathSegments(key.slice(mapping.strippedPrefix.length));
  if (segments === null)
    throw new CommandFailure(EXIT.ERROR, `${key}: the key is not a valid relative path; specify a file with -o`);
  return await deps.files.resolveTarget(segments, mapping.directory).catch(throwSaveError);
}

/**
 * @param file - The path to show in the summary. Null means stdout, in which case no summary or progress bar is shown.
 */
async function downloadTo(
  context: CommandContext,
  key: string,
  sink: DownloadSink,
  file: string | null,
): Promise<void> {
  const { flags, deps } = context;
  const progress = new TransferProgress(deps);
  let totalBytes = 0;
  const onTotal = (bytes: number): void => {
    progress.addToTotal(bytes - totalBytes);
    totalBytes = bytes;
  };
  const onBytes = (bytes: number): void => {
    if (file !== null) progress.advance(bytes, key);
  };
  const download = new Download({ client: new NodeClient(context), clock: deps.clock, onTotal, onBytes }, key, sink);
  const result = await download.run().finally(() => progress.stop());
  if (file !== null)
    new ResultWriter(progress, flags.json, false).write(
      { name: key, file, ...result },
      `${file}  ${formatBytes(result.size)}`,
    );
}

/** The bare name "photos" must not overwrite local files with those of the bucket "photos-backup". */
function isInOtherBucket(name: string, prefix: string): boolean {
  return prefix !== '' && !prefix.includes('/') && name.includes('/') && !name.startsWith(`${prefix}/`);
}

async function downloadByPrefix(
  context: CommandContext,
  client: NodeClient,
  prefix: string,
  mapping: PathMapping,
): Promise<void> {
  const { flags, deps } = context;
  const progress = new TransferProgress(deps);
  const results = new ResultWriter(progress, flags.json, true);
  let objectCount = 0;
  async function* listKeys(): AsyncGenerator<string> {
    for await (const page of client.list(prefix)) {
      const objects = page.objects.filter(({ name }) => !isInOtherBucket(name, prefix));
      for (const { size } of objects) progress.addToTotal(size);
      objectCount += objects.length;
      // Folder markers, which consoles create, have no data to save.
      yield* objects.filter(({ name, size }) => size > 0 || !name.endsWith('/')).map(({ name }) => name);
    }
  }
  try {
    await runBatch(deps.terminal, { items: listKeys(), getName: String }, async (key) => {
      const target = await resolveLocalPath(context, key, mapping);
      const onBytes = (bytes: number): void => progress.advance(bytes, key);
      const result = await new Download({ client, clock: deps.clock, onBytes }, key, new FileSink(target)).run();
      results.write({ name: key, file: target.path, ...result }, `${target.path}  ${formatBytes(result.size)}`);
    });
  } finally {
    progress.stop();
    results.end();
  }
  if (objectCount === 0) throw new ReportedFailure(EXIT.ABSENT, `no objects found with prefix "${prefix}"`);
}
