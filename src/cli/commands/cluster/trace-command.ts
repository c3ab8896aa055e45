/** `dht trace`: prints the requests of all nodes as they complete. */
import { InvalidArgumentError, type Command } from 'commander';
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import type { BodyReader } from '../../../common/domain/registers/object-operation.ts';
import { traceMessageSchema, type TracedRequest, type TraceMessage } from '../../../common/domain/status/trace.ts';
import { TraceRequests } from '../../../common/operations/trace.ts';
import { sleep } from '../../../common/ports/clock.ts';
import type { CommandContext } from '../command-context.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure, createUsageError } from '../command-failure.ts';
import { NodeClient } from '../connection/node-client.ts';
import { parseNonEmpty } from '../option-parsers.ts';
import { escapeControlCharacters, printNotice } from '../output.ts';

type TraceFlags = Readonly<
  Partial<Record<'statusCode' | 'method' | 'operation' | 'user' | 'node' | 'bucket' | 'path', string>> &
    Partial<Record<'all' | 'errors' | 'verbose', boolean>> & { minDuration?: number }
>;

const RECONNECT_DELAY_MS = 1_000;
/** Far above the length of a message. */
const MAX_LINE_LENGTH = 2 ** 20;
const DATA_PREFIX = 'data: ';

export function registerTraceCommand(program: Command, context: CommandContext): void {
  program
    .command('trace')
    .description('show the requests of all nodes as they complete, and why any is denied')
    .option('-e, --errors', 'only failed and denied requests')
    .option('--status-code <status>', 'only this status, such as 404 or 5xx; repeatable', appendToList)
    .option('--method <method>', 'only this HTTP method; repeatable', appendToList)
    .option('--operation <name>', 'only this operation, such as PutObject; repeatable', appendToList)
    .option('--user <name>', 'only this user or access key; repeatable', appendToList)
    .option('--node <host[:/path]>', 'only what this host or drive serves; repeatable', appendToList)
    .option('--bucket <name>', 'only this bucket', parseNonEmpty)
    .option('--path <bucket/key>', 'only paths that begin like this; * matches anything')
    .option('--min-duration <time>', 'only requests that take this long, such as 200ms or 2s', parseDurationMs)
    .option('-a, --all', 'also successful administrative requests')
    .option('-v, --verbose', 'also the request ID and the headers that hold no secret')
    .action((flags: TraceFlags) => trace(context, flags));
}

function appendToList(value: string, previous?: string): string {
  return previous === undefined ? parseNonEmpty(value) : `${previous},${parseNonEmpty(value)}`;
}

function parseDurationMs(text: string): number {
  const [, amount, unit] = /^(\d+(?:\.\d+)?)(ms|s)$/.exec(text) ?? [];
  if (amount === undefined) throw new InvalidArgumentError('Expected a duration such as 200ms or 2s.');
  return Number(amount) * (unit === 's' ? 1000 : 1);
}

async function trace(context: CommandContext, flags: TraceFlags): Promise<void> {
  const { terminal, clock } = context.deps;
  const { statusCode: status, minDuration: minDurationMs, verbose = false, ...filters } = flags;
  if (!TraceRequests.query.shape.status.safeParse(status).success)
    throw createUsageError('--status-code must be a status such as 404 or 5xx');
  const client = new NodeClient(context);
  const { promise: whenStopped, resolve: stop } = Promise.withResolvers<null>();
  terminal.onStop(() => stop(null));
  // Reconnecting fails if the stream has ended because access was revoked.
  for (;;) {
    const body = await Promise.race([
      client.openStream(TraceRequests, { ...filters, status, minDurationMs }),
      whenStopped,
    ]);
    if (body === null) return;
    if (terminal.isInteractive) printNotice(terminal, 'tracing; press Ctrl+C to stop');
    const outcome = await Promise.race([printStream(context, body, verbose), whenStopped]).finally(() => body.cancel());
    if (outcome === null) return;
    printNotice(terminal, 'the trace was interrupted, so requests may be missing; reconnecting');
    await sleep(clock, RECONNECT_DELAY_MS);
  }
}

/** Resolves when the stream ends or breaks. */
async function printStream({ deps, flags }: CommandContext, body: BodyReader, isVerbose: boolean): Promise<void> {
  const decoder = new TextDecoder();
  let partial = '';
  for (;;) {
    const chunk = await body.next().catch(() => null);
    if (chunk === null) return;
    const lines = (partial + decoder.decode(chunk, { stream: true })).split('\n');
    partial = lines.pop() ?? '';
    if (partial.length > MAX_LINE_LENGTH) throw createUnexpectedResponseError();
    let output = '';
    for (const line of lines.filter((text) => text.startsWith(DATA_PREFIX))) {
      const message = parseMessage(line.slice(DATA_PREFIX.length));
      if (flags.json) output += `${JSON.stringify(message)}\n`;
      else if (message.kind === 'notice')
        printNotice(deps.terminal, `${message.drive ?? message.node}: ${message.message}`);
      else for (const text of formatRequest(message, isVerbose)) output += `${escapeControlCharacters(text)}\n`;
    }
    // If the output is slow, the node drops entries and counts them.
    if (output !== '') await deps.terminal.writeChunk(Buffer.from(output));
  }
}

function parseMessage(json: string): TraceMessage {
  try {
    return traceMessageSchema.parse(JSON.parse(json));
  } catch {
    throw createUnexpectedResponseError();
  }
}

function createUnexpectedResponseError(): CommandFailure {
  return new CommandFailure(EXIT.ERROR, "unexpected trace entry; check the URL and the node's version");
}

function formatRequest(request: TracedRequest, isVerbose: boolean): string[] {
  const { time, node, status, operation, method, path, query, user, accessKeyId, remote, error, reason } = request;
  const line = [
    `${time} ${request.drive ?? node} ${status} ${operation} ${method} ${path}${query && `?${query}`}`,
    `${user ?? (accessKeyId === undefined ? 'anonymous' : `key ${accessKeyId}`)} from ${remote}`,
    `${request.durationMs.toFixed(1)} ms`,
    `in ${formatBytes(request.receivedBytes)}, out ${formatBytes(request.sentBytes)}`,
    [error, reason].filter((text) => text !== undefined).join(': '),
  ];
  const formatHeaders = (sign: string, headers: Readonly<Record<string, string>>): string[] =>
    Object.entries(headers).map(([name, value]) => `  ${sign} ${name}: ${value}`);
  const details = [
    `  request ${request.requestId}, first byte after ${request.firstByteMs.toFixed(1)} ms`,
    ...formatHeaders('>', request.requestHeaders),
    ...formatHeaders('<', request.responseHeaders),
  ];
  return [line.join('  ').trimEnd(), ...(isVerbose ? details : [])];
}
