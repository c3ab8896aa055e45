import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { expect, test } from '@jest/globals';
import { NodeDisk } from '../../../../../src/platform/runtime/disk/node-disk.ts';

const IS_EXT4 = fs.statfsSync(tmpdir()).type === 0xef53;

(IS_EXT4 ? test : test.skip)('on ext4, twins get their inodes in different blocks', async () => {
  const root = fs.mkdtempSync(`${tmpdir()}/dht-inodes-`);
  const disk = new NodeDisk();
  const getBlock = (path: string): number => Math.floor((fs.statSync(path).ino - 1) / 16);
  let shared = 0;
  for (let i = 0; i < 20; i++) {
    const [first, second] = [`${root}/${i}.a`, `${root}/${i}.b`];
    fs.writeFileSync(first, '');
    if (i % 2 === 0) await disk.makeDirectory(second, [first]);
    else await (await disk.open(second, 'create', { apartFrom: [first, `${root}/missing`] })).close();
    if (getBlock(first) === getBlock(second)) shared++;
  }
  const names = fs.readdirSync(root);
  fs.rmSync(root, { recursive: true });
  // Another process can free an inode at the wrong moment.
  expect(shared).toBeLessThan(3);
  expect(names).toHaveLength(40);
});
