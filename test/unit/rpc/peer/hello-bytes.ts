/** Encodes a valid HELLO from a fake peer that supports only the oldest protocol version. */
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import { PROTOCOL_VERSIONS } from '../../../../src/common/domain/cluster/protocol-versions.ts';
import { encodeHello } from '../../../../src/rpc/protocol/hello.ts';
import type { Channel } from '../../../../src/rpc/protocol/message.ts';
import { CLUSTER_ID } from './peer-simulation.ts';

export function encodeFakeHello(channel: Channel = 'data'): Buffer {
  return encodeHello({
    versionMin: PROTOCOL_VERSIONS.min,
    versionMax: PROTOCOL_VERSIONS.min,
    features: 0,
    clusterId: CLUSTER_ID,
    identity: { nodeId: '9'.repeat(32) as NodeId, name: 'evil:1', advertise: 'evil:1', bootCount: 1 },
    position: { bootCount: 1, position: 1 },
    epoch: 1,
    channel,
  });
}
