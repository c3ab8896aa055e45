/** Server side of the peer RPC benchmark, run in a worker thread. Stores nothing and replies with fixed data. */
import { parentPort, workerData } from 'node:worker_threads';
import { ZERO_BALLOT } from '../../src/common/domain/registers/ballot.ts';
import { MAX_FRAME_BODY_BYTES } from '../../src/common/domain/limits.ts';
import { ABSENT_REPLY } from '../../src/rpc/peer/chunk-fetches.ts';
import type { RequestHandler } from '../../src/rpc/peer/peer-caller.ts';
import { PeerMeters } from '../../src/rpc/peer/peer-meters.ts';
import { PeerServer } from '../../src/rpc/peer/peer-server.ts';
import type { PeerReply, PeerRequest } from '../../src/rpc/protocol/message.ts';
import { parseClusterSecret } from '../../src/platform/runtime/secrets/cluster-secret.ts';
import { NodeClock } from '../../src/platform/runtime/node-clock.ts';
import { ALL_RULES } from '../../src/common/domain/rules.ts';
import { Dialer } from '../../src/rpc/peer/dialer.ts';
import { NodeNetwork } from '../../src/platform/runtime/network/node-network.ts';
import { SIM_METER } from '../simulation/harness/sim-meter.ts';
import { RecordingLog } from '../support/recording-log.ts';
import { PEER_OPTIONS } from '../unit/rpc/peer/peer-simulation.ts';
import { createBenchNode } from './peer-bench-node.ts';

const { secret, bodyBytes } = workerData as { secret: string | null; bodyBytes: number };
const body = Buffer.alloc(bodyBytes, 7);
const largeBody = Buffer.alloc(MAX_FRAME_BODY_BYTES, 8);

function buildReply(request: PeerRequest): PeerReply {
  if (request.kind === 'prepare')
    return {
      kind: 'prepare-reply',
      epoch: 1,
      state: 'promised',
      promised: request.ballot,
      accepted: null,
      watermark: ZERO_BALLOT,
      isStaged: true,
      isContended: false,
    };
  if (request.kind === 'stage') return { kind: 'stage-reply', state: 'ok', length: request.offset };
  if (request.kind === 'chunk-fetch')
    return { ...ABSENT_REPLY, state: 'intact', size: request.length, body: largeBody.subarray(0, request.length) };
  return { kind: 'read-reply', epoch: 1, promised: ZERO_BALLOT, accepted: null, watermark: ZERO_BALLOT, body };
}

const handler: RequestHandler = {
  handle: ((_from: unknown, request: PeerRequest) => Promise.resolve(buildReply(request))) as RequestHandler['handle'],
};
const network = new NodeNetwork({ secret: secret === null ? null : parseClusterSecret(secret) });
const server = new PeerServer(
  {
    network,
    dialer: new Dialer({ network, clock: new NodeClock(), rules: ALL_RULES }),
    clock: new NodeClock(),
    local: createBenchNode('2', '127.0.0.1:1'),
    meters: new PeerMeters(SIM_METER),
    handler,
    log: new RecordingLog(),
  },
  { ...PEER_OPTIONS, requestsInFlightMax: 1024, bodyRequestsInFlightMax: 32 },
);
parentPort?.postMessage(await server.listen('127.0.0.1', 0));
