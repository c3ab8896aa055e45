/**
 * Measures peer RPC over loopback between two threads, with and without TLS: READ and PREPARE with 4 KiB bodies, and
 * large-body chunks in both directions. Uses the production codec, framing, connection pool, deadlines, batching and
 * sockets, with a stub handler.
 */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { ZERO_BALLOT } from '../../src/common/domain/registers/ballot.ts';
import type { BodyId } from '../../src/common/domain/ids.ts';
import { CHUNK_BYTES, MAX_FRAME_BODY_BYTES } from '../../src/common/domain/limits.ts';
import { objectKey } from '../../src/common/domain/cluster/hasher.ts';
import { buildChunkFetch } from '../../src/rpc/peer/chunk-fetches.ts';
import type { RequestHandler } from '../../src/rpc/peer/peer-caller.ts';
import { PeerClient } from '../../src/rpc/peer/peer-client.ts';
import { PeerMeters } from '../../src/rpc/peer/peer-meters.ts';
import type { PrepareRequest, ReadRequest } from '../../src/rpc/protocol/message.ts';
import { parseClusterSecret } from '../../src/platform/runtime/secrets/cluster-secret.ts';
import { NodeClock } from '../../src/platform/runtime/node-clock.ts';
import { ALL_RULES } from '../../src/common/domain/rules.ts';
import { Dialer } from '../../src/rpc/peer/dialer.ts';
import { NodeNetwork } from '../../src/platform/runtime/network/node-network.ts';
import { NodeRandom } from '../../src/platform/runtime/secrets/node-random.ts';
import { SIM_METER } from '../simulation/harness/sim-meter.ts';
import { PEER_OPTIONS } from '../unit/rpc/peer/peer-simulation.ts';
import { createBenchNode } from './peer-bench-node.ts';
import type { Report } from './report.ts';

const BODY_BYTES = 4096;
const SECRET = 'benchmark-cluster-secret-0123456789abcdef0123456789';
const SECONDS = Number(process.env['BENCH_SECONDS'] ?? 2);
const CONCURRENCIES = [1, 16, 64];
/** Numbers of chunks in flight: 4 is the read-ahead of a download, and 32 (8 MiB) is the send window of an upload. */
const BODY_CONCURRENCIES = [4, 32];
const MIN_THROUGHPUT_MB_PER_SECOND = { plain: 800, TLS: 400 } as const;

const READ: ReadRequest = { kind: 'read', epoch: 1, name: 'bench/12345', wantBody: true };
const PREPARE: PrepareRequest = {
  kind: 'prepare',
  epoch: 1,
  name: 'bench/12345',
  origin: 'client',
  ballot: ZERO_BALLOT,
  staged: { bodyId: '1'.repeat(32) as BodyId, digest: '2'.repeat(64) },
  body: Buffer.alloc(BODY_BYTES, 5),
};
const REJECTING_HANDLER: RequestHandler = {
  handle: () => Promise.reject(new Error('The benchmark client serves no requests')),
};

export async function runPeerBench(report: Report): Promise<void> {
  for (const [transport, secret] of [
    ['plain', null],
    ['TLS', SECRET],
  ] as const) {
    const server = new Worker(new URL('./peer-bench-server.ts', import.meta.url), {
      workerData: { secret, bodyBytes: BODY_BYTES },
    });
    const [port] = (await once(server, 'message')) as [number];
    const network = new NodeNetwork({ secret: secret === null ? null : parseClusterSecret(secret) });
    const client = new PeerClient(
      {
        dialer: new Dialer({ network, clock: new NodeClock(), rules: ALL_RULES }),
        clock: new NodeClock(),
        random: new NodeRandom(),
        local: createBenchNode('1', '127.0.0.1:2'),
        meters: new PeerMeters(SIM_METER),
        handler: REJECTING_HANDLER,
      },
      PEER_OPTIONS,
    );
    const target = { advertise: `127.0.0.1:${port}`, nodeId: null };
    for (const [label, call] of [
      ['READ with a 4 KiB reply', () => client.call(target, READ, 5000)],
      ['PREPARE with 4 KiB', () => client.call(target, PREPARE, 5000)],
    ] as const) {
      for (const concurrency of CONCURRENCIES) {
        const { perSecond, ...rest } = await measure(call, concurrency);
        report({ label: `peer call, ${transport}: ${label}`, concurrency, value: perSecond, ...rest });
      }
    }
    for (const bytes of [CHUNK_BYTES, MAX_FRAME_BODY_BYTES]) {
      const body = Buffer.alloc(bytes, 6);
      const bodyId = '1'.repeat(32) as BodyId;
      for (const [label, call] of [
        [
          'stage',
          () =>
            client.call(
              target,
              { kind: 'stage', name: 'bench/12345', bodyId, freesSpace: false, offset: 0, end: null, chunks: [body] },
              5000,
            ),
        ],
        [
          'chunk-fetch',
          () =>
            client.call(
              target,
              buildChunkFetch({ key: objectKey('bench/12345', 32), bodyId, offset: 0, length: bytes }),
              5000,
            ),
        ],
      ] as const) {
        for (const concurrency of BODY_CONCURRENCIES) {
          const { perSecond, ...rest } = await measure(call, concurrency);
          report({
            label: `peer call, ${transport}: ${label} of ${bytes / 1024} KiB, MB/s`,
            concurrency,
            value: (perSecond * bytes) / 1e6,
            ...rest,
            budget: MIN_THROUGHPUT_MB_PER_SECOND[transport],
          });
        }
      }
    }
    await client.stop();
    await server.terminate();
  }
}

async function measure(
  call: () => Promise<{ readonly kind: string }>,
  concurrency: number,
): Promise<{ perSecond: number; p50Ms: number; p99Ms: number; failures: number }> {
  let failures = 0;
  const durationsMs: number[] = [];
  const runWorker = async (untilMs: number): Promise<void> => {
    while (performance.now() < untilMs) {
      const startedMs = performance.now();
      const outcome = await call();
      durationsMs.push(performance.now() - startedMs);
      if (outcome.kind !== 'reply') failures++;
    }
  };
  const runRound = (seconds: number): Promise<void[]> =>
    Promise.all(Array.from({ length: concurrency }, () => runWorker(performance.now() + seconds * 1000)));
  await runRound(SECONDS / 4);
  durationsMs.length = 0;
  const startedMs = performance.now();
  await runRound(SECONDS);
  const seconds = (performance.now() - startedMs) / 1000;
  durationsMs.sort((a, b) => a - b);
  const quantile = (fraction: number): number => durationsMs[Math.floor(durationsMs.length * fraction)] ?? 0;
  return { perSecond: durationsMs.length / seconds, p50Ms: quantile(0.5), p99Ms: quantile(0.99), failures };
}
