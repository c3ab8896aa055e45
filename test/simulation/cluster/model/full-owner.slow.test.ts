/** A full replica cannot repair the writes that it has missed, so another must scan its token ranges. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { BUCKET, buildLifecycleRule, buildPut } from '../../../support/store-fixture.ts';
import { runOnNodes } from '../run-scenario.ts';

const OBJECTS = 60;

// Among ten nodes, some are not ping neighbors of the full one.
test.each([3, 10])('the objects that one full node of %i has missed are expired and counted', (count) =>
  runOnNodes(count, async (scenario, nodes) => {
    const models = nodes.map((node) => {
      const { objects: registers, localReplica } = scenario.getInstance(node).service as DhtNode;
      return createTestObjectStore(new MemoryObjects(), node.name, scenario.sim.clock, { registers, localReplica });
    });
    const { buckets, objects, jobs } = assertDefined(models[0], 'model');
    const lifecycle = [buildLifecycleRule({ prefix: 'due/', expiration: { atMs: 0 } })];
    await buckets.create(BUCKET, { owner: 'anna', lifecycle }, true);
    scenario.getNode('node:3').fillVolume(0.98);
    await scenario.sleep(6_000);
    for (let i = 0; i < OBJECTS; i++)
      for (const key of [`due/${i}`, `kept/${i}`]) await objects.put(authorizeOwner(BUCKET, key), buildPut('x'));
    await scenario.sleep(1_000);

    for (const model of models) await model.jobs.runScan();
    const bucket = await buckets.get(BUCKET);
    expect(await jobs.getUsage(bucket)).toMatchObject({ objects: OBJECTS });
    // A recount lists the keys from a quorum.
    expect(await jobs.recountUsage(BUCKET)).toBe(true);
    expect(await jobs.getUsage(bucket)).toMatchObject({ objects: OBJECTS });
    for (const { scope } of models) scope.stop();
    scenario.getNode('node:3').fillVolume(null);
  }),
);
