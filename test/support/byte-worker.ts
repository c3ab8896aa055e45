/** A byte thread that overwrites freed chunks, and whose error responses name their cause. */
import { poisonFreedChunks } from '../../src/common/domain/bodies/body-memory.ts';
import { runByteWorker } from '../../src/platform/runtime/threads/byte-worker.ts';

poisonFreedChunks();
runByteWorker((code) => Buffer.from(`HTTP/1.1 400 ${code}\r\n\r\n`));
