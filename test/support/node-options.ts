import { PROTOCOL_VERSIONS } from '../../src/common/domain/cluster/protocol-versions.ts';

/**
 * Default options for tests that construct a `DhtNode` directly. A null `outAfterMs` disables the automatic removal of
 * down nodes.
 */
export const BASE_NODE_OPTIONS = {
  bootstrapExpect: 1,
  isAutoJoinDisabled: false,
  ring: { keyBits: 48, replicas: 3, tokensPerNode: 4, candidatesPerToken: 2 },
  zone: '',
  machine: '',
  weight: 1,
  outAfterMs: null,
  metricsPerPeer: false,
  transport: 'plaintext',
  versions: PROTOCOL_VERSIONS,
} as const;
