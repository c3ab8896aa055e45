/** Runs the S3 workload against a simulated cluster of full nodes, with one crash or partition at a time. */
import { BODY_LIMITS } from '../../../../src/common/domain/body-limits.ts';
import { PROTOCOL_VERSIONS } from '../../../../src/common/domain/protocol-versions.ts';
import type { Rules } from '../../../../src/common/domain/rules.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { ObjectModel } from '../../../../src/model/objects/object-model.ts';
import { createDhtInstance } from '../dht-program.ts';
import type { SeedReport } from '../memory/register-run.ts';
import { SimCluster } from '../sim-cluster.ts';
import { SimLog } from '../sim-log.ts';
import { HEALTHY_NETWORK, SimNetwork } from '../sim-network.ts';
import { between, chance, pick } from '../sim-random.ts';
import { Simulation } from '../simulation.ts';
import type { Gateway } from '../workload.ts';
import { checkS3History } from './s3-run.ts';
import { S3Workload, type S3Endpoint } from './s3-workload.ts';

const NODES = ['node:1', 'node:2', 'node:3', 'node:4'];
const QUIESCE_TIMEOUT_MS = 60_000;
const HOUR_MS = 3600_000;
/** The garbage collector's grace period is longer than any operation. */
const GC_OPTIONS = { graceMs: 60_000, scanIntervalMs: 5_000, waitingMax: 1_000 };

export async function runS3Cluster(seed: number, rules: Rules): Promise<SeedReport> {
  const sim = new Simulation({ seed, linesMax: 0, durationMsMax: 600_000, eventsMax: 5_000_000 });
  const { clock } = sim;
  const random = sim.random.fork('run');
  const network = new SimNetwork({ clock, random: sim.random.fork('network') }, HEALTHY_NETWORK);
  const { space } = NODE_TUNING.store;
  const startInstance = createDhtInstance({
    ring: { keyBits: 48, replicas: 3, tokensPerNode: 2, candidatesPerToken: 2 },
    tuning: {
      ...NODE_TUNING,
      bodies: BODY_LIMITS,
      store: {
        ...NODE_TUNING.store,
        segmentBytes: 2 ** 20,
        space: { ...space, ballastBytes: 4096, ballastChunkBytes: 1024 },
      },
    },
    outAfterMs: 600_000,
    getVersions: () => PROTOCOL_VERSIONS,
    rules,
  });
  const diskLatencies = { syncLatency: { minMs: 0.2, maxMs: 3 }, otherLatency: { minMs: 0, maxMs: 0 } };
  const cluster = new SimCluster(
    { sim, network, startInstance },
    { disk: { capacityBytes: 2 ** 30, ...diskLatencies } },
  );
  const stores = new Map<Promise<void>, ObjectModel>();
  const getStore = ({ name, objects, exited }: Gateway): ObjectModel => {
    const existing = stores.get(exited);
    if (existing !== undefined) return existing;
    const store = new ObjectModel(
      {
        registers: objects,
        clock,
        random: sim.random.fork(`store ${stores.size} at ${name}`),
        log: new SimLog(() => undefined, {}),
        owns: () => true,
        keyWrapper: { encrypt: (text) => Promise.resolve(text), decrypt: (text) => Promise.resolve(text) },
        rules,
      },
      { garbageCollector: GC_OPTIONS, lifecycle: { scanIntervalMs: HOUR_MS, dayMs: 24 * HOUR_MS } },
    );
    stores.set(exited, store);
    store.start();
    void exited.then(() => {
      store.stop();
    });
    return store;
  };
  const workload = new S3Workload(
    {
      clock,
      random: sim.random.fork('clients'),
      endpoints: () =>
        cluster
          .gateways()
          .map((gateway): S3Endpoint => ({ name: gateway.name, exited: gateway.exited, store: getStore(gateway) })),
      note: (source, text) => sim.note(source, text),
      fail: (violation) => sim.fail(violation),
    },
    { clients: 3, operationsPerClient: 8, thinkMsMax: 600, bodyBytes: [0, 10, 100, 5_000] },
  );
  let isWorkloadDone = false;
  let crashes = 0;
  const waitForQuiescence = async (): Promise<void> => {
    if (!(await sim.waitUntil(() => cluster.isQuiescent(), QUIESCE_TIMEOUT_MS, 50)))
      sim.fail(`the cluster is not quiescent: ${cluster.describeInstability() ?? ''}`);
  };
  const injectFaults = async (): Promise<void> => {
    while (!isWorkloadDone) {
      await clock.sleep(between(random, 200, 2_000));
      const node = pick(random, cluster.nodes());
      const other = pick(random, cluster.nodes());
      if (chance(random, 0.5)) {
        crashes++;
        node.crash();
        await clock.sleep(between(random, 100, 1_500));
        node.start();
      } else if (other !== node) {
        network.partition([node.name], [other.name]);
        await clock.sleep(between(random, 100, 1_500));
        network.heal(node.name, other.name);
        network.heal(other.name, node.name);
      }
    }
  };
  const { violations } = await sim.run(async () => {
    for (const name of NODES)
      cluster.add({ host: 'node', port: Number(name.slice(5)), seeds: NODES, bootstrapExpect: NODES.length });
    await waitForQuiescence();
    await workload.prepare();
    const workloadDone = workload.run().then(() => {
      isWorkloadDone = true;
    });
    await Promise.all([workloadDone, injectFaults()]);
    await waitForQuiescence();
    await clock.sleep(GC_OPTIONS.graceMs + GC_OPTIONS.scanIntervalMs);
    await workload.inspectAll();
    const violation = checkS3History(workload.history());
    if (violation !== null) sim.fail(violation);
    for (const store of stores.values()) store.stop();
    cluster.stopChecks();
  });
  return { seed, violation: violations[0] ?? null, counts: { crashes, ...Object.fromEntries(workload.counts) } };
}
