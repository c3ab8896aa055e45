/**
 * Bootstrap stress run: three initial nodes discover each other under partitions and message loss for 20 seconds, while
 * up to two of them lose their disks. The disks must never hold two different cluster IDs at the same time (invariant
 * I2). A second bootstrap is safe if the first cluster existed only on the lost disks, because that cluster never
 * acknowledged a write.
 */
import { between, chance, pick } from '../sim-random.ts';
import { MembershipCluster } from './membership-cluster.ts';

const FAULT_PHASE_MS = 20_000;
const NAMES = ['localhost:7400', 'localhost:7401', 'localhost:7402'] as const;

export interface BootstrapStressOutcome {
  /** Maximum number of clusters on disk at the same time. */
  readonly clusters: number;
  readonly wipes: number;
}

export function runBootstrapStress(seed: number): BootstrapStressOutcome {
  const cluster = new MembershipCluster(seed, {
    ring: { keyBits: 16, replicas: 3, tokensPerNode: 1, candidatesPerToken: 1 },
    latencyMs: [0.2, 100],
    writeMs: [0.2, 200],
    catchUpMs: [5, 500],
  });
  const { random } = cluster;
  const start = (name: string): void => {
    cluster.start(name, {
      kind: 'join',
      seeds: NAMES,
      initialNames: NAMES,
      ifAlreadyMember: 'keep-cluster',
      timeoutMs: null,
    });
  };
  cluster.faults.lossRate = chance(random, 0.5) ? between(random, 0, 0.4) : 0;
  cluster.faults.slowRate = chance(random, 0.5) ? 0.2 : 0;
  let wipes = 0;
  let clusters = 0;
  const sampleClusters = (): boolean => {
    clusters = Math.max(
      clusters,
      new Set(NAMES.map((name) => cluster.node(name).disk.layout?.clusterId).filter((id) => id !== undefined)).size,
    );
    return false;
  };
  for (const name of NAMES)
    cluster.schedule(between(random, 0, 6000), () => {
      start(name);
    });
  while (cluster.nowMs < FAULT_PHASE_MS) {
    cluster.run(cluster.nowMs + between(random, 20, 2500), sampleClusters);
    const victim = pick(random, NAMES);
    if (chance(random, 0.6)) {
      cluster.blockedLinks.clear();
      for (const other of NAMES) if (other !== victim) cluster.disconnect(victim, other);
      if (chance(random, 0.2)) cluster.blockedLinks.clear();
    } else if (cluster.node(victim).machine !== null) {
      if (wipes < 2 && chance(random, 0.5)) {
        cluster.wipe(victim);
        wipes += 1;
      } else cluster.crash(victim);
      cluster.schedule(between(random, 0, 2000), () => {
        start(victim);
      });
    }
  }
  return { clusters, wipes };
}
