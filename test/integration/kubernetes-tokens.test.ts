/** Gateway tokens stored in a Kubernetes Secret, tested with a real node process and a mock Kubernetes API. */
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { MockApi } from '../support/mock-kubernetes-api.ts';
import { RealCluster, waitUntil, type RealNode } from '../support/real-cluster.ts';

const POD_ENTRY_POINT = path.resolve(import.meta.dirname, '../e2e/chaos/local-node.ts');
const READY_TIMEOUT_MS = 60_000;

let api: MockApi;
let cluster: RealCluster;
let node: RealNode;

beforeEach(async () => {
  api = await MockApi.start();
  api.statefulSet = { metadata: { name: 'dht', uid: 'u1' }, spec: { replicas: 1 } };
  const flags = [
    '--kubernetes-namespace',
    'store',
    '--kubernetes-stateful-set',
    'dht',
    '--kubernetes-secret',
    'dht-cluster',
  ];
  cluster = await RealCluster.create({ hasSecretFile: false, flags });
  node = await cluster.add();
});
afterEach(async () => {
  await cluster.stop();
  await api.stop();
});

const tokensFile = (): string => path.join(cluster.directory, 'tokens');
const readSecretEntry = (name: string): string => Buffer.from(api.secret.data?.[name] ?? '', 'base64').toString();

async function start(...flags: readonly string[]): Promise<void> {
  // As in a StatefulSet, the seed list includes the pod itself.
  cluster.start(node, ['--join', node.name, ...flags], POD_ENTRY_POINT, { CHAOS_API: api.url });
  await cluster.waitUntilReady(node, READY_TIMEOUT_MS);
}

async function getStatusWithToken(token: string | null): Promise<number> {
  const headers = token === null ? {} : { authorization: `Bearer ${token}` };
  return (await fetch(`${node.url}/v1/objects`, { headers })).status;
}

test(
  'the first pod generates a token, requires it, and then reloads tokens from the mounted Secret',
  async () => {
    // An empty tokens file makes the node generate a new token.
    writeFileSync(tokensFile(), '');
    await start('--kubernetes-tokens', '--gateway-tokens-file', tokensFile());
    const [name, token = ''] = readSecretEntry('tokens').split(':');
    expect([name, token.length]).toEqual(['first', 48]);
    expect([
      await getStatusWithToken(null),
      await getStatusWithToken('anonymous'),
      await getStatusWithToken(token),
    ]).toEqual([401, 401, 200]);
    writeFileSync(tokensFile(), 'web:another-token-of-the-operator');
    await waitUntil(
      async () => (await getStatusWithToken('another-token-of-the-operator')) === 200,
      READY_TIMEOUT_MS,
      'the new token is in use',
    );
    expect(await getStatusWithToken(token)).toBe(401);
  },
  2 * READY_TIMEOUT_MS,
);

test(
  'a cluster bootstrapped without tokens keeps authentication disabled',
  async () => {
    await start();
    await waitUntil(
      () => Promise.resolve(readSecretEntry('tokens') !== '' && readSecretEntry('clusterId') !== ''),
      READY_TIMEOUT_MS,
      'the Secret is populated',
    );
    node.kill('SIGKILL');
    await node.exited;
    const { tokens: _, ...dataWithoutTokens } = api.secret.data ?? {};
    api.secret = { ...api.secret, data: dataWithoutTokens };
    await start('--kubernetes-tokens', '--gateway-tokens-file', tokensFile());
    expect([await getStatusWithToken(null), readSecretEntry('tokens')]).toEqual([200, 'anonymous']);
  },
  2 * READY_TIMEOUT_MS,
);
