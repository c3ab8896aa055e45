/**
 * dht get: saves an object under its name below the current directory, or where -o says ("-": to the output); with -r
 * all objects whose names begin with a prefix, several side by side.
 */
import type { Destination, FilePlace } from '../../common/ports/local-files.ts';
import type { CommandContext, CommandFlags } from './command-context.ts';
import { Download, type DownloadSink } from './download.ts';
import { FileSink, StreamSink } from './download-sinks.ts';
import { CommandFailure, EXIT, messageOf, usageFailure, type ExitCode } from './exit-code.ts';
import { JsonOutput } from './json-output.ts';
import { NodeClient, type ListPageJson } from './node-client.ts';
import { bytesText, printable } from './progress-bar.ts';
import { sideBySide } from './side-by-side.ts';
import { TransferProgress } from './transfer-progress.ts';

export const GET_FLAGS: CommandFlags = { values: ['output'], canRecurse: true };

type Listed = ListPageJson['objects'][number];

export async function get(context: CommandContext): Promise<ExitCode> {
  const { args } = context;
  const [name, more] = args.positionals;
  if (args.isRecursive) {
    if (more !== undefined) throw usageFailure('dht get -r needs one PREFIX');
    if (args.value('output') !== null) throw usageFailure('-o is for one object, not for -r');
    return await getAll(context, name ?? '');
  }
  if (name === undefined || more !== undefined) throw usageFailure('dht get needs one NAME');
  return await getOne(context, name);
}

async function getOne(context: CommandContext, name: string): Promise<ExitCode> {
  const { args, deps } = context;
  const output = args.value('output');
  if (output === null && name.endsWith('/'))
    throw usageFailure(`"${printable(name)}" has no file name at its end: say where with -o FILE`);
  const destination = await destinationOf(context, name);
  switch (destination.kind) {
    case 'file':
      return await fetchTo(context, name, new FileSink(destination.place), destination.place.path);
    case 'stream': {
      const stream = await destination.open().catch(fail);
      try {
        return await fetchTo(context, name, new StreamSink((bytes) => stream.append(bytes)), output ?? name);
      } finally {
        await stream.close().catch(fail);
      }
    }
    case 'standard-output':
      return await fetchTo(context, name, new StreamSink((bytes) => deps.terminal.pour(bytes)), null);
  }
}

async function destinationOf(context: CommandContext, name: string): Promise<Destination> {
  const { args, deps } = context;
  const output = args.value('output');
  if (output === '-') return { kind: 'standard-output' };
  return output === null
    ? { kind: 'file', place: await placeOf(context, name) }
    : await deps.files.destination(output).catch(fail);
}

/** The file below the current directory that has exactly this name: "a//b" must not take the place of "a/b". */
async function placeOf({ deps }: CommandContext, name: string): Promise<FilePlace> {
  const segments = name.split('/');
  if (segments.some((segment) => ['', '.', '..'].includes(segment)))
    throw new CommandFailure(
      EXIT.ERROR,
      `${name}: not saved, because no file can have this name: say where with dht get NAME -o FILE`,
    );
  return await deps.files.placeBelow(segments).catch(fail);
}

/** `shown`: the place as people know it; null: nothing is said and no bar is drawn. */
async function fetchTo(
  context: CommandContext,
  name: string,
  sink: DownloadSink,
  shown: string | null,
): Promise<ExitCode> {
  const { args, deps } = context;
  const progress = new TransferProgress(deps);
  let total = 0;
  const onTotal = (bytes: number): void => {
    progress.expect(bytes - total);
    total = bytes;
  };
  const onBytes = (bytes: number): void => {
    if (shown !== null) progress.moved(bytes, name);
  };
  try {
    const done = await new Download(
      { client: new NodeClient(context), clock: deps.clock, onTotal, onBytes },
      name,
      sink,
    ).run();
    if (shown === null) return EXIT.OK;
    if (args.isJson) progress.print(`${JSON.stringify({ name, file: shown, ...done })}\n`);
    else progress.print(`${printable(shown)}  ${bytesText(done.size)}\n`);
  } finally {
    progress.clear();
  }
  return EXIT.OK;
}

async function getAll(context: CommandContext, prefix: string): Promise<ExitCode> {
  const { args, deps } = context;
  const client = new NodeClient(context);
  const progress = new TransferProgress(deps);
  const json = args.isJson
    ? new JsonOutput((text) => {
        progress.print(text);
      }, 'array')
    : null;
  let count = 0;
  async function* listed(): AsyncGenerator<Listed> {
    for await (const { objects } of client.list(prefix, null)) {
      for (const { size } of objects) progress.expect(size);
      count += objects.length;
      yield* objects;
    }
  }
  try {
    const items = { items: listed(), nameOf: ({ name }: Listed) => name };
    await sideBySide(deps.terminal, items, async ({ name }) => {
      const place = await placeOf(context, name);
      const done = await new Download(
        {
          client,
          clock: deps.clock,
          onTotal: () => undefined,
          onBytes: (bytes) => {
            progress.moved(bytes, name);
          },
        },
        name,
        new FileSink(place),
      ).run();
      if (json === null) progress.print(`${printable(place.path)}  ${bytesText(done.size)}\n`);
      else json.add({ name, file: place.path, ...done });
    });
  } finally {
    progress.clear();
    json?.end();
  }
  if (count === 0) throw new CommandFailure(EXIT.ABSENT, `no object has a name that begins with "${prefix}"`);
  return EXIT.OK;
}

function fail(error: unknown): never {
  throw new CommandFailure(EXIT.ERROR, `not saved: ${messageOf(error)}`);
}
