/** Bodies with a SHA-256 and with a BLAKE3 in one cluster. Source: protocol#body-digests. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { computeBodyDigest, getDigestAlgorithm } from '../../../../src/common/encoding/body-digest.ts';
import { readAllBytes } from '../../../../src/model/uploads/upload-data.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { forgeShard } from '../../../support/shard-damage.ts';
import { BUCKET, buildPut } from '../../../support/store-fixture.ts';
import { findBodyFiles } from '../../harness/body-damage.ts';
import { exportCopy } from '../../harness/offline-copy.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { FAST_RECODER, SIM_BODIES } from '../../harness/sim-tuning.ts';

const BODY = Buffer.from(generateText('body', 140_001));
const SMALL_BODY = BODY.subarray(0, SIM_BODIES.inlineBytesMax);

async function connect(scenario: CodedScenario, node: SimNode) {
  const { objects: registers } = scenario.getInstance(node).service as DhtNode;
  const model = createTestObjectStore(new MemoryObjects(), 'node', scenario.sim.clock, { registers });
  await model.buckets.create(BUCKET, { owner: 'anna' }, true);
  /** Also verifies the bytes. */
  const describe = async (key: string) => {
    const found = await registers.get({ name: `${BUCKET}/${key}`, wantBody: true });
    if (found.kind !== 'found') throw new Error(`${key} is ${found.kind}`);
    const { body } = found.record;
    const algorithm = getDigestAlgorithm(body.digest);
    const bytes = await readAllBytes(found.open({ offset: 0, length: body.size }));
    expect(body.digest).toBe(computeBodyDigest(algorithm, bytes));
    return { ...body, algorithm };
  };
  const put = async (key: string, data = BODY, needsSha256 = false): Promise<string> => {
    const body = { data: Buffer.from(data), checksumAlgorithm: null, needsSha256 };
    await model.objects.put(authorizeOwner(BUCKET, key), { ...buildPut(''), body });
    return (await describe(key)).algorithm;
  };
  return { put, describe };
}

test('BLAKE3 is used unless the body is tiny or needs a SHA-256 anyway', async () => {
  const scenario = new CodedScenario('2+1');
  const violations = await scenario.runOnCluster(async (nodes) => {
    const { put } = await connect(scenario, nodes[0] as SimNode);
    expect([await put('new'), await put('small', SMALL_BODY)]).toEqual(['BLAKE3', 'BLAKE3']);
    expect([await put('signed', BODY, true), await put('tiny', BODY.subarray(0, 100))]).toEqual(['SHA256', 'SHA256']);
  });
  expect(violations).toEqual([]);
});

test('a body keeps its algorithm through repair, a restart, recoding and export', async () => {
  const scenario = new CodedScenario('2+1', { isReplicated: true, tuning: FAST_RECODER });
  const violations = await scenario.runOnCluster(async (nodes) => {
    const [first, , last] = nodes as [SimNode, SimNode, SimNode];
    const { put, describe } = await connect(scenario, first);
    last.crash();
    await put('blake3');
    await put('sha256', BODY, true);
    await put('small', SMALL_BODY);
    last.start();
    await scenario.sleep(15_000);
    await scenario.waitUntilHealthy(first);
    const { bodyId } = await describe('blake3');
    const getPath = (): string => assertDefined(findBodyFiles(last, bodyId)[0], 'a downloaded file');
    const holdsBody = (): boolean => last.disk.open(getPath(), 'read').read(0, BODY.length).equals(BODY);
    forgeShard(last, { path: getPath() }, 100);
    expect(holdsBody()).toBe(false);
    await scenario.sleep(20_000);
    expect(holdsBody()).toBe(true);
    await scenario.restartAll(nodes.slice(1));

    await scenario.getInstance(first).service.changeTopology({ code: '2+1', acceptFewerReplicas: true });
    for (const key of ['blake3', 'sha256']) await scenario.waitUntilComplete(`${BUCKET}/${key}`);

    expect([await describe('blake3'), await describe('sha256'), await describe('small')]).toMatchObject([
      { algorithm: 'BLAKE3', dataShards: 2 },
      { algorithm: 'SHA256', dataShards: 2 },
      { algorithm: 'BLAKE3' },
    ]);
    const { bodies } = await exportCopy(scenario.sim, nodes.slice(1), `${BUCKET}/`, SIM_BODIES.chunkBytes);
    expect(['blake3', 'sha256'].map((key) => bodies.get(`${BUCKET}/${key}`)?.equals(BODY))).toEqual([true, true]);
  });
  expect(violations).toEqual([]);
});
