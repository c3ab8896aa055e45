/** Repair, `dht fsck --deep` and `dht export` find a chunk in the same places. Source: protocol#corruption. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { deriveLinkId, type BodyId } from '../../../../src/common/domain/ids.ts';
import type { LiveRecord } from '../../../../src/common/domain/registers/stored-object.ts';
import { checkPage, FSCK_LIMITS } from '../../../../src/maintenance/fsck/fsck.ts';
import { getStatus, judgeReplicas, judgeShards } from '../../../../src/maintenance/fsck/problems.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import {
  getBodyPath,
  getQuarantinePath,
  getRepairDirectory,
  getSetAsideDirectory,
} from '../../../../src/storage/bodies/body-format.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { forgeShard } from '../../../support/shard-damage.ts';
import { BUCKET, buildPut } from '../../../support/store-fixture.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';
import { exportCopy } from '../../harness/offline-copy.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { SIM_BODIES } from '../../harness/sim-tuning.ts';

const { chunkBytes } = SIM_BODIES;
const BODY = Buffer.from(generateText('body', 7 * chunkBytes + 7));
/** The offsets, in each file, of the chunk that is scarce, and of one that is damaged only in the file that has it. */
const [SCARCE, OTHER] = [chunkBytes, 2 * chunkBytes];

interface Place {
  /** Returns the path of the file with the last intact chunk. It is the first replica's, which holds shard 0. */
  readonly getPath: (directory: string, bodyId: BodyId) => string;
  readonly isOnOtherMember?: boolean;
  readonly isOwnFileMissing?: boolean;
  readonly isFooterDamaged?: boolean;
}

const getSetAsidePath: Place['getPath'] = (directory, bodyId) => `${getSetAsideDirectory(directory)}/${bodyId}`;
const getLinkPath: Place['getPath'] = (directory, bodyId) =>
  getBodyPath(directory, deriveLinkId(bodyId, 'f'.repeat(16)));

const PLACES: Readonly<Record<string, Place>> = {
  'in-place': { getPath: getBodyPath },
  'in-place-with-a-damaged-footer': { getPath: getBodyPath, isFooterDamaged: true },
  'set-aside-instead-of-the-file': { getPath: getSetAsidePath, isOwnFileMissing: true },
  'set-aside-beside-the-file': { getPath: getSetAsidePath },
  'quarantined-beside-the-file': { getPath: getQuarantinePath },
  'link-instead-of-the-file': { getPath: getLinkPath, isOwnFileMissing: true },
  'link-beside-the-file': { getPath: getLinkPath },
  'set-aside-on-another-member': { getPath: getSetAsidePath, isOnOtherMember: true },
  nowhere: { getPath: (directory) => `${directory}/elsewhere/file` },
};
const DISPLACED: Place = { getPath: (directory, bodyId) => `${getRepairDirectory(directory)}/${bodyId}.shard-2-0` };
const SHARD_PLACES = { ...PLACES, displaced: DISPLACED };

async function writeFile({ disk }: SimNode, path: string, bytes: Buffer): Promise<void> {
  const booted = disk.boot();
  const directory = path.slice(0, path.lastIndexOf('/'));
  await booted.makeDirectory(directory);
  const file = await booted.open(path, 'create');
  await file.writeDurably(0, [bytes]);
  await file.close();
  for (let parent = directory; parent !== ''; parent = parent.slice(0, parent.lastIndexOf('/')))
    await booted.syncDirectory(parent);
}

