/** A pod's gateway and the tokens in the Secret of its installation, with the real program and an API on loopback. */
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { MockApi } from '../support/mock-kubernetes-api.ts';
import { RealRing, until, type RealNode } from '../support/real-ring.ts';

const POD = path.resolve(import.meta.dirname, '../e2e/chaos/local-node.ts');
const READY_MS_MAX = 60_000;

let api: MockApi;
let ring: RealRing;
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
  ring = await RealRing.create({ hasSecretFile: false, flags });
  node = await ring.add();
});
afterEach(async () => {
  await ring.stop();
  await api.stop();
});

const tokensFile = (): string => path.join(ring.directory, 'tokens');
const entry = (name: string): string => Buffer.from(api.secret.data?.[name] ?? '', 'base64').toString();

async function start(...flags: readonly string[]): Promise<void> {
  // As in a StatefulSet, where the first pods' names are the seeds, its own among them.
  ring.start(node, ['--join', node.name, ...flags], POD, { CHAOS_API: api.url });
  await ring.untilReady(node, READY_MS_MAX);
}

async function statusWith(token: string | null): Promise<number> {
  const headers = token === null ? {} : { authorization: `Bearer ${token}` };
  return (await fetch(`${node.url}/v1/objects`, { headers })).status;
}

test(
  'the first pod makes a token, without which nobody gets in, and follows the mounted Secret from then on',
  async () => {
    // An operator who empties the entry asks for a new token.
    writeFileSync(tokensFile(), '');
    await start('--kubernetes-tokens', '--gateway-tokens-file', tokensFile());
    const [name, token = ''] = entry('tokens').split(':');
    expect([name, token.length]).toEqual(['first', 48]);
    expect([await statusWith(null), await statusWith('anonymous'), await statusWith(token)]).toEqual([401, 401, 200]);
    writeFileSync(tokensFile(), 'web:another-token-of-the-operator');
    await until(
      async () => (await statusWith('another-token-of-the-operator')) === 200,
      READY_MS_MAX,
      'the new token is in use',
    );
    expect(await statusWith(token)).toBe(401);
  },
  2 * READY_MS_MAX,
);

test(
  'a ring that was founded before there were tokens stays open',
  async () => {
    await start();
    await until(
      () => Promise.resolve(entry('tokens') !== '' && entry('clusterId') !== ''),
      READY_MS_MAX,
      'the Secret is filled',
    );
    node.kill('SIGKILL');
    await node.exited;
    const { tokens: _, ...before } = api.secret.data ?? {};
    api.secret = { ...api.secret, data: before };
    await start('--kubernetes-tokens', '--gateway-tokens-file', tokensFile());
    expect([await statusWith(null), entry('tokens')]).toEqual([200, 'anonymous']);
  },
  2 * READY_MS_MAX,
);
