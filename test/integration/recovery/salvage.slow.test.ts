/** The procedure of docs/operations/salvage.md, on a real single node. */
import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { CreateBucketCommand, GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { expect, test } from '@jest/globals';
import { SingleNode } from '../../e2e/bit-flips/single-node.ts';
import { MAIN } from '../../support/main-module.ts';

const Bucket = 'photos';
const Body = randomBytes(300_000);

async function damage(file: string, change: (bytes: Buffer) => unknown): Promise<void> {
  const bytes = await fs.readFile(file);
  change(bytes);
  await fs.writeFile(file, bytes);
}

test('a killed node with a zeroed end of its log and a flipped bit in its secret serves the rest', async () => {
  const root = await fs.mkdtemp(path.join(os.tmpdir(), 'dht-salvage-'));
  const node = await SingleNode.create(path.join(root, 'data'), MAIN);
  const salvage = () => node.run('salvage', '--data-dir', node.dataDirectory);
  const put = (Key: string) =>
    node.s3.send(new PutObjectCommand({ Bucket, Key, Body, ServerSideEncryption: 'AES256' }));
  try {
    expect(await node.startWithEncryption()).toBe(true);
    await node.s3.send(new CreateBucketCommand({ Bucket }));
    for (const key of ['intact', 'erased', 'last']) await put(key);
    await node.stop('SIGKILL');
    const files = await fs.readdir(node.dataDirectory, { recursive: true });
    const log = path.join(node.dataDirectory, files.find((file) => file.endsWith('.seg')) ?? '');
    await damage(log, (bytes) => bytes.fill(0, bytes.lastIndexOf('d417ba7c', bytes.indexOf('photos/erased'), 'hex')));
    await damage(path.join(node.dataDirectory, 'cluster-secret'), (bytes) =>
      bytes.writeUInt8(bytes.readUInt8(9) ^ 128, 9),
    );

    expect([await node.start(), node.log]).toEqual([false, expect.stringContaining('dht salvage --data-dir')]);
    const { code, stdout } = await salvage();

    expect(code).toBe(0);
    expect(stdout).toContain('photos/intact: may have lost its latest change');
    expect(stdout).toContain('cluster-secret: corrected');
    expect(stdout.match(/set aside/g)).toHaveLength(2);
    expect(await node.startWithEncryption()).toBe(true);
    const served = await node.s3.send(new GetObjectCommand({ Bucket, Key: 'intact' }));
    expect(Body.equals((await served.Body?.transformToByteArray()) ?? Buffer.of())).toBe(true);
    await put('erased');
  } finally {
    await node.stop('SIGKILL');
    await fs.rm(root, { recursive: true });
  }
}, 180_000);
