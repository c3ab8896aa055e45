/**
 * Runs the guide's upgrade of a release before 0.7.0, for each image in DHT_TEST_OLDER_IMAGES. An image's tag selects
 * the chart. Needs kubectl on the PATH.
 */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import type { RingView } from '../../../src/node/status/node-service.ts';
import { requestWithRetry, setBearerToken, sha256Hex } from '../../support/retrying-load.ts';
import { CHART, ROOT } from '../chart/chart-files.ts';
import { fetchAdminJson } from './cluster-monitor.ts';
import { OLDER_UPGRADE_SECTION } from './guide-coverage.ts';
import { Guide } from './guide.ts';
import { buildImageArguments, KubeClient, pollUntil, runHelm, SHORT_DELAYS } from './kube-client.ts';
import { hashSecretEntries, installOldChart, listStatuses, RELEASE } from './old-chart.ts';

const COMMITS: Readonly<Record<string, string>> = {
  '0.1.0': '2bcd171',
  '0.2.0': '0d3cf88',
  '0.3.0': 'd810191f',
  '0.4.0': '019b25a0',
  '0.5.0': '6160790a',
  '0.6.0': '44b881ce9',
};
/** More than the chart's default, to which a lost count would fall back. */
const REPLICAS = 4;
/** An ordinary deletion of the StatefulSet would delete the volumes. */
const VALUES = `${SHORT_DELAYS},replicaCount=${REPLICAS},persistence.retentionPolicy.whenDeleted=Delete`;
const KEPT_ENTRIES = ['secret', 'clusterId'];
const TIMEOUT_MS = 300_000;
const OBJECTS = [0, 100, 100_000, 1_000_000].map((size) => ({ name: `photos/${size}`, body: randomBytes(size) }));

const images = process.env['DHT_TEST_OLDER_IMAGES'] ?? '';
if (images === '') throw new Error('DHT_TEST_OLDER_IMAGES is not set');

describe.each(images.split(','))('from %s', (image) => {
  const client = new KubeClient(`dht-older-${randomBytes(3).toString('hex')}`);
  const readEntry = (entry: string): Promise<string | null> => client.readSecretEntry(`${RELEASE}-cluster`, entry);
  const helm = (...args: readonly string[]): Promise<string> => runHelm(...args, '--namespace', client.namespace);
  let directory = '';
  let url = '';
  let token: string | null = null;
  let secretDigests: string[] = [];

  beforeAll(async () => {
    // The guide writes a file into its working directory.
    directory = await mkdtemp(`${tmpdir()}/dht-older-upgrade-`);
    await symlink(`${ROOT}/charts`, `${directory}/charts`);
    const commit = COMMITS[image.split(':').at(-1) ?? ''];
    if (commit === undefined) throw new Error(`The tag of ${image} is none of ${Object.keys(COMMITS).join(', ')}`);
    await installOldChart(client, commit, image, VALUES);
    await client.waitUntilReady(RELEASE, REPLICAS, TIMEOUT_MS);
    url = await client.getServiceUrl(RELEASE);
    token = (await readEntry('tokens'))?.trim() ?? null;
    const key = token ?? (await readEntry('rootKey'));
    if (key !== null) setBearerToken(key);
    await pollUntil(async () => (await listStatuses(client, key)).join() === '200', TIMEOUT_MS, 'all pods serve');
    // Release 0.1 has no buckets, and rejects this.
    await requestWithRetry('PUT', `${url}/photos`, null);
    for (const { name, body } of OBJECTS)
      expect((await requestWithRetry('PUT', `${url}/v1/objects/${name}`, body)).status).toBeLessThan(300);
    secretDigests = await hashSecretEntries(client, KEPT_ENTRIES);
  });
  afterAll(async () => {
    await client.deleteNamespace();
    await rm(directory, { recursive: true });
  });

  test('the chart refuses while the old pods run, and names the procedure', async () => {
    await expect(helm('upgrade', RELEASE, CHART, '--reset-then-reuse-values')).rejects.toThrow(
      'kubernetes-maintenance.md#upgrade-an-older-release',
    );
    expect(await helm('history', RELEASE, '--output', 'json')).not.toContain('"revision":2');
  });

  test('the procedure keeps the data, the members, the cluster ID and the cluster secret', async () => {
    const helmArguments = ['--set', 'image.registry=,image.repository=dht,image.tag=', ...buildImageArguments()];
    await new Guide(client.namespace, { directory, helmArguments }).run(OLDER_UPGRADE_SECTION);
    await client.waitUntilReady(RELEASE, REPLICAS, TIMEOUT_MS);
    expect(await hashSecretEntries(client, KEPT_ENTRIES)).toEqual(secretDigests);
    setBearerToken(await client.readRootKey(RELEASE));
    for (const { name, body } of OBJECTS) {
      const response = await requestWithRetry('GET', `${url}/v1/objects/${name}`, null);
      expect([name, response.status, sha256Hex(response.body)]).toEqual([name, 200, sha256Hex(body)]);
    }
    const [{ ip } = { ip: '' }] = await client.listPods(RELEASE);
    const isHealthy = async (): Promise<boolean> => {
      const { health, members } = await fetchAdminJson<RingView>(ip, '/v1/ring');
      return health === 'healthy' && members.length === REPLICAS;
    };
    await pollUntil(isHealthy, TIMEOUT_MS, 'the cluster is healthy');
  });

  test('neither an anonymous client nor an old token has access', async () => {
    expect([await listStatuses(client, null), await listStatuses(client, token)]).toEqual([[401], [401]]);
    expect((await helm('get', 'notes', RELEASE)).includes('need new access keys')).toBe(token !== null);
  });
});
