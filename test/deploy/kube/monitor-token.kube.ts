/** Scrapes a node as the Prometheus Operator would, with the credentials that the chart's PodMonitor names. */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { CHART, parseManifests } from '../chart/chart-files.ts';
import { adminUrl } from './cluster-monitor.ts';
import { buildImageArguments, KubeClient, pollUntil, runCommand, runHelm, SHORT_DELAYS } from './kube-client.ts';

interface PodMonitorSpec {
  readonly podMetricsEndpoints: readonly [{ authorization: { credentials: { name: string; key: string } } }];
}

const TIMEOUT_MS = 180_000;
const client = new KubeClient(`dht-token-${randomBytes(3).toString('hex')}`);
const { namespace } = client;
const directory = await mkdtemp(path.join(tmpdir(), 'dht-token-'));

beforeAll(() => client.createNamespace());
afterAll(() => Promise.all([client.deleteNamespace(), rm(directory, { recursive: true })]));

async function send(method: string, url: string, token: string | null): Promise<{ status: number; text: string }> {
  const response = await fetch(url, { method, headers: token === null ? {} : { authorization: `Bearer ${token}` } });
  return { status: response.status, text: await response.text() };
}

test('the token of metrics.tokenSecret reveals bucket names, and permits nothing else', async () => {
  const body = { metadata: { name: 'metrics-token' }, stringData: { token: randomBytes(32).toString('hex') } };
  await client.core.createNamespacedSecret({ namespace, body });
  const values = `replicaCount=1,metrics.podMonitor.enabled=true,metrics.tokenSecret=metrics-token,${SHORT_DELAYS}`;
  const flags = ['--namespace', namespace, '--skip-tests', '--set', values, ...buildImageArguments()];
  const manifests = parseManifests(await runHelm('template', 'dht', CHART, ...flags));
  // The test cluster lacks the operator's CRDs.
  const items = manifests.filter(({ kind }) => kind !== 'PodMonitor');
  const monitor = manifests.find(({ kind }) => kind === 'PodMonitor') as unknown as { spec: PodMonitorSpec };
  const file = path.join(directory, 'manifests.json');
  await writeFile(file, JSON.stringify({ apiVersion: 'v1', kind: 'List', items }));
  await runCommand('kubectl', ['apply', '--namespace', namespace, '-f', file]);
  const [pod] = await client.waitUntilReady('dht', 1, TIMEOUT_MS);
  const [url, nodeUrl] = [await client.getServiceUrl('dht'), adminUrl(pod?.ip ?? '')];
  const { name, key } = monitor.spec.podMetricsEndpoints[0].authorization.credentials;
  const [token, rootKey] = [await client.readSecretEntry(name, key), await client.readRootKey('dht')];

  const createBucket = async (): Promise<boolean> => (await send('PUT', `${url}/payroll`, rootKey)).status === 200;
  await pollUntil(createBucket, TIMEOUT_MS, 'the bucket exists');
  const isNamed = async (credential: string | null): Promise<boolean> =>
    (await send('GET', `${nodeUrl}/metrics`, credential)).text.includes('bucket="payroll"');
  await pollUntil(() => isNamed(token), TIMEOUT_MS, 'a scrape with the token names the bucket');
  expect(await isNamed(null)).toBe(false);
  for (const target of [`${url}/payroll`, `${nodeUrl}/v1/activity/buckets`])
    expect([401, 403]).toContain((await send('GET', target, token)).status);
});
