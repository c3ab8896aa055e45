/** The V8 flags that can be set at run time. bin/dht.js passes the others. */
import { executionAsyncResource } from 'node:async_hooks';
import { setFlagsFromString } from 'node:v8';

const FLAGS = [
  // Keeps the heap small.
  '--heap-growing-percent=30',
  // By default, a major collection between two bursts of requests frees the hidden classes of per-request objects.
  // That discards the optimized code that uses them, and the next burst costs up to a third more CPU.
  '--retain-maps-for-n-gc=1000',
  // The objects of a listing page survive one minor collection. V8 would then allocate all of their kind in the old
  // generation, which makes major collections continuous.
  '--no-allocation-site-pretenuring',
  // bin/dht.js has reset this flag, which some versions of V8 also read after the start.
  '--concurrent-turbofan-max-threads=1',
];

/** Bounds the memory of the young generation. */
const MAX_SEMI_SPACE_FACTOR = 4;

/**
 * Returns the startup flags for a process of several nodes. With one node's young generation, the objects of their
 * requests would survive a minor collection and fill the old one.
 */
export function scaleYoungGeneration(flags: readonly string[], nodeCount: number): string[] {
  const factor = Math.min(nodeCount, MAX_SEMI_SPACE_FACTOR);
  return flags.map((flag) => flag.replace(/(?<=^--max-semi-space-size=)\d+/, (mib) => String(Number(mib) * factor)));
}

/**
 * Call after the program has loaded. Once these flags differ from their defaults, V8 rejects the code cache of Node's
 * built-in modules and compiles them from source, which costs a start about 100 ms.
 */
export function setV8Flags(): void {
  for (const flag of FLAGS) setFlagsFromString(flag);
  // Otherwise, streaming large objects triggers constant garbage collection.
  if (Number.parseInt(process.versions.node, 10) >= 26)
    setFlagsFromString('--external-memory-accounted-in-global-limit');
  retainTickClass();
}

/**
 * A major collection frees the hidden class of Node's tick objects unless one is alive, despite the flag above. From
 * then on V8 builds each of them in its runtime, which makes process.nextTick five times slower for every stream.
 */
function retainTickClass(): void {
  process.nextTick(() => Reflect.set(globalThis, Symbol('tick object'), executionAsyncResource()));
}
