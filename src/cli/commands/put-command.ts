/**
 * dht put: stores files, several side by side, each read while it is sent. `dht put dir/a` stores `a`; with -r, `dir`
 * gives all files below it under `dir/...`. What a receipt says arrived is compared with what was read.
 *
 * Nothing is left out silently: what can't be stored is told and makes the command fail, after everything else was
 * stored.
 */
import { createHash } from 'node:crypto';
import { basename, normalize } from 'node:path';
import type { SkippedFile } from '../../common/ports/local-files.ts';
import type { CommandContext, CommandFlags } from './command-context.ts';
import { CommandFailure, EXIT, messageOf, usageFailure, type ExitCode, type ItemFailure } from './exit-code.ts';
import { JsonOutput } from './json-output.ts';
import { NodeClient } from './node-client.ts';
import { bytesText, noteLine, printable } from './progress-bar.ts';
import { sideBySide } from './side-by-side.ts';
import { StandardInput } from './standard-input.ts';
import { inWords } from './system-words.ts';
import { TransferProgress } from './transfer-progress.ts';

export const PUT_FLAGS: CommandFlags = { values: ['name'], canRecurse: true };

/** As a path. A file of that name is `./-`. */
const STANDARD_INPUT = '-';

interface Item {
  readonly path: string;
  readonly name: string;
}

export async function put(context: CommandContext): Promise<ExitCode> {
  const { args, deps } = context;
  checkNames(args.positionals, args.value('name'));
  const paths = withNamesOfTheirOwn(args.positionals);
  const client = new NodeClient(context);
  const missing: ItemFailure[] = [];
  let begunCount = 0;
  const leaveOut = ({ path, skipped, isMissing }: SkippedFile): void => {
    const message = `${path} is left out: ${inWords(skipped).replace(`${path}: `, '')}`;
    noteLine(deps.terminal, message);
    if (isMissing) missing.push({ name: path, message, code: null });
  };
  const progress = new TransferProgress(deps);
  const json = args.isJson
    ? new JsonOutput(
        (text) => {
          progress.print(text);
        },
        paths.length === 1 && !args.isRecursive ? 'one' : 'array',
      )
    : null;
  try {
    // Only a person wants to know how much is to come, which costs a walk of its own.
    if (deps.terminal.isInteractive)
      for await (const { size } of files(context, paths, () => undefined)) progress.expect(size);
    const items = { items: files(context, paths, leaveOut), nameOf: ({ path }: Item) => path };
    await sideBySide(deps.terminal, items, async ({ path, name: ownName }) => {
      begunCount += 1;
      const receipt = await putFile(context, client, { path, name: ownName }, (bytes) => {
        progress.moved(bytes, ownName);
      });
      if (json === null)
        progress.print(
          `${printable(receipt.name)}  ${bytesText(receipt.size)}  ${receipt.durableCopies} of ` +
            `${receipt.replicationFactor} copies durable  owner ${receipt.owner}\n`,
        );
      else json.add(receipt);
    });
  } finally {
    progress.clear();
    json?.end();
  }
  if (missing.length > 0)
    throw new CommandFailure(
      EXIT.ERROR,
      `${missing.length} left out, ${begunCount === 0 ? 'nothing' : 'everything else'} is stored`,
      null,
      false,
      missing,
    );
  if (begunCount === 0) noteLine(deps.terminal, `nothing is stored: there is no file below ${paths.join(', ')}`);
  return EXIT.OK;
}

function checkNames(paths: readonly string[], name: string | null): void {
  if (paths.length === 0) throw usageFailure('dht put needs a FILE');
  if (name !== null && paths.length > 1) throw usageFailure(`--name is for one file, not for ${paths.length}`);
  if (name === '') throw usageFailure('--name is empty');
  if (name === null && paths.includes(STANDARD_INPUT))
    throw usageFailure('dht put - needs a name for what comes on the standard input: --name NAME');
  for (const path of paths)
    if (name === null && ['..', ''].includes(lastName(path)))
      throw usageFailure(`"${printable(path)}" has no name to store it under: give one with --name`);
}

/** Each path once. Of two files with one name the second would replace the first. */
function withNamesOfTheirOwn(paths: readonly string[]): readonly string[] {
  const known = new Map<string, string>();
  for (const path of paths) {
    const name = lastName(path);
    const other = known.get(name) ?? path;
    if (pathOf(other) !== pathOf(path))
      throw usageFailure(
        `${printable(other)} and ${printable(path)} would both be stored as "${name}": store each by itself, ` +
          'with --name',
      );
    known.set(name, path);
  }
  if (known.has('.') && known.size > 1)
    throw usageFailure('files below "." may have the names of the others: store "." by itself');
  return [...known.values()];
}

async function putFile(
  { deps }: CommandContext,
  client: NodeClient,
  { path, name }: Item,
  onBytes: (bytes: number) => void,
): ReturnType<NodeClient['put']> {
  const input = new StandardInput(deps.input);
  let digest = createHash('sha256');
  const open = async () => {
    const file = path === STANDARD_INPUT ? input.open() : await deps.files.open(path).catch(fail);
    digest = createHash('sha256');
    const next = async (): Promise<Buffer | null> => {
      const bytes = await file.next();
      if (bytes !== null) digest.update(bytes);
      return bytes;
    };
    return { size: file.size, next, close: () => file.close() };
  };
  const receipt = await client.put(name, open, onBytes);
  if (receipt.sha256 !== digest.digest('hex'))
    throw new CommandFailure(EXIT.ERROR, `${path} arrived damaged: its receipt has the digest ${receipt.sha256}`);
  return receipt;
}

/** What is to be stored, in order. */
async function* files(
  { args, deps }: CommandContext,
  paths: readonly string[],
  leaveOut: (file: SkippedFile) => void,
): AsyncGenerator<Item & { readonly size: number }> {
  const ownName = args.value('name');
  for (const path of paths) {
    const last = lastName(path);
    if (path === STANDARD_INPUT) {
      yield { path, name: ownName ?? last, size: 0 };
      continue;
    }
    // What can't be looked at fails like a file that can't be read, and the others go on.
    if (!args.isRecursive || !(await deps.files.isDirectory(path).catch(() => false))) {
      yield { path, name: ownName ?? last, size: deps.terminal.isInteractive ? await sizeOf(deps.files, path) : 0 };
      continue;
    }
    const above = ownName ?? (last === '.' ? null : last);
    for await (const file of deps.files.walk(path)) {
      if ('size' in file)
        yield {
          path: file.path,
          name: [...(above === null ? [] : [above]), ...file.segments].join('/'),
          size: file.size,
        };
      else leaveOut(file);
    }
  }
}

/** 0 for what will fail when it is read. */
async function sizeOf(local: CommandContext['deps']['files'], path: string): Promise<number> {
  try {
    const file = await local.open(path);
    await file.close();
    return file.size ?? 0;
  } catch {
    return 0;
  }
}

function lastName(path: string): string {
  return basename(path);
}

/** The same for each way to write a path. */
function pathOf(path: string): string {
  return normalize(`${path}/`);
}

function fail(error: unknown): never {
  throw new CommandFailure(EXIT.ERROR, messageOf(error));
}
