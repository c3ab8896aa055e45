#!/usr/bin/env node
/**
 * Configures the runtime and loads the program. It runs on any Node version so that it can report one that is too old.
 * `bin/dht` and the npm scripts start it with the Node binary that npm installs in node_modules.
 *
 * The libuv thread pool gets 16 threads, because with the default of 4 a few slow fsyncs block all other file I/O. The
 * pool reads its size on first use, so it is set before the program loads. An existing value takes precedence.
 *
 * V8 is configured to count buffers against the global heap limit; otherwise streaming large objects triggers constant
 * garbage collection. A 30% heap growth factor and an 8 MiB semi-space keep the heap small. glibc is limited to two
 * malloc arenas to reduce fragmentation. `STARTUP_FLAGS` and the arena count are read only at process start, so
 * `dht node` and `dht server` re-execute themselves under the same PID.
 */
import { existsSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { setFlagsFromString } from 'node:v8';

const MIN_NODE_MAJOR = 24;
const STARTUP_FLAGS = [
  '--max-semi-space-size=8',
  // Each compiler thread leaves several MiB behind in the malloc heap.
  '--concurrent-turbofan-max-threads=1',
  // By default, a major collection between two bursts of requests frees the hidden classes of per-request objects.
  // That discards the optimized code that uses them, and the next burst costs up to a third more CPU.
  '--retain-maps-for-n-gc=1000',
  // The memory reducer runs when the process is idle, and ignores the previous flag.
  '--no-memory-reducer',
];
const main = new URL('../dist/app/main.js', import.meta.url);

function fail(message) {
  process.stderr.write(`dht: ${message}\n`);
  process.exit(1);
}

const nodeMajor = Number.parseInt(process.versions.node, 10);
if (nodeMajor < MIN_NODE_MAJOR) {
  fail(
    `Node ${MIN_NODE_MAJOR} or later is required (found ${process.versions.node}). Run bin/dht, which uses the ` +
      'Node binary that npm installs as an optional dependency',
  );
}
if (!existsSync(main)) fail('not built yet. Run "npm run build" in the checkout, also before "npm pack"');

process.env.UV_THREADPOOL_SIZE ??= '16';
process.env.MALLOC_ARENA_MAX ??= '2';
if (['node', 'server'].includes(process.argv[2]) && canReexec()) reexec();
if (nodeMajor >= 26) setFlagsFromString('--external-memory-accounted-in-global-limit');
setFlagsFromString('--heap-growing-percent=30');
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
