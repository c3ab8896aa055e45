/**
 * Fails one replica at successive moments of a coded write. The request must succeed, and what it acknowledged must
 * survive the loss of another node. `npm run test:release -- coded-uploads` tries every moment, on more codes.
 */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/assert.ts';
import { createAdminUser } from '../../../src/iam/access/principal.ts';
import type { ObjectModel } from '../../../src/model/object-model.ts';
import { readAllBytes } from '../../../src/model/uploads/upload-data.ts';
import { CodedScenario, generateText } from '../../support/coded-scenario.ts';
import { authorizeOwner } from '../../support/object-model-factory.ts';
import { NETWORK_LATENCY_MS } from '../../support/scenario.ts';
import { createModel } from '../../support/staged-writes.ts';
import { BUCKET, buildPut, PLAIN_OBJECT } from '../../support/store-fixture.ts';
import type { SimNode } from '../harness/sim-node.ts';
import { SIM_BODIES } from '../harness/sim-tuning.ts';

const IS_EXHAUSTIVE = process.env['ALL_FAULT_POINTS'] === '1';
const CODES = IS_EXHAUSTIVE ? ['2+1', '2+2', '4+2'] : ['2+1'];
const STEP_MS = IS_EXHAUSTIVE ? NETWORK_LATENCY_MS : 8 * NETWORK_LATENCY_MS;
const AUTHZ = authorizeOwner(BUCKET, 'a');
const OLD_TEXT = generateText('old');
/** Longer than the flow-control window. */
const TEXT = generateText('new', 7 * SIM_BODIES.chunkBytes + 5);

/** The expected text by version ID. */
type Versions = Readonly<Record<string, string>>;
type Fault = (victim: SimNode) => void;
type Write = () => Promise<Versions>;

interface Operation {
  readonly versioning: 'off' | 'enabled';
  /** Runs before any fault. */
  readonly prepare: (model: ObjectModel) => Promise<Write>;
}

const OPERATIONS: Readonly<Record<string, Operation>> = {
  PutObject: { versioning: 'off', prepare: prepareOverwrite },
  'a versioned overwrite': { versioning: 'enabled', prepare: prepareOverwrite },
  'a multipart upload': { versioning: 'off', prepare: prepareMultipartUpload },
};

const FAULTS: Readonly<Record<string, Fault>> = {
  crashes: (node) => node.crash(),
  pauses: (node) => node.pause(),
  'has a stalled disk': (node) => node.setDiskLatency(40_000),
  'fills its disk': (node) => node.fillVolume(1),
};

async function prepareOverwrite({ objects }: ObjectModel): Promise<Write> {
  const old = await objects.put(AUTHZ, buildPut(OLD_TEXT));
  return async () => ({ [old.version.id]: OLD_TEXT, [(await objects.put(AUTHZ, buildPut(TEXT))).version.id]: TEXT });
}

async function prepareMultipartUpload({ uploads }: ObjectModel): Promise<Write> {
  const upload = await uploads.create(AUTHZ, { ...PLAIN_OBJECT, owner: 'anna', checksum: null });
  return async () => {
    await uploads.putPart(upload, 1, { body: buildPut(TEXT).body, customerKey: null });
    const { id } = await uploads.complete(AUTHZ, upload.id, { parts: [{ number: 1, etag: null, checksum: null }] });
    return { [id]: TEXT };
  };
}

async function expectVersions({ reader, authorizer, buckets }: ObjectModel, versions: Versions): Promise<void> {
  const request = { principal: createAdminUser('anna'), action: 's3:GetObject', conditionValues: () => [] } as const;
  const authz = assertDefined(await authorizer.authorize(request, await buckets.get(BUCKET), 'a'), 'authorization');
  for (const [versionId, text] of Object.entries(versions)) {
    const found = await reader.get(authz, {
      consistency: 'linearizable',
      wantBody: true,
      versionId,
      customerKey: null,
    });
    const bytes = found.kind === 'absent' ? null : await readAllBytes(found.open({ offset: 0, length: text.length }));
    expect(String(bytes) === text).toBe(true);
  }
}

