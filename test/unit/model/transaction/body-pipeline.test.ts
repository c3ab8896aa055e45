import { hash } from 'node:crypto';
import { beforeEach, describe, expect, test } from '@jest/globals';
import type { DigestAlgorithm } from '../../../../src/common/domain/bodies/digests.ts';
import type { Sealing, SealPlan } from '../../../../src/common/domain/bodies/seal-plan.ts';
import type { OpId } from '../../../../src/common/domain/ids.ts';
import { computeBodyDigest } from '../../../../src/common/encoding/body-digest.ts';
import { SourceSealing } from '../../../../src/common/seal/source-sealing.ts';
import { stageBody, type BodyInput, type WrittenBody } from '../../../../src/model/transaction/body-pipeline.ts';
import { SimRandom } from '../../../simulation/harness/sim-random.ts';
import { createLargeBodyCluster, generateBytes, TestSource } from '../../../support/large-bodies.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { BUCKET, PLAIN_OBJECT, StoreFixture } from '../../../support/store-fixture.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';

const BODY = generateBytes(200_000);

let registers: MemoryObjects;
let streams: { readonly plan: SealPlan; isAborted: boolean }[];

beforeEach(() => {
  registers = new MemoryObjects();
  streams = [];
});

function createSource(): TestSource {
  const source = new TestSource(BODY, 30_000);
  const seal = (plan: SealPlan): Sealing => {
    const [sealing, stream] = [new SourceSealing(source, plan), { plan, isAborted: false }];
    streams.push(stream);
    return { advance: () => sealing.advance(), abort: () => void (stream.isAborted = true) };
  };
  return Object.assign(source, { size: BODY.length, seal });
}

async function stage(isEncrypted: boolean, input: Partial<BodyInput> = {}): Promise<WrittenBody> {
  const cipher = isEncrypted ? await createTestEncryption(registers).ciphers.create('n', { kind: 'sse-s3' }) : null;
  const deps = { registers, random: new SimRandom('pipeline') };
  return await stageBody(deps, 'n', { data: createSource(), checksumAlgorithm: null, ...input }, cipher, null);
}

test.each<[boolean, Partial<BodyInput>, DigestAlgorithm[], DigestAlgorithm]>([
  [false, { checksumAlgorithm: 'SHA256', needsSha256: true }, ['MD5', 'SHA256'], 'SHA256'],
  [false, { checksumAlgorithm: 'CRC64NVME' }, ['MD5', 'CRC64NVME'], 'BLAKE3'],
  [false, { checksumAlgorithm: 'SHA256' }, ['MD5', 'SHA256'], 'SHA256'],
  [false, { needsSha256: true }, ['MD5', 'SHA256'], 'SHA256'],
  [true, { checksumAlgorithm: 'CRC32' }, ['MD5', 'CRC32'], 'BLAKE3'],
  [true, { needsSha256: true }, ['MD5', 'SHA256'], 'BLAKE3'],
])('computes only the digests that are needed (encrypted: %s, %j)', async (isEncrypted, input, expected, stored) => {
  const { digests } = await stage(isEncrypted, input);
  expect(streams.map(({ plan }) => [[...new Set(plan.algorithms)], plan.storedAlgorithm])).toEqual([
    [expected, stored],
  ]);
  expect(digests).toMatchObject({
    size: BODY.length,
    md5: hash('md5', BODY),
    sha256: expected.includes('SHA256') ? hash('sha256', BODY) : null,
  });
});

test.each([false, true])('a buffer gets a SHA-256 only if the caller needs one (%s)', async (needsSha256) => {
  const { staged, digests } = await stage(false, { data: BODY, needsSha256 });
  expect(staged.descriptor.digest).toBe(computeBodyDigest(needsSha256 ? 'SHA256' : 'BLAKE3', BODY));
  expect(digests.sha256).toBe(needsSha256 ? hash('sha256', BODY) : null);
});

describe.each([false, true])('encrypted: %s', (isEncrypted) => {
  test('gives the coordinator the digest of the stored bytes', async () => {
    const stageInMemory = registers.stage.bind(registers);
    let reported: string | undefined;
    registers.stage = async (name, data, algorithm) => {
      const outcome = await stageInMemory(name, data, algorithm);
      if (!Buffer.isBuffer(data)) reported = data.getDigest?.();
      return outcome;
    };
    const { staged } = await stage(isEncrypted);
    expect(reported).toBe(staged.descriptor.digest);
  });

  test('an aborted upload aborts its sealer', async () => {
    const data = Object.assign(createSource(), { failAfterBytes: 150_000 });
    await expect(stage(isEncrypted, { data })).rejects.toThrow('Client disconnected.');
    expect(streams.map(({ isAborted }) => isAborted)).toEqual([true]);
  });
});

test.each([10, 100])('the coordinator does not hash a source of %d bytes that has a SHA-256', async (size) => {
  const cluster = createLargeBodyCluster();
  const digest = 'ab'.repeat(32);
  const source = Object.assign(new TestSource(generateBytes(size), 7), { getDigest: () => digest });
  const outcome = await cluster.clock.runUntilSettled(cluster.node(1).coordinator.stage('n', source));
  expect(outcome).toMatchObject({ body: { descriptor: { digest } } });
});

test('an idempotency key of an encrypted write cannot be reused for other content', async () => {
  const { peer } = await StoreFixture.create({});
  const identity = { opId: 'ab'.repeat(16) as OpId, firstSentMs: null };
  const put = (text: string): Promise<unknown> =>
    peer.objects.put(authorizeOwner(BUCKET, 'k'), {
      ...PLAIN_OBJECT,
      encryption: { kind: 'sse-s3' },
      identity,
      body: { data: Buffer.from(text), checksumAlgorithm: null },
    });
  await put('one');
  await expect(put('two')).rejects.toMatchObject({ code: 'DHT_ERR_KEY_REUSED' });
});