/** Returns a function that damages the files of the stopped nodes, and one that tells whether they are all restored. */
function prepare(scenario: CodedScenario, name: string, place: Place, isReplicated: boolean) {
  const replicas = scenario.listReplicas(name);
  const first = assertDefined(replicas[0], 'a replica');
  const bodyId = assertDefined(scenario.getSummary(first, name)?.bodyId, 'a body ID');
  const getOwnPath = ({ disk }: SimNode): string => getBodyPath(disk.findNodeDirectory(), bodyId);
  const readOwn = (node: SimNode): Buffer => node.disk.snapshot(bodyId).get(getOwnPath(node)) ?? Buffer.alloc(0);
  const originals = replicas.map(readOwn);
  const damage = async (): Promise<void> => {
    const holder = place.isOnOtherMember ? scenario.cluster.nodes().find((node) => !replicas.includes(node)) : first;
    const { disk } = assertDefined(holder, 'a member');
    const path = place.getPath(disk.findNodeDirectory(), bodyId);
    const bytes = readOwn(first);
    if (path !== getOwnPath(first)) {
      await writeFile(holder as SimNode, path, bytes);
      if (place.isOwnFileMissing) first.disk.loseFile(getOwnPath(first));
      else first.disk.flipBit(getOwnPath(first), SCARCE, 0);
    }
    disk.flipBit(path, OTHER, 0);
    if (place.isFooterDamaged) disk.flipBit(path, bytes.length - 1, 0);
    for (const node of replicas.slice(1, isReplicated ? 3 : 2)) node.disk.flipBit(getOwnPath(node), SCARCE, 0);
  };
  return { bodyId, damage, isRestored: () => replicas.every((node, i) => originals[i]?.equals(readOwn(node))) };
}

function createModel(scenario: CodedScenario, node: SimNode) {
  const { service } = scenario.getInstance(node);
  const { clock, random } = scenario.sim;
  const registers = service.objects;
  const { ciphers } = createTestEncryption(registers, { clock, random: random.fork('model') });
  const model = createTestObjectStore(new MemoryObjects(), 'node', clock, { registers, ciphers });
  const deps = { registers, ciphers, clock, buckets: model.buckets, uploadData: model.uploadData, replicas: service };
  const fsck = async (prefix: string): Promise<string | undefined> =>
    (await checkPage(deps, { prefix, isDeep: true, cursor: null }, FSCK_LIMITS)).findings[0]?.status;
  /** The verdict of a deep check on a known record. Reading the record would wait for the repair's write-back. */
  const judge = async (name: string, record: LiveRecord): Promise<string | undefined> => {
    const { size, digest, dataShards } = record.body;
    const range = { offset: 0, length: size };
    const problem =
      dataShards === undefined
        ? judgeReplicas(name, await service.checkReplicas(name, record, range), digest)
        : judgeShards(name, dataShards, await service.checkShards(name, record, range));
    return problem === null ? undefined : getStatus(problem);
  };
  return { model, registers, fsck, judge };
}

