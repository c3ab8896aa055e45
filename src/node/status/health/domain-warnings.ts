/** Warns of the zones and machines that are single points of failure, and advises a code that survives their loss. */
import { describeZone, selectSpread } from '../../../cluster/ring/failure-domains.ts';
import {
  findQuorumDomains,
  findShardDomains,
  findSinglePointsOfFailure,
  type SinglePointsOfFailure,
} from '../../../cluster/ring/single-points-of-failure.ts';
import {
  formatCode,
  getCodeWidth,
  MAX_CODE_WIDTH,
  type ErasureCode,
} from '../../../common/domain/bodies/erasure-code.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { quoteConversion, type Volumes } from '../capacity/code-capacity.ts';

/** A code with one parity shard is never advised. */
const MIN_ADVISED_PARITY = 2;

interface ShardRisk {
  readonly code: ErasureCode;
  readonly domains: SinglePointsOfFailure;
  /** `current`: the next rebalance suffices. */
  readonly remedy: ErasureCode | 'current' | 'none';
}

/** Every status request and metrics scrape asks for the warnings. */
const cache = new WeakMap<Layout, { readonly quorum: readonly string[]; readonly shards: ShardRisk | null }>();

/** Returns status warnings. A rebalance has none, because it may be about to correct the placement. */
export function listFailureDomainWarnings(layout: Layout, volumes?: Volumes): readonly string[] {
  if (layout.phase !== 'stable') return [];
  const found = cache.get(layout) ?? {
    quorum: formatWarnings(findSinglePointsOfFailure(layout), 'would cost a quorum'),
    shards: findShardRisk(layout),
  };
  cache.set(layout, found);
  return [...found.quorum, ...formatShardRisk(layout, found.shards, volumes)];
}

/** Warns of each zone and machine that has more slots of a range than the code can lose, once a rebalance has ended. */
export function listShardDomainWarnings(layout: Layout): string[] {
  return formatShardRisk(layout, findShardRisk(layout));
}

function findShardRisk(layout: Layout): ShardRisk | null {
  const { code } = layout;
  if (code === undefined || code.dataShards === 1) return null;
  const groups = layout.ranges.map((range) => range.new);
  const domains = findShardDomains(layout, groups, code);
  return isEmpty(domains) ? null : { code, domains, remedy: chooseCode(layout, code) };
}

function formatShardRisk(layout: Layout, risk: ShardRisk | null, volumes?: Volumes): string[] {
  if (risk === null) return [];
  const { code, domains } = risk;
  const limit = `${code.parityShards} ${code.parityShards === 1 ? 'shard' : 'shards'}`;
  const consequence = `would lose data: ${formatCode(code)} does not survive the loss of more than ${limit}`;
  return formatWarnings(domains, consequence + adviseConversion(layout, risk, volumes));
}

function isEmpty({ zones, machines }: SinglePointsOfFailure): boolean {
  return zones.length + machines.length === 0;
}

/** Returns a sentence to append, or '' if the next rebalance suffices. */
function adviseConversion(layout: Layout, { code, remedy }: ShardRisk, volumes?: Volumes): string {
  if (remedy === 'current') return '';
  if (remedy === 'none') return '. Add nodes elsewhere, or keep full copies';
  const caveat = remedy.parityShards < code.parityShards ? ', which has less parity' : '';
  const command = quoteConversion(`dht topology code ${formatCode(remedy)}`, layout, remedy, volumes);
  return `. To survive it, convert the cluster to ${formatCode(remedy)}${caveat}: run ${command}`;
}

function chooseCode(layout: Layout, current: ErasureCode): ShardRisk['remedy'] {
  const spread = selectSpread(layout.members, MAX_CODE_WIDTH).map(({ nodeId }) => nodeId);
  const getReplicas = (code: ErasureCode): NodeId[][] => [spread.slice(0, getCodeWidth(code))];
  const survives = (code: ErasureCode): boolean => isEmpty(findShardDomains(layout, getReplicas(code), code));
  if (survives(current)) return 'current';
  const keepsParity = (code: ErasureCode): number => Number(code.parityShards >= current.parityShards);
  const keepsQuorum = (code: ErasureCode): number => Number(isEmpty(findQuorumDomains(layout, getReplicas(code))));
  const getEfficiency = (code: ErasureCode): number => code.dataShards / getCodeWidth(code);
  const [best] = listCodes(spread.length)
    .filter(survives)
    .sort(
      (a, b) =>
        keepsParity(b) - keepsParity(a) || keepsQuorum(b) - keepsQuorum(a) || getEfficiency(b) - getEfficiency(a),
    );
  return best ?? 'none';
}

/** Widest first. */
function listCodes(maxWidth: number): ErasureCode[] {
  const codes: ErasureCode[] = [];
  for (let width = maxWidth; width > 0; width--)
    for (let parityShards = MIN_ADVISED_PARITY; parityShards <= width / 2; parityShards++)
      codes.push({ dataShards: width - parityShards, parityShards });
  return codes;
}

function formatWarnings({ zones, machines }: SinglePointsOfFailure, consequence: string): string[] {
  return [zones.map(describeZone), machines.map((machine) => `machine ${machine}`)]
    .filter((domains) => domains.length > 0)
    .map((domains) => `Losing ${domains.join(' or ')} ${consequence}. See docs/operations/failure-domains.md.`);
}
