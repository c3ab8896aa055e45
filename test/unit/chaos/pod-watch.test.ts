/** PodWatch must follow a pod's log for the lifetime of the pod, even if the log stream is interrupted. */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { KubeConfig } from '@kubernetes/client-node';
import { PodWatch } from '../../e2e/chaos/pod-watch.ts';
import type { KubeClient } from '../../deploy/kube/kube-client.ts';
import { waitUntil } from '../../support/real-cluster.ts';

const POD = {
  metadata: { name: 'dht-0', namespace: 'store', uid: '12345678-9' },
  status: { containerStatuses: [{ name: 'dht', restartCount: 0, state: { running: {} } }] },
};
const RECONNECT_TIMEOUT_MS = 15_000;

let directory = '';
let server: Server;
let requests = 0;

beforeEach(async () => {
  directory = mkdtempSync(path.join(tmpdir(), 'dht-pod-watch-'));
  requests = 0;
  // Abort the first log stream, as Kubernetes does after a stream has been idle for five minutes.
  server = createServer((_request, response) => {
    requests += 1;
    response.write('first line\nunhandled rejection\n');
    if (requests === 1)
      setTimeout(() => {
        response.destroy();
      }, 200);
    else response.end('second line\n');
  });
  await new Promise<void>((resolve) => {
    server.listen(0, '127.0.0.1', resolve);
  });
});

afterEach(async () => {
  server.closeAllConnections();
  await new Promise((resolve) => {
    server.close(resolve);
  });
  rmSync(directory, { recursive: true });
});

test('rereads the log after a stream error without duplicating lines', async () => {
  const config = new KubeConfig();
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  config.loadFromClusterAndUser({ name: 'cluster', server: url, skipTLSVerify: true }, { name: 'user' });
  const client = { config, namespace: 'store', core: { listNamespacedPod: () => Promise.resolve({ items: [POD] }) } };
  const logs = path.join(directory, 'logs');
  const watch = await PodWatch.start(client as unknown as KubeClient, 'dht', logs);
  const readLogs = (): string =>
    readdirSync(logs)
      .map((name) => readFileSync(path.join(logs, name), 'utf8'))
      .join('');
  await waitUntil(
    () => Promise.resolve(readLogs().includes('second line')),
    RECONNECT_TIMEOUT_MS,
    'the log stream reconnects',
  );
  await watch.stop();
  expect(readLogs()).toBe('first line\nunhandled rejection\nsecond line\n');
  expect(watch.fatalLogLines).toEqual(['dht-0 logged: unhandled rejection']);
});
