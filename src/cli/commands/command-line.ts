/** The program `dht` without `dht node`: finds the command, runs it, and turns its end into an exit code. */
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { key, KEY_FLAGS, user, USER_FLAGS } from './access-commands.ts';
import { bucket, BUCKET_FLAGS } from './bucket-command.ts';
import { canary, CANARY_FLAGS } from './canary-command.ts';
import {
  COMMON_FLAGS,
  parseArguments,
  type CommandContext,
  type CommandDeps,
  type CommandFlags,
  type CommandOptions,
} from './command-context.ts';
import { completionScript, flagsOf } from './completion-command.ts';
import { dev, DEV_FLAGS } from './dev-command.ts';
import { CommandFailure, EXIT, messageOf, usageFailure, type ExitCode } from './exit-code.ts';
import { get, GET_FLAGS } from './get-command.ts';
import { HELP, helpOf } from './help-text.ts';
import { list, LS_FLAGS } from './ls-command.ts';
import { printable } from './progress-bar.ts';
import { put, PUT_FLAGS } from './put-command.ts';
import { explain, join, leave, LEAVE_FLAGS, recover, status } from './ring-commands.ts';
import { remove, RM_FLAGS } from './rm-command.ts';

interface Command {
  readonly flags: CommandFlags;
  run(context: CommandContext): Promise<ExitCode>;
}

const NO_FLAGS: CommandFlags = { values: [] };

const COMMANDS: ReadonlyMap<string, Command> = new Map<string, Command>([
  ['dev', { flags: DEV_FLAGS, run: dev }],
  ['put', { flags: PUT_FLAGS, run: put }],
  ['get', { flags: GET_FLAGS, run: get }],
  ['ls', { flags: LS_FLAGS, run: list }],
  ['rm', { flags: RM_FLAGS, run: remove }],
  ['bucket', { flags: BUCKET_FLAGS, run: bucket }],
  ['user', { flags: USER_FLAGS, run: user }],
  ['key', { flags: KEY_FLAGS, run: key }],
  ['status', { flags: NO_FLAGS, run: status }],
  ['explain', { flags: NO_FLAGS, run: explain }],
  ['join', { flags: NO_FLAGS, run: join }],
  ['leave', { flags: LEAVE_FLAGS, run: leave }],
  ['canary', { flags: CANARY_FLAGS, run: canary }],
  ['completion', { flags: NO_FLAGS, run: completion }],
  ['recover', { flags: { values: [], switches: ['accept-data-loss'] }, run: recover }],
]);

function completion({ args, deps, options }: CommandContext): Promise<ExitCode> {
  const own = [...COMMANDS].map(([name, { flags }]) => ({ name, flags: flagsOf(flags) }));
  const others = [
    { name: 'node', flags: [...options.nodeFlags, 'help'] },
    { name: 'help', flags: [] },
    { name: 'version', flags: ['json'] },
  ];
  const [shell, extra] = args.positionals;
  deps.terminal.print(completionScript(extra === undefined ? shell : undefined, [...own, ...others]));
  return Promise.resolve(EXIT.OK);
}

/** Runs `dht ARGS...`; resolves with the exit code. */
export async function runCommandLine(
  argv: readonly string[],
  deps: CommandDeps,
  options: CommandOptions,
): Promise<ExitCode> {
  const { terminal } = deps;
  try {
    const { name, rest } = commandOf(argv);
    const flags = rest.slice(0, rest.includes('--') ? rest.indexOf('--') : rest.length);
    if (name === 'help') {
      terminal.print(helpFor(parseArguments(name, rest.filter(isNoHelpFlag), NO_FLAGS).positionals[0] ?? null));
      return argv.length === 0 ? EXIT.USAGE : EXIT.OK;
    }
    if (!flags.every(isNoHelpFlag)) {
      terminal.print(helpFor(name));
      return EXIT.OK;
    }
    if (name === 'version') {
      terminal.print(
        `${rest.includes('--json') ? JSON.stringify({ version: options.version }) : `dht ${options.version}`}\n`,
      );
      return EXIT.OK;
    }
    // Otherwise it never comes here.
    if (name === 'node') throw usageFailure('the settings of a node stand behind it: dht node SETTING...');
    const command = COMMANDS.get(name);
    if (command === undefined) throw noSuchCommand(name);
    return await command.run({ deps, options, args: parseArguments(name, rest, command.flags) });
  } catch (error) {
    const { message, code, exitCode, failures } = failureOf(error);
    terminal.note(`dht: ${printable(message)}\n`);
    if (argv.includes('--json'))
      terminal.print(
        `${JSON.stringify({ error: { message, code, exitCode, ...(failures.length > 0 && { failures }) } })}\n`,
      );
    return exitCode;
  }
}

const isNoHelpFlag = (word: string): boolean => word !== '--help' && word !== '-h';

/** The command, and its arguments with the common flags that stand before it. */
function commandOf(argv: readonly string[]): { readonly name: string; readonly rest: readonly string[] } {
  let at = 0;
  for (let word = argv[at]; word?.startsWith('-') === true; word = argv[at]) {
    if (word === '--help' || word === '-h') return { name: 'help', rest: argv.slice(at + 1) };
    if (word === '--version') return { name: 'version', rest: argv.toSpliced(at, 1) };
    const [flag = ''] = word.slice(2).split('=');
    const takesValue = COMMON_FLAGS.some((common) => common === flag);
    if (!takesValue && word !== '--json')
      throw usageFailure(`${word} can't stand before the command: say dht COMMAND ${word}`);
    at += takesValue && !word.includes('=') ? 2 : 1;
  }
  const name = argv[at];
  if (name === undefined && argv.length > 0) throw usageFailure('there is no command');
  return { name: name ?? 'help', rest: [...argv.slice(0, at), ...argv.slice(at + 1)] };
}

/** Null: of all commands. */
function helpFor(command: string | null): string {
  const text = command === null ? HELP : helpOf(command);
  if (text === null) throw noSuchCommand(command ?? '');
  return text;
}

function noSuchCommand(name: string): CommandFailure {
  return usageFailure(`there is no command "${name}"`);
}

export function failureOf(error: unknown): CommandFailure {
  if (error instanceof CommandFailure) return error;
  // A secret that can't be one.
  if (error instanceof DhtError) return new CommandFailure(EXIT.USAGE, error.message, error.code);
  // The operating system's no, to a file or a directory that a command needs.
  if (error instanceof Error && 'syscall' in error) return new CommandFailure(EXIT.ERROR, messageOf(error));
  const [, place = ''] = /\n +at (.*)/.exec(error instanceof Error ? (error.stack ?? '') : '') ?? [];
  return new CommandFailure(
    EXIT.INTERNAL,
    `the program met an error of its own, please report it: ${String(error)} ${place}`,
  );
}
