/** Mutants for the checks that keep an upload's bytes intact while its messages are resent and its buffers reused. */
import { createMutants, type Mutant } from './mutant.ts';

const FAN_OUT_TESTS = [
  'test/unit/kv/bodies/write/upload-fan-out.test.ts',
  'test/unit/kv/replication/large-put.test.ts',
];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/kv/bodies/write/upload-fan-out.ts', FAN_OUT_TESTS, [
    [
      'a chunk is reused after a failed send',
      'if (shard.senders.some(({ hasFailed }) => hasFailed)) shard.cells = [];',
      '',
    ],
    ['a chunk is reused before the slowest replica has it', 'Math.min(...shard.senders', 'Math.max(...shard.senders'],
  ]),
  ...createMutants('src/kv/bodies/write/upload-sender.ts', FAN_OUT_TESTS, [
    [
      'a failed send is forgotten',
      "this.#hasFailed = true;\n    this.#flowState = 'draining';",
      "this.#flowState = 'draining';",
    ],
    [
      'the end overtakes queued chunks',
      'chunksInFlight === this.#unackedChunks.length ? this.#end : null',
      'this.#end',
    ],
    [
      "a slow client's chunks wait for their batch",
      'this.#batchTimer = null;\n      this.#sendQueued(1);',
      'this.#batchTimer = null;',
    ],
    ['a slow replica keeps getting batches', 'msPerChunk > MAX_FAST_MS_PER_CHUNK', 'false'],
  ]),
  ...createMutants(
    'src/kv/bodies/write/upload-sessions.ts',
    ['test/unit/kv/bodies/write/upload-sessions.test.ts'],
    [
      ['chunks are appended at any offset', 'offset !== session.length', 'false'],
      ['a resent end is rejected', "session.isClosed && session.writer !== 'stored'", 'session.isClosed'],
      [
        'a body of another size is finished',
        'end !== null && length !== getShardSize(end.size, end.shard?.dataShards)',
        'false',
      ],
    ],
  ),
  ...createMutants(
    'src/rpc/protocol/frame.ts',
    ['test/unit/rpc/protocol/frame.test.ts'],
    [
      [
        'only the first chunk of a frame is verified',
        'combineChecksum(headerAndMetadata, parts) !== crc',
        'parts.length < 2 && combineChecksum(headerAndMetadata, parts) !== crc',
      ],
      ['a socket reads ahead of buffered input', 'this.#bufferedBytes === 0 ? this.#partial : null', 'this.#partial'],
    ],
  ),
  ...createMutants(
    'src/rpc/peer/server-connection.ts',
    ['test/unit/rpc/peer/body-calls.test.ts'],
    [['a chunk is reused while a failed write may hold it', " && reply.kind !== 'fault') [body", ') [body']],
  ),
];
