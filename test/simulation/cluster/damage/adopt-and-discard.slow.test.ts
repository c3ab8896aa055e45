/** What an operator sees of lost bodies on real nodes, and that adopting or discarding them restores health. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { adoptCopy, createCheckedCopies } from '../../../../src/maintenance/fsck/adopt.ts';
import { discardLost } from '../../../../src/maintenance/fsck/discard.ts';
import { readAllBytes } from '../../../../src/model/uploads/upload-data.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { BUCKET, buildPut } from '../../../support/store-fixture.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';
import { runOnNodes } from '../run-scenario.ts';

const MARKER = 'the bytes that get damaged';
const KEYS = ['adopted', 'discarded'];
const DETECTION_MS = 15_000;

test.each([
  { nodeCount: 1, size: 200_000 },
  { nodeCount: 3, size: 300_000 },
])('$nodeCount nodes recover from lost objects of $size bytes', ({ nodeCount, size }) =>
  runOnNodes(nodeCount, async (scenario, nodes) => {
    const { service } = scenario.getInstance(assertDefined(nodes[0], 'a node'));
    const { clock, random } = scenario.sim;
    const registers = service.objects;
    const { ciphers } = createTestEncryption(registers, { clock, random: random.fork('model') });
    const model = createTestObjectStore(new MemoryObjects(), 'node', clock, { registers, ciphers });
    const { buckets, quotas, transactions, uploadData } = model;
    const state = { lostNames: new Set<string>(), checkedCopies: createCheckedCopies() };
    const deps = { registers, ciphers, clock, buckets, quotas, transactions, uploadData, ...state };
    const toBody = (key: string): Buffer => Buffer.from(key.padEnd(size, 'x') + MARKER);
    const read = async (key: string): Promise<Buffer | null> => {
      const found = await registers.get({ name: `${BUCKET}/${key}`, wantBody: true });
      if (found.kind === 'unavailable') throw new Error(found.code);
      return found.kind === 'found'
        ? await readAllBytes(found.open({ offset: 0, length: size + MARKER.length }))
        : null;
    };
    const getStatus = async (): Promise<unknown> => {
      await clock.sleep(DETECTION_MS);
      await service.refreshReports();
      const { lostItems, causes } = service.ring();
      return [lostItems, causes.map(({ code }) => code).filter((code) => code !== 'too-few-replicas')];
    };
    await buckets.create(BUCKET, { owner: 'anna' }, true);
    for (const key of KEYS) await model.objects.put(authorizeOwner(BUCKET, key), buildPut(toBody(key)));
    await clock.sleep(1_000);
    for (const node of nodes) {
      node.expectLostBodies();
      for (const [path, bytes] of node.disk.snapshot())
        for (let at = bytes.indexOf(MARKER); at >= 0; at = bytes.indexOf(MARKER, at + 1))
          node.disk.flipBit(path, at, 0);
    }
    for (const key of KEYS) await expect(read(key)).rejects.toThrow();

    expect(await getStatus()).toEqual([2, expect.arrayContaining(['data-lost'])]);
    const first = await service.fetchLostItems('', 1);
    const rest = await service.fetchLostItems(first.cursor ?? '', 5);
    expect([...first.items, ...rest.items].map(({ name }) => name).sort()).toEqual(
      KEYS.map((key) => `${BUCKET}/${key}`),
    );

    const request = { versionId: null, assumesLost: false, isDryRun: false };
    const chunks = [toBody('adopted')];
    const copy = { size: size + MARKER.length, next: () => Promise.resolve(chunks.shift() ?? null) };
    await adoptCopy(deps, { ...request, name: `${BUCKET}/adopted` }, copy);
    await discardLost(deps, { ...request, name: `${BUCKET}/discarded` });
    expect([(await read('adopted'))?.equals(toBody('adopted')), await read('discarded')]).toEqual([true, null]);
    expect(await getStatus()).toEqual([0, []]);
  }),
);
