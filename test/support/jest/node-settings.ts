/** The Node.js settings of the processes that run tests. */
import path from 'node:path';

/** The tests start hundreds of processes from the TypeScript sources. Caching halves the CPU time of each start. */
export const COMPILE_CACHE = path.resolve(import.meta.dirname, '../../../node_modules/.cache/node-compile-cache');

/**
 * Without these flags, the buffers of simulated nodes cause a full garbage collection several times per second, which
 * takes a third of a simulation's CPU time.
 */
export const HEAP_FLAGS = ['--external-memory-accounted-in-global-limit', '--initial-old-space-size=256'];
