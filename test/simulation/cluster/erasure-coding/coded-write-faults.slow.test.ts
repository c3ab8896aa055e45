/**
 * Fails one replica at successive moments of a coded write. The request must succeed, and what it acknowledged must
 * survive the loss of another node. The long form tries every moment, on more codes.
 */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { createAdminUser } from '../../../../src/iam/access/principal.ts';
import type { ObjectModel } from '../../../../src/model/object-model.ts';
import { readAllBytes } from '../../../../src/model/uploads/upload-data.ts';
import { formatManifestName } from '../../../../src/model/uploads/upload-records.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import type { PeerMessage } from '../../../../src/rpc/protocol/message.ts';
import { CodedScenario, generateText, isCopyEnd, isShardEnd } from '../../../support/coded-scenario.ts';
import { scaled } from '../../../support/long-run.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { NETWORK_LATENCY_MS } from '../../../support/scenario.ts';
import { createModel } from '../../../support/staged-writes.ts';
import { BUCKET, buildPut, PLAIN_OBJECT } from '../../../support/store-fixture.ts';
import { corruptRecord } from '../../harness/record-damage.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { SIM_BODIES } from '../../harness/sim-tuning.ts';

interface Setup {
  readonly code: string;
  readonly nodeCount: number;
  readonly victimCount: number;
}

const SETUPS: readonly Setup[] = [
  { code: '2+1', nodeCount: 3, victimCount: 1 },
  { code: '2+1', nodeCount: 4, victimCount: 1 },
  { code: '2+2', nodeCount: 4, victimCount: 1 },
  { code: '4+2', nodeCount: 6, victimCount: 1 },
  { code: '4+2', nodeCount: 6, victimCount: 2 },
];
const STEP_MS = scaled(13, 1) * NETWORK_LATENCY_MS;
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
  'has a stalled disk': (node) => {
    node.expectExits(true);
    node.setDiskLatency(40_000);
  },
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
    const found = await reader.get(authz, { wantBody: true, versionId, customerKey: null });
    const bytes = found.kind === 'absent' ? null : await readAllBytes(found.open({ offset: 0, length: text.length }));
    expect(String(bytes) === text).toBe(true);
  }
}

/** Returns false if the write finished before the fault was due. */
async function runWithFault(
  { code, nodeCount, victimCount }: Setup,
  { versioning, prepare }: Operation,
  inject: Fault,
  delayMs: number,
): Promise<boolean> {
  const scenario = new CodedScenario(code, { nodeCount });
  let isInjected = false;
  const violations = await scenario.runOnCluster(async (nodes) => {
    const replicas = scenario.listReplicas(`${BUCKET}/a`);
    const victims = replicas.slice(0, victimCount);
    const others = replicas.slice(victimCount);
    const coordinator = nodes.find((node) => !replicas.includes(node)) ?? (others[0] as SimNode);
    const [lost, survivor] = (delayMs % 2 === 0 ? others : others.toReversed()) as [SimNode, SimNode];
    const model = createModel(scenario, coordinator);
    await model.buckets.create(BUCKET, { owner: 'anna', versioning }, true);
    const write = await prepare(model);
    await scenario.sleep(100);
    const timer = scenario.sim.clock.after(delayMs, () => {
      isInjected = true;
      victims.forEach(inject);
    });
    const versions = await write();
    timer.cancel();
    // The victims return only after the loss, so they have had no chance to catch up.
    for (const node of nodes) node.crash();
    lost.destroyPermanently();
    for (const victim of victims) {
      victim.fillVolume(null);
      victim.setDiskLatency(null);
    }
    for (const node of nodes) node.start();
    await scenario.waitUntil(() => survivor.instance()?.status().state === 'serving', 'the survivor serves');
    await expectVersions(createModel(scenario, survivor), versions);
  });
  expect({ delayMs, violations }).toEqual({ delayMs, violations: [] });
  return isInjected;
}

describe.each(scaled(SETUPS.slice(0, 1), SETUPS))(
  'on $code with $nodeCount nodes, of which $victimCount fail,',
  (setup) => {
    describe.each(Object.entries(OPERATIONS))('%s succeeds and survives one more loss', (name, operation) => {
      const faults = Object.entries(FAULTS).map(([title, inject], i) => ({ title, inject, i }));
      test.each(name === 'PutObject' ? faults : scaled(faults.slice(0, 1), faults))(
        'if a replica $title at any moment',
        async ({ inject, i }) => {
          // With the coarse step, each fault samples other moments.
          let delayMs = (2 * i * NETWORK_LATENCY_MS) % STEP_MS;
          expect(await runWithFault(setup, operation, inject, delayMs)).toBe(true);
          while (await runWithFault(setup, operation, inject, (delayMs += STEP_MS)));
        },
        600_000,
      );
    });
  },
);

