/**
 * `dht put`: streams files to the gateway concurrently and verifies the SHA-256 that the node returns for each file.
 *
 * A failed upload does not stop the other uploads. The command reports each failure and then exits with an error.
 */
import { createHash } from 'node:crypto';
import { extname } from 'node:path';
import type { Command } from 'commander';
import { lookup } from 'mime-types';
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import { getErrorMessage } from '../../../common/domain/errors/caught-errors.ts';
import type { LocalFiles, OpenFile, SkippedFile } from '../../../common/ports/local-files.ts';
import { runBatch } from './batch.ts';
import type { CommandContext } from '../command-context.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure, type ItemFailure } from '../command-failure.ts';
import { NodeClient, type PutResultJson } from '../connection/node-client.ts';
import { parseNonEmpty } from '../option-parsers.ts';
import { printNotice, ResultWriter } from '../output.ts';
import { planUploads, STDIN_PATH, type PutFlags, type PutPlan, type UploadSource } from './put-arguments.ts';
import { ReplayableStdin } from './replayable-stdin.ts';
import { S3_SCHEME } from './s3-uri.ts';
import { TransferProgress } from './transfer-progress.ts';

const BUILT_IN_BUCKET_NOTICE =
  'a name without a bucket is stored in the built-in bucket, which "dht ls -r" shows, but S3 and the console do not. ' +
  'To upload into a bucket: dht put FILE s3://BUCKET/';

type SourceFile = Omit<UploadSource, 'isDirectory'>;

export function registerPutCommand(program: Command, context: CommandContext): void {
  program
    .command('put <files...>')
    .usage('[options] <files...> [s3://bucket[/key]]')
    .description('upload files to s3://BUCKET/KEY or s3://BUCKET/PREFIX/; "-" reads stdin')
    .option('--name <key>', 'the destination of one file or directory, as BUCKET/KEY or a bare name', parseNonEmpty)
    .option('-r, --recursive', 'upload directories recursively')
    .action(async (args: string[], flags: PutFlags) =>
      uploadAll(context, await planUploads(context.deps.files, args, flags), flags),
    );
}

async function uploadAll(context: CommandContext, { sources, bucket }: PutPlan, flags: PutFlags): Promise<void> {
  const { deps } = context;
  const client = new NodeClient(context);
  const isBatch = sources.length > 1 || flags.recursive === true;
  if (isBatch && bucket !== undefined) await client.requireBucket(bucket);
  else await client.requireBuckets(sources.map(({ name }) => name));
  const progress = new TransferProgress(deps);
  const results = new ResultWriter(progress, context.flags.json, isBatch);
  const failures: ItemFailure[] = [];
  let fileCount = 0;
  let builtInCount = 0;
  const onSkip = ({ path, skipReason, isError }: SkippedFile): void => {
    const message = `skipped ${path}: ${skipReason}`;
    printNotice(deps.terminal, message);
    if (isError) failures.push({ name: path, message, code: null });
  };
  try {
    // Computing the total takes an extra directory walk, so do it only for the progress bar.
    if (deps.terminal.isInteractive)
      for await (const { size } of findFiles(deps.files, sources, () => undefined)) progress.addToTotal(size);
    const items = findFiles(deps.files, sources, onSkip);
    await runBatch(deps.terminal, { items, getName: ({ path }) => path }, async (file) => {
      fileCount += 1;
      const result = await uploadFile(context, client, file, (bytes) => progress.advance(bytes, file.name));
      const durability = `${result.durableCopies} of ${result.replicationFactor} replicas durable`;
      const location = result.name.includes('/') ? S3_SCHEME + result.name : result.name;
      if (location === result.name) builtInCount += 1;
      results.write(result, `${location}  ${formatBytes(result.size)}  ${durability}  owner ${result.owner}`);
    });
  } finally {
    progress.stop();
    results.end();
    if (builtInCount > 0) printNotice(deps.terminal, BUILT_IN_BUCKET_NOTICE);
  }
  if (failures.length > 0)
    throw new CommandFailure(EXIT.ERROR, `${failures.length} skipped, ${fileCount} uploaded`, null, false, failures);
  if (fileCount === 0) printNotice(deps.terminal, `no files found in ${sources.map(({ path }) => path).join(', ')}`);
}

async function uploadFile(
  { deps }: CommandContext,
  client: NodeClient,
  { path, name }: SourceFile,
  onBytes: (bytes: number) => void,
): Promise<PutResultJson> {
  const stdin = new ReplayableStdin(deps.input);
  let digest = createHash('sha256');
  const open = async (shouldHash: boolean): Promise<OpenFile> => {
    const file = path === STDIN_PATH ? stdin.open() : await deps.files.open(path, shouldHash).catch(throwOpenError);
    // A read from a failed attempt can complete late, so each attempt has its own digest.
    const attemptDigest = createHash('sha256');
    digest = attemptDigest;
    const next = async (): Promise<Buffer | null> => {
      const chunk = await file.next();
      if (chunk !== null) attemptDigest.update(chunk);
      return chunk;
    };
    return { size: file.size, sha256: file.sha256, next, close: () => file.close() };
  };
  const contentType = lookup(extname(path)) || lookup(extname(name)) || 'application/octet-stream';
  const result = await client.put(name, { contentType, open, onBytes });
  if (result.sha256 !== digest.digest('hex'))
    throw new CommandFailure(EXIT.ERROR, `${path}: checksum mismatch; the node stored SHA-256 ${result.sha256}`);
  return result;
}

/** Expands directories into their files. */
async function* findFiles(
  files: LocalFiles,
  sources: readonly UploadSource[],
  onSkip: (file: SkippedFile) => void,
): AsyncGenerator<SourceFile> {
  for (const source of sources) {
    if (!source.isDirectory) {
      yield source;
      continue;
    }
    for await (const file of files.walk(source.path)) {
      if ('size' in file) yield { path: file.path, name: source.name + file.segments.join('/'), size: file.size };
      else onSkip(file);
    }
  }
}

function throwOpenError(error: unknown): never {
  throw new CommandFailure(EXIT.ERROR, getErrorMessage(error));
}
