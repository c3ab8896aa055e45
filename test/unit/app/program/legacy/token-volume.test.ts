import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { DEFAULT_SETTINGS } from '../../../../../src/config/settings.ts';
import { rejectForeignVolumes } from '../../../../../src/app/program/foreign-volume.ts';
import type { NodeId } from '../../../../../src/common/domain/ids.ts';
import { getNodeDirectory } from '../../../../../src/node/lifecycle/node-storage.ts';
import { formatIdentity, type Identity } from '../../../../../src/storage/volume/identity-file.ts';

const TOKENS = '{"loaded":["0123"],"revoked":[]}';
const IDENTITY_030: Identity = {
  name: 'a:1',
  keyBits: 48,
  nodeId: 'ab'.repeat(16) as NodeId,
  bootCount: 1,
  logSalt: 'cd'.repeat(8),
  logName: 'log',
  hasLog: true,
  rejoinSeeds: [],
};

let dataDir: string;

beforeEach(async () => {
  dataDir = await mkdtemp(`${tmpdir()}/dht-token-volume-`);
});
afterEach(() => rm(dataDir, { recursive: true }));

async function check(tokenState: string | null, identity: Partial<Identity> = {}): Promise<void> {
  const directory = getNodeDirectory(dataDir, DEFAULT_SETTINGS);
  await mkdir(directory);
  await writeFile(`${directory}/node.json`, formatIdentity({ ...IDENTITY_030, ...identity }));
  if (tokenState !== null) await writeFile(`${directory}/token-state`, tokenState);
  await rejectForeignVolumes({ ...DEFAULT_SETTINGS, dataDir }, false);
}

test.each([
  ['loaded tokens', TOKENS],
  ['only revoked tokens', '{"loaded":[],"revoked":["0123"]}'],
  ['a damaged list of tokens', ''],
])('refuses a directory of release 0.3.0 with %s', async (_title, tokenState) => {
  await expect(check(tokenState)).rejects.toThrow('Run release 0.4.0');
});

test.each([
  ['never had tokens', '{"loaded":[],"revoked":[]}\n1\n', {}],
  ['has no list of tokens', null, {}],
  ['release 0.4.0 has served', TOKENS, { members: ['a:1'] }],
  ['has a new identity', TOKENS, { logName: `log-${IDENTITY_030.nodeId}` }],
])('accepts a directory that %s', async (_title, tokenState, identity) => {
  await expect(check(tokenState, identity)).resolves.toBeUndefined();
});
