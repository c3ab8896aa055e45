/**
 * Builds a new cluster's first layout (the assignment of token ranges to nodes). Unlike later layouts, it is not chosen
 * by Paxos; see protocol#bootstrap. Tokens are allocated one member at a time, as if the nodes had joined one by one,
 * and then balanced if that is not enough.
 */
import { getCodeWidth, type ErasureCode } from '../../common/domain/bodies/erasure-code.ts';
import type { ClusterId, NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../common/domain/cluster/layout.ts';
import { S3_PROFILE_VERSION } from '../../common/domain/cluster/protocol-versions.ts';
import type { S3Profile } from '../../common/domain/cluster/s3-profile.ts';
import { runToEnd, type Steps } from '../../common/domain/steps.ts';
import { getMachineKey } from '../ring/failure-domains.ts';
import { allocateTokensInSteps, isWeighted, type TokenAllocationOptions } from '../ring/token-allocation.ts';
import { balanceTokens, needsBalancing } from '../ring/token-balancing.ts';
import { computeInitialRangesInSteps } from './layout-ranges.ts';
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
  /** The lowest peer protocol version that the cluster admits. */
  readonly minVersion?: number;
  /** Raises `minVersion` to the version that can read it. */
  readonly s3Profile?: S3Profile | undefined;
}

export interface InitialLayoutOptions extends BootstrapRingOptions, Pick<Layout, 'isWeightedBySize'> {
  readonly clusterId: ClusterId;
  /** At least one node, in the order of the initial node list. */
  readonly members: readonly JoiningNode[];
}

/** More candidates take longer than the balancing that they save. */
const CANDIDATES_BEFORE_BALANCING = 3;

/** The blocking form of `createInitialLayoutInSteps`. */
export function createInitialLayout(requested: InitialLayoutOptions): Layout {
  return runToEnd(createInitialLayoutInSteps(requested));
}

export function* createInitialLayoutInSteps(requested: InitialLayoutOptions): Steps<Layout> {
  const { code, isWeightedBySize, minVersion, s3Profile } = requested;
  const options = code === undefined ? requested : { ...requested, replicas: getCodeWidth(code) };
  const { clusterId, keyBits, replicas, tokensPerNode, candidatesPerToken } = options;
  const joined: LayoutMember[] = [];
  const isBalanced = needsBalancing(options.members, options);
  const allocation = isBalanced ? { ...options, candidatesPerToken: CANDIDATES_BEFORE_BALANCING } : options;
  for (const joiningNode of isBalanced ? interleaveDomains(options.members) : options.members)
    joined.push({
      ...joiningNode,
      tokens: yield* allocateTokensInSteps(joiningNode, joined, allocation),
      state: 'member',
    });
  const members =
    isBalanced || isWeighted(joined, options) ? yield* balanceTokens(joined, options) : joined.sort(compareByNodeId);
  return {
    clusterId,
    epoch: 1,
    keyBits,
    replicas,
    ...(code && { code }),
    ...(minVersion !== undefined && { minVersion }),
    ...(s3Profile && { s3Profile, minVersion: Math.max(minVersion ?? 0, S3_PROFILE_VERSION) }),
    ...(isWeightedBySize && { isWeightedBySize }),
    tokensPerNode,
    candidatesPerToken,
    members,
    voters: chooseInitialVoters(members, replicas),
    phase: 'stable',
    ranges: yield* computeInitialRangesInSteps(members, options),
    recoveries: [],
  };
}

/** Orders the nodes round-robin over zones and machines, so that each prefix is spread like the whole cluster. */
function interleaveDomains(nodes: readonly JoiningNode[]): JoiningNode[] {
  const interleave = (list: readonly JoiningNode[], getDomain: (node: JoiningNode) => string): JoiningNode[] =>
    [...Map.groupBy(list, getDomain).values()]
      .flatMap((domain) => domain.map((node, i) => ({ node, rank: i / domain.length })))
      .sort((a, b) => a.rank - b.rank)
      .map(({ node }) => node);
  return interleave(interleave(nodes, getMachineKey), ({ zone }) => zone);
}

export function compareByNodeId(a: { readonly nodeId: NodeId }, b: { readonly nodeId: NodeId }): number {
  return a.nodeId < b.nodeId ? -1 : 1;
}
