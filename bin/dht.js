#!/usr/bin/env node
/**
 * Configures the runtime and loads the program. It runs on any Node version so that it can report one that is too old.
 * `bin/dht` and the npm scripts start it with the Node binary that npm installs in node_modules.
 *
 * The libuv thread pool gets 16 threads, because with the default of 4 a few slow fsyncs block all other file I/O. The
 * pool reads its size on first use, so it is set before the program loads. An existing value takes precedence.
 *
 * glibc is limited to two malloc arenas to reduce fragmentation. `STARTUP_FLAGS` and the arena count are read only at
 * process start, so `dht node` and `dht server` re-execute themselves under the same PID. All other V8 flags belong in
 * src/platform/runtime/process/v8-flags.ts, which explains why they would slow down the start here.
 */
import path from 'node:path';
import { fileURLToPath } from 'node:url';

/** The byte threads need a version that can transfer a socket. */
const MIN_NODE = '26.10';
const STARTUP_FLAGS = [
  // Keeps the heap small.
  '--max-semi-space-size=8',
  // Growing it step by step would cost the start five more minor collections and two major ones.
  '--min-semi-space-size=8',
  // Each compiler thread leaves several MiB behind in the malloc heap.
  '--concurrent-turbofan-max-threads=1',
  // The memory reducer runs when the process is idle, and ignores --retain-maps-for-n-gc.
  '--no-memory-reducer',
  // The router calls url.parse for an absolute request target. Node ignores that only inside node_modules.
  '--disable-warning=DEP0169',
];
const main = new URL('../dist/app/main.js', import.meta.url);

function fail(message) {
  process.stderr.write(`dht: ${message}\n`);
  process.exit(1);
}

const [major, minor] = process.versions.node.split('.').map(Number);
const [minMajor, minMinor] = MIN_NODE.split('.').map(Number);
if (major < minMajor || (major === minMajor && minor < minMinor)) {
  fail(
    `Node ${MIN_NODE} or later is required (found ${process.versions.node}). Run bin/dht, which uses the ` +
      'Node binary that npm installs as an optional dependency',
  );
}

process.env.UV_THREADPOOL_SIZE ??= '16';
process.env.MALLOC_ARENA_MAX ??= '2';
if (['node', 'server'].includes(process.argv[2]) && canReexec()) reexec();
// V8 has sized its compiler pool by now. Restoring the default makes Node's code cache valid again.
process.getBuiltinModule('node:v8').setFlagsFromString('--concurrent-turbofan-max-threads=4');
if (!process.getBuiltinModule('node:fs').existsSync(main))
  fail('not built yet. Run "npm run build" in the checkout, or install dht again without --ignore-scripts');
await import(main.href);

/** False if the user set the semi-space size, a debugger or IPC channel is attached, or a loader started Node. */
function canReexec() {
  const { execArgv, env, execPath, connected } = process;
  const options = [...execArgv, env.NODE_OPTIONS ?? ''].join(' ');
  return !/semi.space|--inspect/.test(options) && connected !== true && path.basename(execPath).startsWith('node');
}

/** Replaces this process. Returns only if execve is unavailable, in which case the node uses more memory. */
function reexec() {
  const { execPath, execArgv, argv, env } = process;
  const args = [...execArgv, ...STARTUP_FLAGS, fileURLToPath(import.meta.url), ...argv.slice(2)];
  try {
    process.execve(execPath, [execPath, ...args], env);
  } catch {
    // Windows has no execve.
  }
}
