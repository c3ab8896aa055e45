/** The backup programs of the drill. Each copies one directory to a path of its own. */
import assert from 'node:assert/strict';
import { requireProgram, run } from '../clients/installed.ts';

export interface Tool {
  readonly name: 'rsync' | 'tar' | 'restic';
  /** The exit code for files that change or vanish, as the end of the log and temporary files do in a backup. */
  readonly acceptedExit?: number;
  /** Creates what the first copy needs. */
  prepare?(copy: string): Promise<unknown>;
  buildCopyArguments(directory: string, copy: string, kibPerSecond: number): string[];
  /** Fills an empty directory. */
  restore(copy: string, directory: string): Promise<unknown>;
  /** Updates an existing copy at full speed, and returns the bytes that it transferred. */
  update?(directory: string, copy: string): Promise<number>;
}

const TAR_RECORD_KIB = 10;
const TAR_PAUSES_PER_SECOND = 10;
const RESTIC_OPTIONS = ['--insecure-no-password', '--no-cache', '--compression=off'];

export const RSYNC: Tool = {
  name: 'rsync',
  acceptedExit: 24,
  buildCopyArguments: (directory, copy, kibPerSecond) => ['-a', `--bwlimit=${kibPerSecond}`, `${directory}/`, copy],
  restore: (copy, directory) => run(requireProgram('rsync'), ['-a', `${copy}/`, directory]),
  update: async (directory, copy) => {
    const options = ['-a', '--delete', '--stats', '--no-human-readable'];
    const output = await runCopy([requireProgram('rsync'), ...options, `${directory}/`, copy], RSYNC.acceptedExit);
    return parseNumber(output, /Total transferred file size: (\d+)/);
  },
};

export const TAR: Tool = {
  name: 'tar',
  acceptedExit: 1,
  buildCopyArguments: (directory, copy, kibPerSecond) => [
    `--checkpoint=${Math.ceil(kibPerSecond / TAR_RECORD_KIB / TAR_PAUSES_PER_SECOND)}`,
    `--checkpoint-action=exec=sleep ${1 / TAR_PAUSES_PER_SECOND}`,
    ...['-C', directory, '-cf', copy, '.'],
  ],
  restore: (copy, directory) => run(requireProgram('tar'), ['-C', directory, '-xf', copy]),
};

export const RESTIC: Tool = {
  name: 'restic',
  prepare: (copy) => runRestic(copy, ['init']),
  // Small packs and a single upload make the limit slow down the reading too.
  buildCopyArguments: (directory, copy, kibPerSecond) => [
    ...[...RESTIC_OPTIONS, '--repo', copy, `--limit-upload=${kibPerSecond}`],
    ...['--pack-size=4', '--option=local.connections=1', 'backup', '--quiet', directory],
  ],
  restore: (copy, directory) => runRestic(copy, ['restore', `latest:${directory}`, '--target', directory]),
  update: async (directory, copy) =>
    parseNumber(await runRestic(copy, ['backup', '--json', '--quiet', directory]), /"data_added":(\d+)/),
};

/** Returns the output of a command, and rejects if it fails with any other code than `acceptedExit`. */
export function runCopy(command: readonly string[], acceptedExit = 0): Promise<string> {
  return run('sh', ['-c', `"$@" || test $? = ${acceptedExit}`, 'sh', ...command]);
}

function runRestic(repository: string, args: readonly string[]): Promise<string> {
  return run(requireProgram('restic'), [...RESTIC_OPTIONS, '--repo', repository, ...args]);
}

function parseNumber(output: string, pattern: RegExp): number {
  return Number(pattern.exec(output)?.[1] ?? assert.fail(`No ${pattern} in:\n${output}`));
}
