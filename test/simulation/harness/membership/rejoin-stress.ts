/**
 * Rejoin stress run: three hosts with two nodes each bootstrap a cluster, and the first host is wiped. Its nodes return
 * as initial nodes, so the second may promise to follow the first, which will never bootstrap. After some seconds of
 * message loss, crashes and further wipes, both must replace their predecessors in the same cluster.
 */
import { between, chance, pick } from '../sim-random.ts';
import { MembershipCluster } from './membership-cluster.ts';

const FAULT_PHASE_MS = 4_000;
const SETTLE_MS = 60_000;
const CODED = { replicas: 6, code: { dataShards: 4, parityShards: 2 } };

/** Returns the violations. */
export function runRejoinStress(seed: number): readonly string[] {
  const cluster = new MembershipCluster(seed, {
    ring: { keyBits: 16, tokensPerNode: 1, candidatesPerToken: 1, ...(seed % 2 === 0 ? CODED : { replicas: 3 }) },
    latencyMs: [0.2, 20],
    writeMs: [0.2, 50],
    catchUpMs: [5, 500],
  });
  const { random } = cluster;
  // The names decide the order on the ring.
  const names = Array.from({ length: 6 }, (_, i) => `host${Math.floor(i / 2)}:${7400 + 2 * seed + (i % 2)}`);
  const wiped = names.slice(0, 2);
  const start = (name: string, initialNames = names): void => {
    cluster.node(name).zone = name.slice(0, name.indexOf(':'));
    cluster.start(name, { kind: 'join', seeds: names, initialNames, ifAlreadyMember: 'keep-cluster', timeoutMs: null });
  };
  const listStragglers = (): readonly string[] =>
    names.filter((name) => cluster.node(name).machine?.state.kind !== 'member');
  const settle = (): boolean => cluster.run(cluster.nowMs + SETTLE_MS, () => listStragglers().length === 0);

  for (const name of names) start(name);
  if (!settle()) return ['the bootstrap did not finish'];
  for (const name of wiped) cluster.wipe(name);
  cluster.run(cluster.nowMs + between(random, 0, 4000));

  cluster.faults.lossRate = chance(random, 0.5) ? between(random, 0, 0.4) : 0;
  cluster.faults.slowRate = chance(random, 0.5) ? 0.3 : 0;
  const faultsEndMs = cluster.nowMs + FAULT_PHASE_MS;
  for (const name of wiped) cluster.schedule(between(random, 0, 600), () => start(name));
  while (cluster.nowMs < faultsEndMs) {
    cluster.run(cluster.nowMs + between(random, 600, 2500));
    if (chance(random, 0.6)) continue;
    const victim = pick(random, wiped);
    if (chance(random, 0.5)) cluster.wipe(victim);
    else cluster.crash(victim);
    // A drive supervisor stops listing initial nodes once one of its nodes has been a member.
    const initialNames = chance(random, 0.5) ? names : [];
    cluster.schedule(between(random, 0, 2000), () => start(victim, initialNames));
  }
  Object.assign(cluster.faults, { lossRate: 0, slowRate: 0 });

  settle();
  const violations = listStragglers().map((name) => `${name}: ${cluster.node(name).machine?.state.detail ?? 'down'}`);
  return cluster.clusters.size === 1 ? violations : [...violations, `${cluster.clusters.size} clusters`];
}
