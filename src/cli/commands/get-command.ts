/** `dht get`: downloads one object, or with `-r` all objects under a prefix. */
import { Option, type Command } from 'commander';
import { formatBytes } from '../../common/domain/byte-text.ts';
import type { FileTarget } from '../../common/ports/local-files.ts';
import { runBatch } from './batch.ts';
import type { CommandContext } from './command-context.ts';
import { Download, type DownloadSink } from './download.ts';
import { FileSink, StreamSink, throwSaveError } from './download-sinks.ts';
import { CommandFailure, createUsageError, EXIT } from './exit-code.ts';
import { toPathSegments } from './key-path.ts';
import { NodeClient } from './node-client.ts';
import { ResultWriter } from './output.ts';
import { TransferProgress } from './transfer-progress.ts';

export function registerGetCommand(program: Command, context: CommandContext): void {
  program
    .command('get [key]')
    .description('download an object into the current directory')
    .addOption(new Option('-o, --output <file>', 'write to this file instead; "-" is stdout').conflicts('recursive'))
    .option('-r, --recursive', 'treat the argument as a prefix and download all matching objects')
    .action((key: string | undefined, { output, recursive }: { output?: string; recursive?: boolean }) => {
      if (recursive) return downloadByPrefix(context, key ?? '');
      if (key === undefined) throw createUsageError("missing required argument 'key'");
      return downloadObject(context, key, output);
    });
}

async function downloadObject(context: CommandContext, key: string, output: string | undefined): Promise<void> {
  const { files, terminal } = context.deps;
  if (output === undefined) {
    if (key.endsWith('/')) throw createUsageError(`key "${key}" ends with a slash; specify a file with -o`);
    const target = await resolveLocalPath(context, key);
    return await downloadTo(context, key, new FileSink(target), target.path);
  }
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

/** Maps a key to a file in the current directory. */
async function resolveLocalPath({ deps }: CommandContext, key: string): Promise<FileTarget> {
  const segments = toPathSegments(key);
  if (segments === null)
    throw new CommandFailure(EXIT.ERROR, `${key}: the key is not a valid relative path; specify a file with -o`);
  return await deps.files.resolveTarget(segments).catch(throwSaveError);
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

async function downloadByPrefix(context: CommandContext, prefix: string): Promise<void> {
  const { flags, deps } = context;
  const client = new NodeClient(context);
  const progress = new TransferProgress(deps);
  const results = new ResultWriter(progress, flags.json, true);
  let objectCount = 0;
  async function* listKeys(): AsyncGenerator<string> {
    for await (const { objects } of client.list(prefix)) {
      for (const { size } of objects) progress.addToTotal(size);
      objectCount += objects.length;
      yield* objects.map(({ name }) => name);
    }
  }
  try {
    await runBatch(deps.terminal, { items: listKeys(), getName: String }, async (key) => {
      const target = await resolveLocalPath(context, key);
      const onBytes = (bytes: number): void => progress.advance(bytes, key);
      const result = await new Download({ client, clock: deps.clock, onBytes }, key, new FileSink(target)).run();
      results.write({ name: key, file: target.path, ...result }, `${target.path}  ${formatBytes(result.size)}`);
    });
  } finally {
    progress.stop();
    results.end();
  }
  if (objectCount === 0) throw new CommandFailure(EXIT.ABSENT, `no objects found with prefix "${prefix}"`);
}
