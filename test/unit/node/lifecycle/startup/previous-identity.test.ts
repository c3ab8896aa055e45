import * as fs from 'node:fs';
import * as os from 'node:os';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import type { NodeId } from '../../../../../src/common/domain/ids.ts';
import {
  rejectChangedHostName,
  type BootstrapOptions,
} from '../../../../../src/node/lifecycle/startup/previous-identity.ts';
import { isLockedOnThisMachine } from '../../../../../src/platform/runtime/disk/directory-lock.ts';
import { NodeDisk } from '../../../../../src/platform/runtime/disk/node-disk.ts';
import { formatIdentity } from '../../../../../src/storage/directory/identity-file.ts';

const disk = new NodeDisk();
let dataDirectory: string;

beforeEach(() => {
  dataDirectory = fs.mkdtempSync(`${os.tmpdir()}/dht-`);
  createNode('old_7400', 'old:7400');
});

afterEach(() => {
  fs.rmSync(dataDirectory, { recursive: true });
});

function createNode(entry: string, name: string): void {
  const log = { logSalt: '0'.repeat(16), logName: 'log', hasLog: true };
  const identity = { ...log, name, keyBits: 48, nodeId: 'a'.repeat(32) as NodeId, bootCount: 1, rejoinSeeds: [] };
  fs.mkdirSync(`${dataDirectory}/${entry}`);
  fs.writeFileSync(`${dataDirectory}/${entry}/node.json`, formatIdentity(identity));
}

function check(options: Partial<BootstrapOptions> = {}): Promise<void> {
  const defaults = { advertise: null, join: [], bootstrapExpect: 1, isAutoJoinDisabled: false };
  return rejectChangedHostName(
    disk,
    { ...defaults, dataDirectory, address: { host: 'new', port: 7400 }, ...options },
    isLockedOnThisMachine,
  );
}

test.each<[string, Partial<BootstrapOptions>]>([
  ['alone', {}],
  ['with other new nodes', { join: ['b:7400', 'new:7400'], bootstrapExpect: 2 }],
  ['under its old address', { join: ['old:7400'], advertise: 'old:7400' }],
])('rejects a renamed node that would bootstrap %s, and changes nothing', async (_, options) => {
  await expect(check(options)).rejects.toMatchObject({
    code: 'DHT_ERR_DATA_DIR_FOREIGN',
    message: expect.stringMatching(/data of node old:7400.*--host old\..*--advertise \w+:7400/),
  });
  expect(fs.readdirSync(dataDirectory, { recursive: true })).toEqual(['old_7400', 'old_7400/node.json']);
});

test('names an IPv6 host, and a host whose identity file is corrupt', async () => {
  fs.writeFileSync(`${dataDirectory}/old_7400/node.json`, 'corrupt');
  await expect(check()).rejects.toThrow('--host old.');
  createNode('--1_7400', '[::1]:7400');
  await expect(check()).rejects.toThrow('--host ::1.');
});

test.each<[string, Partial<BootstrapOptions>]>([
  ['has another port', { address: { host: 'new', port: 400 } }],
  ['joins a cluster', { join: ['seed:7400', 'new:7400'] }],
  ['waits for a join command', { isAutoJoinDisabled: true }],
  ['bootstraps together with that node', { join: ['old:7400', 'new:7400'], bootstrapExpect: 2 }],
])('accepts a new node beside a stopped one if it %s', async (_, options) => {
  await expect(check(options)).resolves.toBeUndefined();
});

test('accepts a node that has its own data', async () => {
  createNode('new_7400', 'new:7400');
  await expect(check()).resolves.toBeUndefined();
});

test('ignores running nodes and entries that are not node directories', async () => {
  fs.mkdirSync(`${dataDirectory}/empty_7400`);
  fs.writeFileSync(`${dataDirectory}/file_7400`, '');
  const lock = await disk.lock(`${dataDirectory}/old_7400`);
  await expect(check().finally(() => lock.release())).resolves.toBeUndefined();
});
