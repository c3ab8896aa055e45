/**
 * Computes checksums of small buffers in optimized code that the next garbage collection discards.
 * crc32.test.ts passes the V8 flags that this needs.
 */
import { crc32 } from '../../../../src/common/encoding/crc32.ts';

const prepare = new Function('target', '%PrepareFunctionForOptimization(target)');
const optimize = new Function('target', '%OptimizeFunctionOnNextCall(target)');

/** Returns a function whose optimized code refers to an object that is already garbage. */
function compileLoop(round) {
  const loop = new Function(
    'crc32, object, buffers',
    `let sum = object === null ? ${round} : object.read();
     for (let i = 0; i < buffers.length; i++) sum ^= crc32(buffers[i], 1);
     return sum;`,
  );
  const object = { [`field${round}`]: 1, read: () => 1 };
  const buffers = [Buffer.alloc(64), Buffer.alloc(64)];
  prepare(loop);
  for (let i = 0; i < 100; i++) loop(crc32, i % 2 === 0 ? object : null, buffers);
  optimize(loop);
  loop(crc32, object, buffers);
  return loop;
}

for (let round = 0; round < 4; round++) {
  const buffers = Array.from({ length: 50_000 }, () => Buffer.alloc(64));
  globalThis.gc();
  globalThis.gc();
  const loop = compileLoop(round);
  // V8 collects garbage when its external memory has grown by 64 MiB. The small buffers supply the rest.
  globalThis[`ballast${round}`] = new ArrayBuffer(63 * 2 ** 20);
  loop(crc32, null, buffers);
}
