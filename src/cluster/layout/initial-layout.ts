/**
 * Builds a new cluster's first layout (the assignment of token ranges to nodes). Unlike later layouts, it is not chosen
 * by Paxos; see protocol#bootstrap. Tokens are allocated in member order, so the ring is the same as if the nodes had
 * joined one by one.
 */
import { getCodeVersion, getCodeWidth, type ErasureCode } from '../../common/domain/erasure-code.ts';
import type { ClusterId, NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../common/domain/layout.ts';
import { PROTOCOL_VERSIONS, SIZE_WEIGHTS_VERSION } from '../../common/domain/protocol-versions.ts';
import { allocateTokens, isWeighted, type TokenAllocationOptions } from '../ring/token-allocation.ts';
import { balanceTokens } from '../ring/token-balancing.ts';
import { computeInitialRanges } from './layout-ranges.ts';
import { chooseInitialVoters } from './voter-selection.ts';

/** A node that has requested to join. */
export interface JoiningNode {
  readonly nodeId: NodeId;
  /** `host:port`. */
  readonly name: string;
  readonly advertise: string;
  readonly zone: string;
  readonly machine: string;
  readonly weight: number;
}

/** The parameters of a new cluster. */
export interface BootstrapRingOptions extends TokenAllocationOptions {
  /** If set, its width overrides `replicas`. The cluster may start with fewer members than that. */
  readonly code?: ErasureCode;
}

export interface InitialLayoutOptions extends BootstrapRingOptions, Pick<Layout, 'isWeightedBySize'> {
  readonly clusterId: ClusterId;
  /** At least one node, in the order of the initial node list. */
  readonly members: readonly JoiningNode[];
}

export function createInitialLayout(requested: InitialLayoutOptions): Layout {
  const { code, isWeightedBySize } = requested;
  const minVersion = Math.max(getCodeVersion(code), isWeightedBySize ? SIZE_WEIGHTS_VERSION : 0);
  const options = code === undefined ? requested : { ...requested, replicas: getCodeWidth(code) };
  const { clusterId, keyBits, replicas, tokensPerNode, candidatesPerToken } = options;
  const joined: LayoutMember[] = [];
  for (const joiningNode of options.members)
    joined.push({ ...joiningNode, tokens: allocateTokens(joiningNode, joined, options), state: 'member' });
  const members = isWeighted(joined, options) ? balanceTokens(joined, options) : joined.sort(compareByNodeId);
  return {
    clusterId,
    epoch: 1,
    keyBits,
    replicas,
    ...(code && { code }),
    ...(minVersion > PROTOCOL_VERSIONS.min && { minVersion }),
    ...(isWeightedBySize && { isWeightedBySize }),
    tokensPerNode,
    candidatesPerToken,
    members,
    voters: chooseInitialVoters(members, replicas),
    phase: 'stable',
    ranges: computeInitialRanges(members, options),
    recoveries: [],
  };
}

export function compareByNodeId(a: { readonly nodeId: NodeId }, b: { readonly nodeId: NodeId }): number {
  return a.nodeId < b.nodeId ? -1 : 1;
}