/** Returns false if the write finished before the fault was due. */
async function runWithFault(
  code: string,
  { versioning, prepare }: Operation,
  inject: Fault,
  delayMs: number,
): Promise<boolean> {
  const scenario = new CodedScenario(code);
  let isInjected = false;
  const violations = await scenario.runOnCluster(async (nodes) => {
    const [coordinator, victim, survivor] = nodes as [SimNode, SimNode, SimNode];
    const model = createModel(scenario, coordinator);
    await model.buckets.create(BUCKET, { owner: 'anna', versioning }, true);
    const write = await prepare(model);
    await scenario.sleep(100);
    const timer = scenario.sim.clock.after(delayMs, () => {
      isInjected = true;
      inject(victim);
    });
    const versions = await write();
    timer.cancel();
    // The victim returns only after the loss, so it has had no chance to catch up.
    for (const node of nodes) node.crash();
    coordinator.destroyPermanently();
    victim.fillVolume(null);
    victim.setDiskLatency(null);
    for (const node of nodes) node.start();
    await scenario.waitUntil(() => survivor.instance()?.status().state === 'serving', 'the survivor serves');
    await expectVersions(createModel(scenario, survivor), versions);
  });
  expect({ delayMs, violations }).toEqual({ delayMs, violations: [] });
  return isInjected;
}

describe.each(CODES)('on %s', (code) => {
  describe.each(Object.entries(OPERATIONS))('%s succeeds and survives one more loss', (_name, operation) => {
    test.each(Object.entries(FAULTS).map(([title, inject], i) => ({ title, inject, i })))(
      'if a replica $title at any moment',
      async ({ inject, i }) => {
        // With the coarse step, each fault samples other moments.
        let delayMs = (2 * i * NETWORK_LATENCY_MS) % STEP_MS;
        expect(await runWithFault(code, operation, inject, delayMs)).toBe(true);
        while (await runWithFault(code, operation, inject, (delayMs += STEP_MS)));
      },
    );
  });
});

describe('restaging that outlasts the shard sweeper, which leaves a tombstone on the register,', () => {
  test.each([
    ['a versioned overwrite', 'link'],
    ['a multipart upload', 'shard-end'],
  ])('neither loses nor repeats %s', async (name, stagingKind) => {
    const { versioning, prepare } = assertDefined(OPERATIONS[name], 'the operation');
    const scenario = new CodedScenario('2+1');
    const violations = await scenario.runOnCluster(async (nodes) => {
      const [coordinator, victim, other] = nodes as [SimNode, SimNode, SimNode];
      const model = createModel(scenario, coordinator);
      await model.buckets.create(BUCKET, { owner: 'anna', versioning }, true);
      const write = await prepare(model);
      const seen = { isStaged: false, hasTombstone: false, restagingCount: 0 };
      const reads = scenario.hold((message, from, to) => {
        seen.isStaged ||= message.kind === stagingKind;
        if (seen.isStaged && message.kind === 'prepare') victim.crash();
        seen.hasTombstone ||= message.kind === 'accept' && message.record.kind === 'tombstone';
        return message.kind === 'shard-fetch' && from === coordinator.name;
      });
      const written = write();
      await scenario.waitUntil(() => seen.hasTombstone, 'the sweeper writes a tombstone');
      await scenario.sleep(100);
      reads.release();
      scenario.hold((message, _, to) => {
        if (message.kind === 'stage-end' && to === other.name) seen.restagingCount++;
        return false;
      });
      await expectVersions(model, await written);
      // A versioned overwrite also restages its new body.
      expect(seen.restagingCount).toBe(versioning === 'off' ? 1 : 2);
    });
    expect(violations).toEqual([]);
  });
});
