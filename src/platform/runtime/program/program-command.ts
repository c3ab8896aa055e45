/** Finds the command that starts this program, for printed examples and for the nodes of `dht dev`. */
import { existsSync, realpathSync } from 'node:fs';
import path from 'node:path';

export interface Invocation {
  readonly execPath: string;
  readonly script: string;
  readonly searchPath: string;
  readonly workingDirectory: string;
}

/**
 * Returns `dht` if the PATH leads to this installation. Otherwise returns the launcher, or the Node binary and script
 * if the launcher might choose another Node. Paths are relative only in the installation's own directory.
 */
export function getProgramCommand(invocation = getInvocation()): readonly string[] {
  const script = resolveLinks(invocation.script) ?? invocation.script;
  const launcher = path.join(path.dirname(script), 'dht');
  const installed = findOnPath(invocation.searchPath);
  if (installed === launcher || installed === script) return ['dht'];
  const usesOwnNode = invocation.execPath.includes('/node_modules/') && existsSync(launcher);
  const root = path.resolve(script, '../..');
  return (usesOwnNode ? [launcher] : [invocation.execPath, script]).map((file) =>
    root === invocation.workingDirectory && file.startsWith(`${root}/`) ? `.${file.slice(root.length)}` : file,
  );
}

function getInvocation(): Invocation {
  const { execPath, argv, env } = process;
  return { execPath, script: argv[1] ?? '', searchPath: env['PATH'] ?? '', workingDirectory: process.cwd() };
}

/** Skips the directories that npm adds for one command, because the user's shell does not search them. */
function findOnPath(searchPath: string): string | undefined {
  return searchPath
    .split(path.delimiter)
    .filter((directory) => !directory.endsWith('node_modules/.bin'))
    .map((directory) => resolveLinks(path.join(directory, 'dht')))
    .find((file) => file !== undefined);
}

function resolveLinks(file: string): string | undefined {
  try {
    return realpathSync(file);
  } catch {
    return undefined;
  }
}