test.each([
  ['copies', true, PLACES],
  ['shards', false, SHARD_PLACES],
])('repair, fsck and export agree on where the last intact chunk of %s may be', async (_, isReplicated, places) => {
  // Otherwise the scrub would start the repair early, and the sweeper would delete the files that no log names.
  const tuning = { scrub: NODE_TUNING.scrub, bodySweeper: NODE_TUNING.bodySweeper };
  const scenario = new CodedScenario('2+1', { nodeCount: 4, isReplicated, tuning });
  const results: Record<string, object> = {};
  const violations = await scenario.runOnCluster(async (nodes) => {
    const { model, registers } = createModel(scenario, nodes[0] as SimNode);
    await model.buckets.create(BUCKET, { owner: 'anna' }, true);
    for (const key of Object.keys(places))
      await model.objects.put(authorizeOwner(BUCKET, `${key}.`), buildPut(Buffer.from(BODY)));
    await scenario.sleep(6_000);
    const objects = Object.entries(places).map(([key, place]) => {
      const name = `${BUCKET}/${key}.`;
      const outsider = nodes.find((node) => !scenario.listReplicas(name).includes(node)) as SimNode;
      return { key, name, outsider, ...prepare(scenario, name, place, isReplicated) };
    });
    const records = new Map<string, LiveRecord>();
    for (const { name } of objects) {
      const found = await registers.get({ name, wantBody: false });
      if (found.kind === 'found') records.set(name, found.record);
    }
    for (const node of nodes) {
      node.crash();
      node.expectLostBodies();
    }
    for (const { damage } of objects) await damage();

    const { bodies } = await exportCopy(scenario.sim, nodes, BUCKET, chunkBytes);
    // Only a replica repairs, so the one member that is none can check an object while its repair is held up.
    const hold = scenario.hold(
      (message, from) =>
        message.kind === 'chunk-fetch' &&
        objects.some(
          ({ bodyId, outsider }) => 'bodyId' in message && message.bodyId === bodyId && from !== outsider.name,
        ),
    );
    for (const node of nodes) node.start();
    await scenario.sleep(5_000);
    const statuses = new Map<string, string | undefined>();
    for (const { name, outsider } of objects)
      statuses.set(
        name,
        await createModel(scenario, outsider).judge(name, assertDefined(records.get(name), 'a record')),
      );
    hold.release();
    const isDone = (): boolean => objects.every(({ key, isRestored }) => key === 'nowhere' || isRestored());
    await scenario.sim.waitUntil(isDone, 120_000, 1_000);
    await scenario.sleep(15_000);
    for (const { key, name, outsider, isRestored } of objects)
      results[key] = {
        isExported: bodies.get(name)?.equals(BODY) === true,
        fsck: statuses.get(name),
        isRepaired: isRestored(),
        fsckAfterRepair: (await createModel(scenario, outsider).fsck(name)) ?? 'intact',
      };
  });

  expect(violations).toEqual([]);
  const found = { isExported: true, fsck: 'under-replicated', isRepaired: true, fsckAfterRepair: 'intact' };
  expect(results).toEqual({
    ...Object.fromEntries(Object.keys(places).map((key) => [key, found])),
    nowhere: { isExported: false, fsck: 'damaged', isRepaired: false, fsckAfterRepair: 'damaged' },
  });
});

test.each([
  { checked: 'the whole body', length: BODY.length, wrong: [0], isRepaired: true },
  { checked: 'the whole body', length: BODY.length, wrong: [0, 2], isRepaired: true },
  { checked: 'a window', length: 2 * chunkBytes, wrong: [1], isRepaired: true },
  { checked: 'the whole body', length: BODY.length, wrong: [0, 1, 2], isRepaired: false },
])(
  'a check of $checked with copies $wrong wrong despite their checksums repairs them: $isRepaired',
  async ({ length, wrong, isRepaired }) => {
    const scenario = new CodedScenario('2+1', { isReplicated: true, tuning: { scrub: NODE_TUNING.scrub } });
    const violations = await scenario.runOnCluster(async ([coordinator]) => {
      const name = `${BUCKET}/x`;
      const { model, registers } = createModel(scenario, coordinator as SimNode);
      await model.buckets.create(BUCKET, { owner: 'anna' }, true);
      await model.objects.put(authorizeOwner(BUCKET, 'x'), buildPut(Buffer.from(BODY)));
      await scenario.sleep(6_000);
      const found = await registers.get({ name, wantBody: false });
      const record = assertDefined(found.kind === 'found' ? found.record : null, 'a record');
      const { bodyId, digest } = record.body;
      for (const [i, node] of scenario.listReplicas(name).entries())
        if (wrong.includes(i)) forgeShard(node, { path: getBodyPath(node.disk.findNodeDirectory(), bodyId) }, SCARCE);
      const { service } = scenario.getInstance(coordinator as SimNode);

      await service.checkReplicas(name, record, { offset: 0, length });
      await scenario.sleep(20_000);

      const reports = await service.checkReplicas(name, record, { offset: 0, length: BODY.length });
      const states = reports.map((report) => report.digest && (report.digest === digest ? 'right' : 'wrong'));
      expect(states).toEqual(Array(3).fill(isRepaired ? 'right' : 'wrong'));
    });
    expect(violations).toEqual([]);
  },
);