describe('restaging that outlasts the shard sweeper, which leaves a tombstone on the register,', () => {
  test.each([
    ['a versioned overwrite', ({ kind }: PeerMessage) => kind === 'link'],
    ['a multipart upload', isShardEnd],
  ])('neither loses nor repeats %s', async (name, completesStaging) => {
    const { versioning, prepare } = assertDefined(OPERATIONS[name], 'the operation');
    const scenario = new CodedScenario('2+1');
    const violations = await scenario.runOnCluster(async (nodes) => {
      const [coordinator, victim, other] = nodes as [SimNode, SimNode, SimNode];
      const model = createModel(scenario, coordinator);
      await model.buckets.create(BUCKET, { owner: 'anna', versioning }, true);
      const write = await prepare(model);
      const seen = { isStaged: false, hasTombstone: false, restagingCount: 0 };
      const reads = scenario.hold((message, from) => {
        seen.isStaged ||= completesStaging(message);
        if (seen.isStaged && message.kind === 'prepare') victim.crash();
        seen.hasTombstone ||= message.kind === 'accept' && message.record.kind === 'tombstone';
        return message.kind === 'chunk-fetch' && from === coordinator.name;
      });
      const written = write();
      await scenario.waitUntil(() => seen.hasTombstone, 'the sweeper writes a tombstone');
      await scenario.sleep(100);
      reads.release();
      scenario.hold((message, _, to) => {
        if (isCopyEnd(message) && to === other.name) seen.restagingCount++;
        return false;
      });
      await expectVersions(model, await written);
      // A versioned overwrite also restages its new body.
      expect(seen.restagingCount).toBe(versioning === 'off' ? 1 : 2);
    });
    expect(violations).toEqual([]);
  });
});

test.each(['intact', 'corrupt'])('a repeated CompleteMultipartUpload replaces a no-op tombstone: %s', async (state) => {
  const space = { ...NODE_TUNING.store.space, ballastBytes: 4096, ballastChunkBytes: 1024 };
  const tuning = { store: { ...NODE_TUNING.store, segmentBytes: 2 ** 16, recordCacheBytes: 0, space } };
  const scenario = new CodedScenario('2+1', { nodeCount: 4, tuning });
  const violations = await scenario.runOnCluster(async () => {
    const [coordinator, second, third] = scenario.listReplicas(AUTHZ.name) as [SimNode, SimNode, SimNode];
    const model = createModel(scenario, coordinator);
    await model.buckets.create(BUCKET, { owner: 'anna', versioning: 'off' }, true);
    const upload = await model.uploads.create(AUTHZ, { ...PLAIN_OBJECT, owner: 'anna', checksum: null });
    await model.uploads.putPart(upload, 1, { body: buildPut(TEXT).body, customerKey: null });
    const complete = (): Promise<{ readonly id: string }> =>
      model.uploads.complete(AUTHZ, upload.id, { parts: [{ number: 1, etag: null, checksum: null }] });
    // Only the coordinator accepts the manifest. The new replica learns its name, but writes back without that node.
    const seen = { isProposed: false, hasTombstone: false, name: '' };
    const hold = scenario.hold((message, from, to) => {
      if (message.kind === 'page-reply') return from === third.name;
      if (message.kind === 'records-reply') return [second.name, third.name].includes(to);
      if (message.kind !== 'prepare' && message.kind !== 'accept') return false;
      if (!message.name.startsWith(formatManifestName(upload, ''))) return false;
      seen.name = message.name;
      seen.isProposed ||= message.kind === 'accept';
      seen.hasTombstone ||= message.kind === 'accept' && message.record.kind === 'tombstone';
      return seen.isProposed && [from, to].includes(coordinator.name);
    });
    await expect(complete()).rejects.toMatchObject({ code: 'DHT_ERR_OUTCOME_UNKNOWN' });
    await scenario.getInstance(coordinator).service.changeTopology({ code: '2+2' });
    await scenario.waitUntil(() => seen.hasTombstone, 'the new replica writes a tombstone');
    await scenario.sleep(100);
    hold.drop();
    await scenario.waitUntilQuiescent();
    if (state === 'corrupt') expect(corruptRecord(coordinator, seen.name)).not.toBeNull();
    await expectVersions(model, { [(await complete()).id]: TEXT });
  });
  expect(violations).toEqual([]);
});
