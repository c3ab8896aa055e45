/** An idle multipart upload is aborted, but never one that another node is receiving a part for. */
import { expect, test } from '@jest/globals';
import { DAY_MS } from '../../../../src/model/buckets/lifecycle-rules.ts';
import { AWS_DEFAULTS } from '../../../../src/model/buckets/s3-defaults.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { BUCKET, buildStreamedPut, PLAIN_OBJECT } from '../../../support/store-fixture.ts';
import { ProcessClock } from '../../harness/process-clock.ts';
import { ProcessGate } from '../../harness/process-gate.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnThreeNodes } from '../run-scenario.ts';

const EXPIRY_MS = 30_000;
/** Long enough for every node to compare its clock. */
const ROUND_MS = 12_000;

test('an upload expires only when it has been idle by the true time', () =>
  runOnThreeNodes(async (scenario, nodes) => {
    const connect = (node: SimNode) => {
      const { objects: registers, localReplica, clusterTime } = scenario.getInstance(node).service as DhtNode;
      const clock = new ProcessClock(scenario.sim.clock, new ProcessGate(scenario.sim.clock), node.skew);
      const deps = {
        registers,
        localReplica,
        clusterTime,
        getS3Defaults: () => ({ ...AWS_DEFAULTS, staleUploadMs: EXPIRY_MS }),
      };
      return createTestObjectStore(new MemoryObjects(), node.name, clock, deps);
    };
    const writer = connect(nodes[0]);
    const models = [writer, connect(nodes[1]), connect(nodes[2])];
    await writer.buckets.create(BUCKET, { owner: 'anna' }, true);
    const create = (key: string) =>
      writer.uploads.create(authorizeOwner(BUCKET, key), { ...PLAIN_OBJECT, owner: 'anna', checksum: null });
    const [idle, busy] = [await create('idle'), await create('busy')];
    const listSurvivors = async (afterMs: number): Promise<string[]> => {
      await scenario.sleep(afterMs);
      for (const { jobs } of models) await jobs.runScan();
      const found = await Promise.all([idle, busy].map((upload) => writer.uploads.find(upload, upload.id)));
      return found.flatMap((upload) => upload?.key ?? []);
    };

    for (const node of nodes.slice(1)) {
      node.skew.skewMs = 700 * DAY_MS;
      expect(await listSurvivors(ROUND_MS)).toEqual(['idle', 'busy']);
      node.skew.skewMs = 0;
    }

    nodes[0].skew.skewMs = -700 * DAY_MS;
    let survivors: string[] = [];
    const { body } = buildStreamedPut('slow', async () => (survivors = await listSurvivors(1.5 * EXPIRY_MS)));
    await writer.uploads.putPart(busy, 1, { body, customerKey: null });
    expect(survivors).toEqual(['busy']);
    expect(await listSurvivors(EXPIRY_MS - 5_000)).toEqual(['busy']);
    expect(await listSurvivors(10_000)).toEqual([]);
    for (const { scope } of models) scope.stop();
  }));
