#!/usr/bin/env node
/**
 * The launcher of the program `dht`.
 *
 * It runs on any Node, to say so when this one is too old for the program. `npx dht` and the npm scripts find the Node
 * that `npm ci` has put into node_modules.
 *
 * Sixteen threads for libuv's pool, where file operations run: with the default of four, a few slow fsyncs hold up
 * every other read of the node. The pool reads the setting once, at its first use, so it is set before the program is
 * loaded. A setting from outside wins.
 *
 * V8 holds the bytes of buffers against its whole heap, not against a small limit of their own: otherwise a few large
 * files that pass through make it collect garbage all the time. It lets the heap grow by 40 % between two collections,
 * and keeps new objects in 8 MiB instead of 16: a node needs 60 MiB less and is as fast. Of all these only the last has
 * to be known when a process starts, so a node takes the place of its launcher, under the same process id.
 * So has the number of glibc's arenas: with the default of eight for each core, the threads leave holes in memory.
 */
import { existsSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { setFlagsFromString } from 'node:v8';

const NODE_MAJOR_MIN = 24;
const main = new URL('../dist/app/main.js', import.meta.url);

function refuse(message) {
  process.stderr.write(`dht: ${message}\n`);
  process.exit(1);
}

const nodeMajor = Number.parseInt(process.versions.node, 10);
if (nodeMajor < NODE_MAJOR_MIN) {
  refuse(
    `needs Node ${NODE_MAJOR_MIN} or later, this is ${process.versions.node}. Run it as "npx dht": that uses the ` +
      'Node which "npm ci" has installed, for which Node 20.19 is enough',
  );
}
if (!existsSync(main)) refuse('is not built yet. Run "npm run build" first ("npm start" does it too)');

process.env.UV_THREADPOOL_SIZE ??= '16';
process.env.MALLOC_ARENA_MAX ??= '2';
if (process.argv[2] === 'node' && mayStartAgain()) startAgain('--max-semi-space-size=8');
if (nodeMajor >= 26) setFlagsFromString('--external-memory-accounted-in-global-limit');
setFlagsFromString('--heap-growing-percent=40');
await import(main.href);

/** Not when a user has set the size, a debugger or a parent process is connected, or Node was started by a loader. */
function mayStartAgain() {
  const { execArgv, env, execPath, connected } = process;
  const options = [...execArgv, env.NODE_OPTIONS ?? ''].join(' ');
  return !/semi.space|--inspect/.test(options) && connected !== true && path.basename(execPath).startsWith('node');
}

/** Returns only where a process can't do that: then the node needs more memory. */
function startAgain(flag) {
  const { execPath, execArgv, argv, env } = process;
  try {
    process.execve(execPath, [execPath, ...execArgv, flag, fileURLToPath(import.meta.url), ...argv.slice(2)], env);
  } catch {
    // Windows has no such call.
  }
}
