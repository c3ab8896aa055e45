import { expect, test } from '@jest/globals';
import { Documents } from '../../../../src/model/documents/documents.ts';
import type { DhtError } from '../../../../src/common/domain/error-catalogue.ts';
import { Vault } from '../../../../src/model/identity/vault.ts';
import { NodeRandom } from '../../../../src/platform/runtime/node-random.ts';
import { s3ErrorOf } from '../../../../src/model/objects/failures.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';

const [OLD, NEW] = [Buffer.alloc(32, 1), Buffer.alloc(32, 2)];
const vaultOf = (registers: MemoryObjects, ...keys: readonly Buffer[]): Vault =>
  new Vault({ documents: new Documents(registers), random: new NodeRandom(), sealingKeys: () => keys });

test('a sealed secret is opened by every node of the cluster, as what it was sealed for', async () => {
  const registers = new MemoryObjects();
  const sealed = await vaultOf(registers, OLD).seal('hello', 'key a');
  expect(Buffer.from(sealed, 'base64').toString('latin1')).not.toContain('hello');
  expect(await vaultOf(registers, OLD).open(sealed, 'key a')).toBe('hello');
  const damaged = { code: 'DHT_ERR_DATA_DAMAGED' };
  await expect(vaultOf(registers, OLD).open(sealed, 'key b')).rejects.toMatchObject(damaged);
  const changed = Buffer.from(sealed, 'base64');
  changed[changed.length - 1] = (changed.at(-1) ?? 0) ^ 1;
  for (const wrong of [changed.toString('base64'), '', 'AAAA'])
    await expect(vaultOf(registers, OLD).open(wrong, 'key a')).rejects.toMatchObject(damaged);
});

test('nobody opens it with another cluster secret, or with none', async () => {
  const registers = new MemoryObjects();
  const sealed = await vaultOf(registers, OLD).seal('hello', 'key a');
  for (const vault of [vaultOf(registers, NEW), vaultOf(registers)])
    await expect(vault.open(sealed, 'key a')).rejects.toMatchObject({ code: 'DHT_ERR_SECRET_NEEDED' });
});

test('a ring without a secret says what to set, to clients of S3 too', async () => {
  const failure = await vaultOf(new MemoryObjects())
    .seal('hello', 'photos/a')
    .catch((error: unknown) => error);
  expect(failure).toMatchObject({ message: expect.stringContaining('--cluster-secret-file') as unknown });
  expect(s3ErrorOf((failure as DhtError).code, '')).toMatchObject({ code: 'NotImplemented', status: 501 });
});

test('a new cluster secret takes over while the old one is still known', async () => {
  const registers = new MemoryObjects();
  const sealed = await vaultOf(registers, OLD).seal('hello', 'key a');
  await vaultOf(registers, NEW, OLD).prepare();
  expect(await vaultOf(registers, NEW).open(sealed, 'key a')).toBe('hello');
  await expect(vaultOf(registers, OLD).open(sealed, 'key a')).rejects.toMatchObject({ code: 'DHT_ERR_SECRET_NEEDED' });
});

test('nodes that begin at the same moment seal under one key', async () => {
  const registers = new MemoryObjects();
  const vaults = [1, 2, 3].map(() => vaultOf(registers, OLD));
  const sealed = await Promise.all(vaults.map((vault) => vault.seal('hello', 'x')));
  for (const vault of vaults) for (const one of sealed) expect(await vault.open(one, 'x')).toBe('hello');
});
