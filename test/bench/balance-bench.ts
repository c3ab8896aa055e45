/**
 * Measures placement balance (max/mean replicas per node) as a cluster grows one node at a time with the default token
 * settings. Also measures the cost of key lookups.
 */
import type { NodeId } from '../../src/common/domain/ids.ts';
import { buildPreferenceList } from '../../src/cluster/ring/preference-list.ts';
import { allocateTokens, type WeightedMember } from '../../src/cluster/ring/token-allocation.ts';
import { buildTokenRing } from '../../src/cluster/ring/token-ring.ts';
import { hasher } from '../../src/common/domain/hasher.ts';
import { objectKey } from '../../src/common/domain/hasher.ts';
import type { Report } from './report.ts';

const OPTIONS = { keyBits: 48, replicas: 3, tokensPerNode: 16, candidatesPerToken: 8 };

export function runBalanceBench(report: Report): void {
  const members: WeightedMember[] = [];
  for (let i = 0; i < 30; i++) {
    const joiningNode = {
      nodeId: i.toString(16).padStart(32, '0') as NodeId,
      name: `dht-${i}.dht.default.svc.cluster.local:7400`,
      zone: '',
      weight: 1,
    };
    members.push({ ...joiningNode, tokens: allocateTokens(joiningNode, members, OPTIONS) });
    if (![5, 10, 30].includes(members.length)) continue;
    report({
      label: `balance of ${members.length} nodes: max/mean replicas per node`,
      perSecond: measureBalance(members),
    });
  }
  const ring = buildTokenRing(members);
  benchLookups(report, 'hash key to ring position, ops/s', (i) => hasher(`bench/${i}`, 48));
  benchLookups(report, 'hash key to index key, ops/s', (i) => objectKey(`bench/${i}`, 48));
  benchLookups(report, 'preference list (30 nodes, 480 tokens), ops/s', (i) =>
    buildPreferenceList(ring, hasher(`bench/${i}`, 48), 3),
  );
}

/** Returns max/mean replicas per node over a sample of 200,000 keys. */
function measureBalance(members: readonly WeightedMember[]): number {
  const ring = buildTokenRing(members);
  const replicaCounts = new Map<NodeId, number>();
  for (let i = 0; i < 200_000; i++) {
    for (const id of buildPreferenceList(ring, hasher(`name-${i}`, 48), Math.min(3, members.length)))
      replicaCounts.set(id, (replicaCounts.get(id) ?? 0) + 1);
  }
  const counts = [...replicaCounts.values()];
  return Math.max(...counts) / (counts.reduce((a, b) => a + b, 0) / members.length);
}

function benchLookups(report: Report, label: string, run: (i: number) => unknown): void {
  const count = 300_000;
  for (let i = 0; i < 20_000; i++) run(i);
  const startMs = performance.now();
  for (let i = 0; i < count; i++) run(i);
  report({ label, perSecond: count / ((performance.now() - startMs) / 1000) });
}
