/** Builders for requests, layouts and status views. Tests override only the fields that matter to them. */
import { isDeepStrictEqual } from 'node:util';
import { findReplicaSets } from '../../src/cluster/ring/placement.ts';
import { buildSystemReplicas } from '../../src/cluster/ring/system-range.ts';
import type { ClusterId, NodeId } from '../../src/common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../src/common/domain/cluster/layout.ts';
import type { BodySource } from '../../src/common/domain/registers/object-operation.ts';
import { SYSTEM_POSITION } from '../../src/common/domain/registers/partition.ts';
import type { Position } from '../../src/common/domain/cluster/ring-position.ts';
import type { NodeView } from '../../src/node/status/node-service.ts';
import type { PutRequest, PutStreamRequest } from './conditional-writes.ts';

const WRITE_DEFAULTS = { contentType: '', meta: [], condition: { kind: 'none' }, opId: null } as const;

export function buildPut(name: string, body: Buffer | string, overrides: Partial<PutRequest> = {}): PutRequest {
  return { ...WRITE_DEFAULTS, name, body: typeof body === 'string' ? Buffer.from(body) : body, ...overrides };
}

export function buildStreamingPut(
  name: string,
  source: BodySource,
  overrides: Partial<PutStreamRequest> = {},
): PutStreamRequest {
  return { ...WRITE_DEFAULTS, name, source, expectedSize: null, verify: () => null, ...overrides };
}

export function buildMember(
  nodeId: NodeId,
  name: string,
  tokens: readonly number[],
  overrides: Partial<LayoutMember> = {},
): LayoutMember {
  return {
    nodeId,
    name,
    advertise: name,
    tokens: tokens as Position[],
    zone: '',
    machine: '',
    weight: 1,
    state: 'member',
    ...overrides,
  };
}

/** Builds a stable layout at epoch 1. */
export function buildLayout(
  members: Layout['members'],
  voters: Layout['voters'],
  ranges: Layout['ranges'],
  overrides: Partial<Layout> = {},
): Layout {
  const ring = { keyBits: 48, replicas: 3, tokensPerNode: 1, candidatesPerToken: 1 };
  const clusterId = 'f'.repeat(32) as ClusterId;
  return { ...ring, clusterId, epoch: 1, phase: 'stable', members, voters, ranges, recoveries: [], ...overrides };
}

/** Returns a stable layout as releases without a system range computed it. */
export function withoutSystemRange(layout: Layout): Layout {
  const lastPosition = 2 ** layout.keyBits - 1;
  return { ...layout, ranges: layout.ranges.filter(({ end }) => end !== SYSTEM_POSITION && end !== lastPosition) };
}

/** Whether the layout is stable and the system records have all of their replicas. */
export function hasSystemRange(layout: Layout): boolean {
  const wanted = buildSystemReplicas(layout.members, layout.replicas);
  return layout.phase === 'stable' && isDeepStrictEqual(findReplicaSets(layout, SYSTEM_POSITION).old, wanted);
}

/** Builds the status of the only node of a healthy cluster. */
export function buildNodeView(nodeId: string, overrides: Partial<NodeView> = {}): NodeView {
  const self = { host: 'localhost', port: 7400, key: 9 };
  return {
    host: 'localhost',
    port: 7400,
    httpPort: 8080,
    adminPort: 9464,
    // The admin API uses Chord's names: `M` is the number of key bits and `N` is 2^M.
    M: 16,
    N: 65536,
    key: 9,
    nodeId,
    protocolMin: 3,
    protocolMax: 6,
    clusterId: nodeId,
    incarnation: 1,
    state: 'serving',
    stateDetail: 'serving',
    epoch: 1,
    successor: self,
    predecessor: self,
    successors: [self],
    replicationFactor: 1,
    storage: {
      totalBytes: 2 ** 40,
      freeBytes: 2 ** 39,
      totalInodes: 0,
      freeInodes: 0,
      ballastBytes: 0,
      indexBytes: 0,
      indexBytesMax: 2 ** 29,
      level: 'ample',
      isReadOnly: false,
      isSlow: false,
      // `unhealed` is the API's field name for corrupt objects not yet repaired.
      scrub: { progress: 0, lastPassAtMs: null, corrupt: 0, unhealed: 0, projectedSeconds: null },
      detail: 'ok',
    },
    transport: 'plaintext',
    progress: null,
    log: 'log 0.1 MB',
    ...overrides,
  };
}

/** Options for a plaintext server on a free loopback port, with timeouts that no test triggers. */
export const HTTP_SERVER_OPTIONS = {
  host: '127.0.0.1',
  port: 0,
  connectionsMax: 100,
  tls: null,
  progress: { intervalMs: 60_000, sentBytesMin: 1, stalledChecksMax: 10 },
};
