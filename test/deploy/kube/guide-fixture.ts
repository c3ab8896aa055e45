/** The release on which the guide's tests run, and the checks that they share. */
import { expect } from '@jest/globals';
import { randomBytes } from 'node:crypto';
import type { RingView } from '../../../src/node/status/node-service.ts';
import { BackgroundLoad, requestWithRetry, setBearerToken, sha256Hex } from '../../support/retrying-load.ts';
import { fetchAdminJson } from './cluster-monitor.ts';
import { Guide } from './guide.ts';
import { buildImageArguments, KubeClient, type PodState, pollUntil, runCommand, SHORT_DELAYS } from './kube-client.ts';

export const RELEASE = 'dht';
export const TIMEOUT_MS = 180_000;
const OBJECT_COUNT = 100;

export const client = new KubeClient(`dht-guide-${randomBytes(3).toString('hex')}`);
export const { namespace } = client;
export const guide = new Guide(namespace, {
  variables: { NAMESPACE: namespace },
  helmArguments: [...buildImageArguments(), '--set', SHORT_DELAYS],
  timeoutMs: 300_000,
});
const digestsByKey = new Map<string, string>();

export const kubectl = (...args: string[]): Promise<string> => runCommand('kubectl', ['-n', namespace, ...args]);
export const listPods = (): Promise<readonly PodState[]> => client.listPods(RELEASE);
export const listPodIds = async (): Promise<string[]> => (await listPods()).map(({ uid }) => uid);
export const countHosts = async (): Promise<number> => new Set((await listPods()).map(({ node }) => node)).size;
export const readField = (resource: string, field: string): Promise<string> =>
  kubectl('get', resource, '-o', `jsonpath={${field}}`);

export async function fetchRing(): Promise<RingView> {
  const pod = (await listPods()).find(({ isReady, isTerminating }) => isReady && !isTerminating);
  return await fetchAdminJson<RingView>(pod?.ip ?? '', '/v1/ring');
}

/** Retries an assertion until it passes. After the time limit, its failure is the test's. */
export async function expectEventually(assert: () => Promise<void>): Promise<void> {
  await pollUntil(() => assert().then(() => true), TIMEOUT_MS, 'the assertion passes').catch(assert);
}

export async function waitUntilHealthy(count = 3): Promise<void> {
  await client.waitUntilReady(RELEASE, count, TIMEOUT_MS);
  setBearerToken(await client.readRootKey(RELEASE));
  await expectEventually(async () => {
    const { health, phase, members, causes } = await fetchRing();
    expect([health, phase, members.length, causes]).toEqual(['healthy', 'stable', count, []]);
  });
}

export async function writeObjects(): Promise<void> {
  await waitUntilHealthy();
  const url = await client.getServiceUrl(RELEASE);
  await expectEventually(async () => {
    expect([200, 201, 409]).toContain((await requestWithRetry('PUT', `${url}/data`, null)).status);
  });
  digestsByKey.clear();
  for (let i = 0; i < OBJECT_COUNT; i++) {
    const body = randomBytes(1000 * i);
    expect((await requestWithRetry('PUT', `${url}/v1/objects/data/${i}`, body)).status).toBeLessThan(300);
    digestsByKey.set(`data/${i}`, sha256Hex(body));
  }
}

export async function expectObjects(expected: ReadonlyMap<string, string> = digestsByKey): Promise<void> {
  const url = await client.getServiceUrl(RELEASE);
  expect(expected.size).toBeGreaterThan(0);
  for (const [key, digest] of expected) {
    const { status, body } = await requestWithRetry('GET', `${url}/v1/objects/${key}`, null);
    expect([key, status, sha256Hex(body)]).toEqual([key, 200, digest]);
  }
}

/** Checks that a retrying client sees no failure and loses no write during the action. */
export async function runUnderLoad(action: () => Promise<unknown>): Promise<void> {
  const load = new BackgroundLoad(await client.getServiceUrl(RELEASE), 'data/load', 1);
  await action().finally(() => load.stop());
  expect((await load.stop()).failures).toEqual([]);
  await expectObjects(load.acknowledged);
}

export async function expectNewPods(action: () => Promise<unknown>): Promise<void> {
  const before = await listPodIds();
  await action();
  expect((await listPods()).map(({ uid, isReady }) => isReady && !before.includes(uid))).toEqual([true, true, true]);
}

export async function expectNewVolume(pod: string, action: () => Promise<unknown>): Promise<void> {
  const readVolume = (): Promise<string> => readField(`pvc/data-${pod}`, '.spec.volumeName');
  const before = await readVolume();
  await action();
  await expectEventually(async () => expect(['', before]).not.toContain(await readVolume()));
}
