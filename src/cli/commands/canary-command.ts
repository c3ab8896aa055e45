/** `dht canary`: runs the durability canary and serves its metrics until it receives a termination signal. */
import { hash } from 'node:crypto';
import type { Command } from 'commander';
import type { AccessKey } from '../../common/s3-client/signing.ts';
import { getStateBucket } from '../canary/canary-state.ts';
import { Canary, type CanaryOptions } from '../canary/canary.ts';
import { cleanUpBucket } from '../canary/cleanup.ts';
import { S3Requests } from '../canary/s3-requests.ts';
import type { CommandContext } from './command-context.ts';
import { resolveGatewayToken, resolveGatewayUrls } from './connection-settings.ts';
import { CommandFailure, createUsageError, EXIT, getErrorMessage } from './exit-code.ts';
import { createIntegerParser, MAX_PORT } from './option-parsers.ts';
import { formatObjectCount, escapeControlCharacters, printResult } from './output.ts';

/** Each object adds up to 150 bytes to the canary's state object, which is saved before every write. */
const MAX_OBJECTS = 10_000;
/** Large enough to exercise streamed bodies as well as small ones that are stored inline. */
const DEFAULT_MAX_SIZE_BYTES = 256 * 1024;
/** The smallest that S3 allows. */
const MIN_PART_BYTES = 5 * 2 ** 20;
const SEED_HEX_DIGITS = 16;

interface CanaryFlags extends Pick<CanaryOptions, 'bucket' | 'prefix' | 'objects' | 'rate'> {
  readonly listen: string;
  readonly port: number;
  readonly maxSize: number;
  readonly seed?: string;
  readonly timeout: number;
  readonly clean?: boolean;
}

export function registerCanaryCommand(program: Command, context: CommandContext): void {
  const parseSize = createIntegerParser(1, 16 * 1024 * 1024);
  program
    .command('canary')
    .summary('continuously verify durability and export metrics')
    .description('Continuously write, read and verify objects. Repeat --url to use several gateways.')
    .option(
      '--bucket <name>',
      'versioned bucket; NAME-state holds the state. Both are created if missing',
      'dht-canary',
    )
    .option('--prefix <prefix>', 'key prefix of the canary objects', 'canary/')
    .option('--listen <host>', 'address that serves /metrics and /livez', 'localhost')
    .option('--port <port>', 'port that serves /metrics and /livez', createIntegerParser(0, MAX_PORT), 9465)
    .option('--objects <count>', 'number of objects', createIntegerParser(1, MAX_OBJECTS), 64)
    .option('--rate <count>', 'operations per second', createIntegerParser(1, 1000), 5)
    .option('--max-size <bytes>', 'maximum object size', parseSize, DEFAULT_MAX_SIZE_BYTES)
    .option('--seed <text>', 'seed for the object contents (default: the prefix)')
    .option('--timeout <seconds>', 'idle timeout per request', createIntegerParser(1, 600), 10)
    .option('--clean', 'delete the canary objects and exit')
    .action(async (flags: CanaryFlags) => {
      const options = await resolveCanaryOptions(context, flags);
      await (flags.clean ? runCleanup(context, options) : runCanary(context, options, flags));
    });
}

async function runCanary(
  context: CommandContext,
  options: CanaryOptions,
  { listen, port }: CanaryFlags,
): Promise<void> {
  const { deps } = context;
  const server = deps.metricsServer();
  const log = (line: string): void => deps.terminal.printToStderr(`dht canary: ${escapeControlCharacters(line)}\n`);
  if (context.options.runtimeWarning) log(context.options.runtimeWarning);
  const canary = new Canary(
    { clock: deps.clock, random: deps.random.fork('canary'), http: deps.http, meter: server.meter, log },
    options,
  );
  const listener = await server.listen({ host: listen, port }).catch((error: unknown) => {
    throw new CommandFailure(EXIT.ERROR, `cannot listen on port ${port}: ${getErrorMessage(error)}`);
  });
  log(`serving metrics on port ${listener.port}`);
  deps.terminal.onStop(() => canary.stop());
  canary.start();
  const stopReason = await canary.whenStopped;
  await listener.close();
  const totals = Object.entries(canary.findings).map(([finding, count]) => `${finding} ${count}`);
  printResult(context, canary.findings, [totals.join('  ')]);
  if (stopReason === 'superseded')
    throw new CommandFailure(EXIT.CONFLICT, `another canary took over ${options.prefix}, or its state was deleted`);
}

async function runCleanup(context: CommandContext, options: CanaryOptions): Promise<void> {
  const deps = { ...context.deps, random: context.deps.random.fork('clean') };
  let removed = 0;
  // The state goes first, because deleting it stops any running canary.
  for (const bucket of [getStateBucket(options.bucket), options.bucket]) {
    const outcome = await cleanUpBucket(new S3Requests(deps, options, bucket), options.prefix);
    removed += outcome.removed;
    if (outcome.kind === 'incomplete')
      throw new CommandFailure(
        EXIT.UNKNOWN,
        `cleanup failed after removing ${formatObjectCount(removed)}: ${outcome.reason}`,
      );
  }
  printResult(context, { removed }, [`${formatObjectCount(removed)} removed`]);
}

async function resolveCanaryOptions(context: CommandContext, flags: CanaryFlags): Promise<CanaryOptions> {
  const { bucket, prefix, objects, rate } = flags;
  if (!/^[\w.-]{1,64}(?:\/[\w.-]{1,64}){0,3}\/$/.test(prefix) || /(?:^|\/)\.{1,2}\//.test(prefix))
    throw createUsageError(`invalid --prefix "${prefix}"; use letters, digits, dots and dashes, and end with a slash`);
  if (![bucket, getStateBucket(bucket)].every((name) => /^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/.test(name)))
    throw createUsageError(`invalid bucket name "${bucket}"; use 3 to 57 lowercase letters, digits, dots and dashes`);
  return {
    gateways: resolveGatewayUrls(context),
    accessKey: await resolveAccessKey(context),
    timeoutMs: flags.timeout * 1000,
    bucket,
    prefix,
    seed: hash('sha256', flags.seed ?? prefix, 'hex').slice(0, SEED_HEX_DIGITS),
    objects,
    rate,
    sizeMax: flags.maxSize,
    partBytes: MIN_PART_BYTES,
  };
}

async function resolveAccessKey(context: CommandContext): Promise<AccessKey | null> {
  const credential = await resolveGatewayToken(context);
  if (credential === null) return null;
  const [, id, secret] = /^([^:]+):(.+)$/.exec(credential) ?? [];
  if (id === undefined || secret === undefined)
    throw createUsageError('the canary needs an access key; set DHT_TOKEN=ACCESS_KEY:SECRET_KEY');
  return { id, secret };
}
