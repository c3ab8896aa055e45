/** Checks which of two API servers each kind of client contacts. Needs Helm and kubectl, but no cluster. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { createClusterTarget } from '../../../loadtest/runner/cluster-target.ts';
import { Guide } from './guide.ts';
import { KubeClient, runCommand, runHelm } from './kube-client.ts';

const directory = await mkdtemp(path.join(tmpdir(), 'dht-contexts-'));
const servers: Server[] = [];
const contacted = new Set<string>();

/** Returns the URL of an API server that records and rejects every request. */
async function startApiServer(name: string): Promise<string> {
  const server = createServer((_request, response) => {
    contacted.add(name);
    response.writeHead(403).end();
  });
  servers.push(server);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

beforeAll(async () => {
  const urls = { production: await startApiServer('production'), testing: await startApiServer('testing') };
  const kubeconfig = {
    apiVersion: 'v1',
    kind: 'Config',
    'current-context': 'production',
    clusters: Object.entries(urls).map(([name, server]) => ({
      name,
      cluster: { server, 'insecure-skip-tls-verify': true },
    })),
    contexts: Object.keys(urls).map((name) => ({ name, context: { cluster: name, user: 'user' } })),
    users: [{ name: 'user', user: {} }],
  };
  const file = path.join(directory, 'config');
  await writeFile(file, JSON.stringify(kubeconfig));
  Object.assign(process.env, { KUBECONFIG: file, HELM_KUBECONTEXT: 'production', HELM_KUBEAPISERVER: urls.production });
});

beforeEach(() => contacted.clear());

afterAll(async () => {
  for (const server of servers) server.close();
  await rm(directory, { recursive: true });
});

describe.each<[string, () => Promise<unknown>]>([
  ['the API client', async () => await new KubeClient('test').createNamespace()],
  ['Helm', () => runHelm('list')],
  ['kubectl', () => runCommand('kubectl', ['get', '--raw', '/version'])],
  ['Helm in the guide', () => new Guide('test').runBlocks(['helm list'])],
  [
    'kubectl in a subprocess of the guide',
    () => new Guide('test').runBlocks(['echo /version | xargs kubectl get --raw']),
  ],
  ['the load test', () => createClusterTarget('dht', 'test', true)],
])('%s', (_name, contactCluster) => {
  test('contacts only the named context', async () => {
    process.env['TEST_KUBE_CONTEXT'] = 'testing';
    await expect(contactCluster()).rejects.toThrow();
    expect([...contacted]).toEqual(['testing']);
  });

  test('contacts nothing if no context is named', async () => {
    delete process.env['TEST_KUBE_CONTEXT'];
    await expect(contactCluster()).rejects.toThrow('Set TEST_KUBE_CONTEXT');
    expect([...contacted]).toEqual([]);
  });

  test('contacts nothing if the named context does not exist', async () => {
    process.env['TEST_KUBE_CONTEXT'] = 'misspelled';
    await expect(contactCluster()).rejects.toThrow('misspelled');
    expect([...contacted]).toEqual([]);
  });
});
