/** Checks the replica count that successive Helm upgrades apply. No pod is scheduled, so no image is needed. */
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { randomBytes } from 'node:crypto';
import { CHART } from '../chart/chart-files.ts';
import { KubeClient, pollUntil, runHelm } from './kube-client.ts';

const REUSE_FLAGS = ['--reset-then-reuse-values', '--reuse-values'];
const CONSENT = 'cluster.acceptFewerReplicas=true';
const TIMEOUT_MS = 60_000;

let client: KubeClient;

const getTarget = () => ({ namespace: client.namespace, name: 'dht' });
const readStatefulSet = () => client.apps.readNamespacedStatefulSet(getTarget());
const waitForPods = (count: number): Promise<number> =>
  pollUntil(async () => (await client.listPods('dht')).length === count, TIMEOUT_MS, `${count} pods exist`);

/** Installs or upgrades the release, and returns the resulting replica count. */
async function apply(values = '', flag = '--reset-then-reuse-values'): Promise<number | undefined> {
  await runHelm('upgrade', '-i', 'dht', CHART, '-n', client.namespace, flag, '--set', `schedulerName=none,${values}`);
  return (await readStatefulSet()).spec?.replicas;
}

beforeEach(async () => {
  client = new KubeClient(`dht-scaling-${randomBytes(3).toString('hex')}`);
  await client.createNamespace();
});
afterEach(() => client.deleteNamespace());

test.each(REUSE_FLAGS)('null keeps the live count over successive upgrades with %s', async (flag) => {
  expect(await apply('replicaCount=4')).toBe(4);
  expect(await apply('replicaCount=null', flag)).toBe(4);
  await client.scale('dht', 5);
  for (const values of ['replicaCount=null', '', 'replicaCount=null', '']) expect(await apply(values, flag)).toBe(5);
});

test('a number that Helm reuses does not undo kubectl scale', async () => {
  await apply('replicaCount=4');
  await client.scale('dht', 5);
  await expect(apply()).rejects.toThrow('replicaCount is still 4');
  expect(await apply('replicaCount=', '--reuse-values')).toBe(5);
});

test('a shrink below the replication factor needs consent, also by way of zero', async () => {
  expect(await apply()).toBe(3);
  await waitForPods(3);
  await expect(apply('replicaCount=2')).rejects.toThrow(CONSENT);
  await expect(apply('replicaCount=1,cluster.replicationFactor=1')).rejects.toThrow(CONSENT);
  expect(await apply('replicaCount=0')).toBe(0);
  await expect(apply('replicaCount=1')).rejects.toThrow('resume with the previous count');
  await apply('replicaCount=3');
  expect(await apply(`replicaCount=2,${CONSENT}`)).toBe(2);
  expect(await apply('cluster.acceptFewerReplicas=false')).toBe(2);
  expect((await readStatefulSet()).metadata?.annotations).not.toHaveProperty('dht/accept-fewer-replicas');
});

test('a stopped cluster does not resume with fewer pods, which could not hand off', async () => {
  for (const count of [5, 0, 0]) await apply(`replicaCount=${count}`);
  await expect(apply('replicaCount=3')).rejects.toThrow('stopped with 5');
  for (const count of [5, 3, 0, 3]) expect(await apply(`replicaCount=${count}`)).toBe(count);
});

test('a small installation upgrades, stops, resumes and grows without consent', async () => {
  for (const count of [1, 1, 0, 1, 2]) expect(await apply(`replicaCount=${count}`)).toBe(count);
});

test.each([2, 5])('a count of %i and its guard survive a volume expansion', async (count) => {
  await apply();
  await client.scale('dht', count);
  await waitForPods(count);
  await expect(apply('persistence.size=20Gi')).rejects.toThrow('persistence.size must stay');
  await client.apps.deleteNamespacedStatefulSet({ ...getTarget(), propagationPolicy: 'Orphan' });
  await pollUntil(async () => (await readStatefulSet().catch(() => null)) === null, TIMEOUT_MS, 'it is deleted');
  await expect(apply('replicaCount=1')).rejects.toThrow(CONSENT);
  expect(await apply('persistence.size=20Gi')).toBe(count);
});
