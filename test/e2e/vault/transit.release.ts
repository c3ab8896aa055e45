/** The transit client, configured as a node configures it, against a real Vault. */
import { generateKeyPairSync, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, beforeEach, expect, test } from '@jest/globals';
import { SignJWT } from 'jose';
import { loadOfflineKeyService } from '../../../src/app/program/vault.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import type { VaultTransit } from '../../../src/platform/runtime/secrets/vault-transit.ts';
import { RecordingLog } from '../../support/recording-log.ts';
import { RealVault } from './real-vault.ts';

const KEY = randomBytes(32);
let vault: RealVault;
let token: string;

beforeAll(async () => void (vault = await RealVault.create()));
beforeEach(async () => void (token = await vault.issueToken()));
afterAll(() => vault.destroy());

async function connect(variables: Record<string, string> = {}): Promise<VaultTransit> {
  const deps = { clock: new NodeClock(), log: new RecordingLog() };
  return (await loadOfflineKeyService({ ...vault.environment, ...variables }, deps))?.service as VaultTransit;
}

test('the documented policy suffices, and a replaced token is used', async () => {
  const service = await connect();
  const ciphertext = await service.wrap(KEY);
  await vault.call('POST', 'auth/token/revoke', { token });
  await expect(service.unwrap(ciphertext)).rejects.toThrow(/403.*permission denied/);
  await vault.issueToken();
  expect(await service.unwrap(ciphertext)).toEqual(KEY);
});

test('a periodic token outlives its period', async () => {
  await vault.issueToken({ period: '4s' });
  const service = await connect();
  for (let i = 0; i < 12; i++) await Promise.all([service.renewToken(), sleep(500)]);
  expect(await service.unwrap(await service.wrap(KEY))).toEqual(KEY);
});

test.each([{ renewable: false }, { type: 'batch' }, { policies: ['root'] }])(
  'a token with %j needs no renewal',
  async (options) => {
    await vault.issueToken(options);
    await expect((await connect()).renewToken()).resolves.toBeUndefined();
  },
);

test('a mistyped key is not created, even with the root token', async () => {
  fs.writeFileSync(vault.tokenFile, vault.rootToken);
  await expect((await connect({ DHT_VAULT_KEY: 'dth' })).wrap(KEY)).rejects.toThrow('encryption key not found');
  await expect(vault.call('GET', 'transit/keys/dth')).rejects.toThrow('404');
});

test('an untrusted certificate is refused', async () => {
  await expect((await connect({ DHT_VAULT_CA_FILE: '' })).wrap(KEY)).rejects.toThrow(/self.signed certificate/);
});

test('the client recovers after Vault was sealed or down', async () => {
  const service = await connect();
  const ciphertext = await service.wrap(KEY);
  await vault.seal();
  await expect(service.unwrap(ciphertext)).rejects.toThrow('status 503 (Vault is sealed)');
  await vault.stop();
  await expect(service.unwrap(ciphertext)).rejects.toThrow('no response');
  await vault.start();
  expect(await service.unwrap(ciphertext)).toEqual(KEY);
});

test('after a rotation, old ciphertexts work until Vault retires their version', async () => {
  const service = await connect();
  const old = await service.wrap(KEY);
  await vault.rotate();
  const current = await service.wrap(await service.unwrap(old));
  await vault.setMinDecryptionVersion(2);
  expect(await service.unwrap(current)).toEqual(KEY);
  await expect(service.unwrap(old)).rejects.toThrow('disallowed by policy (too old)');
});

test('Kubernetes authentication logs in again with the current service account token', async () => {
  const subject = 'system:serviceaccount:storage:dht';
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const file = `${vault.directory}/service-account-token`;
  let validJwt = '';
  const projectToken = async (): Promise<void> => {
    const account = { namespace: 'storage', serviceaccount: { name: 'dht', uid: '1' } };
    validJwt = await new SignJWT({ sub: subject, aud: ['vault'], jti: crypto.randomUUID(), 'kubernetes.io': account })
      .setProtectedHeader({ alg: 'ES256' })
      .setIssuedAt()
      .setNotBefore('0s')
      .setExpirationTime('10m')
      .sign(privateKey);
    fs.writeFileSync(file, validJwt);
  };
  const api = createServer((request, response) => {
    void json(request).then((review) => {
      const authenticated = (review as { spec: { token: string } }).spec.token === validJwt;
      const status = { authenticated, user: { username: subject, uid: '1' }, audiences: ['vault'] };
      response.end(JSON.stringify({ status }));
    });
  });
  await once(api.listen(0, '127.0.0.1').unref(), 'listening');
  await vault.call('POST', 'sys/auth/kubernetes', { type: 'kubernetes' });
  await vault.call('POST', 'auth/kubernetes/config', {
    kubernetes_host: `http://127.0.0.1:${(api.address() as AddressInfo).port}`,
    kubernetes_ca_cert: fs.readFileSync(vault.caFile, 'utf8'),
    disable_local_ca_jwt: true,
  });
  await vault.call('POST', 'auth/kubernetes/role/dht', {
    ...{ bound_service_account_names: 'dht', bound_service_account_namespaces: 'storage' },
    ...{ audience: 'vault', token_policies: 'dht', token_ttl: '3s' },
  });
  await projectToken();
  const variables = { DHT_VAULT_KUBERNETES_ROLE: 'dht', DHT_VAULT_KUBERNETES_TOKEN_FILE: file };
  const service = await connect({ ...variables, DHT_VAULT_TOKEN_FILE: '' });
  const ciphertext = await service.wrap(KEY);
  validJwt = '';
  await sleep(3_500);
  await expect(service.unwrap(ciphertext)).rejects.toThrow('auth/kubernetes/login returned status 403');
  await projectToken();
  expect(await service.unwrap(ciphertext)).toEqual(KEY);
  api.close();
});
