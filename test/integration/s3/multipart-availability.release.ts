/** Multipart uploads on real processes. */
import { hash, randomBytes } from 'node:crypto';
import { afterEach, expect, test } from '@jest/globals';
import { RealCluster, waitUntil, type RealNode } from '../../support/real-cluster.ts';

const TEST_TIMEOUT_MS = 180_000;
const FULL_PART = randomBytes(5 * 2 ** 20);

let cluster: RealCluster;
afterEach(() => cluster.stop(), 30_000);

async function send(node: RealNode, method: string, target: string, body?: Buffer | string): Promise<Response> {
  const response = await fetch(`${node.url}/data${target}`, { method, body: body ?? null });
  if (!response.ok) throw new Error(`${method} ${target}: ${await response.text()}`);
  return response;
}

/** Uploads two parts, an unused one between them, and a second try of the last. Then downloads the object. */
async function uploadAndDownload(node: RealNode, key: string, lastNumber: number): Promise<void> {
  const created = await (await send(node, 'POST', `/${key}?uploads`)).text();
  const target = `/${key}?uploadId=${/<UploadId>(\w+)/.exec(created)?.[1] ?? ''}`;
  const putPart = async (number: number, body: Buffer | string): Promise<string> => {
    const { headers } = await send(node, 'PUT', `${target}&partNumber=${number}`, body);
    return `<Part><PartNumber>${number}</PartNumber><ETag>${headers.get('etag') ?? ''}</ETag></Part>`;
  };
  await putPart(lastNumber - 1, FULL_PART);
  await putPart(lastNumber, 'superseded');
  const parts = (await putPart(1, FULL_PART)) + (await putPart(lastNumber, key));
  expect((await (await send(node, 'GET', target)).text()).match(/<Part>/g)).toHaveLength(3);
  await send(node, 'POST', target, `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`);
  await expectObject(node, key);
}

async function expectObject(node: RealNode, key: string): Promise<void> {
  const body = Buffer.from(await (await send(node, 'GET', `/${key}`)).arrayBuffer());
  expect(hash('md5', body)).toBe(hash('md5', Buffer.concat([FULL_PART, Buffer.from(key)])));
}

test(
  'unused parts are freed, and with 2 of 6 nodes down a small upload needs only the quorum of its key',
  async () => {
    cluster = await RealCluster.create({ flags: ['--tokens', '4', '--candidates', '2'] });
    const node = await cluster.startNew([]);
    while (cluster.nodes.length < 6) await cluster.startNew([node]);
    const isStable = async (): Promise<boolean> => {
      const { phase, members } = await node.ring();
      return phase === 'stable' && members.length === 6;
    };
    await waitUntil(isStable, 60_000, 'the ring is stable');
    await send(node, 'PUT', '');

    await uploadAndDownload(node, 'spread', 10_000);
    const hasFreedPart = async (): Promise<boolean> =>
      (await Promise.all(cluster.nodes.map((each) => each.readMetric('dht_jobs_freed_bytes_total')))).some(
        (bytes) => bytes >= FULL_PART.length,
      );
    await waitUntil(hasFreedPart, 60_000, 'the unused part is deleted');
    await expectObject(node, 'spread');

    const victims = cluster.nodes.slice(-2);
    const keys: string[] = [];
    for (let i = 0; keys.length < 3; i++) {
      const { preferenceList: replicas } = await node.explain(`data/key${i}`);
      if (replicas.filter((replica) => victims.some(({ name }) => name === replica.node)).length === 1)
        keys.push(`key${i}`);
    }
    for (const victim of victims) victim.kill('SIGKILL');
    await Promise.all(victims.map(({ exited }) => exited));
    for (const key of keys) await uploadAndDownload(node, key, 16);
  },
  TEST_TIMEOUT_MS,
);
