/** Runs `dht server` as a pod of the chart does, with a mock Kubernetes API. */
import * as fs from 'node:fs';
import * as path from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { ConvertingServer, ROOT } from '../../support/converting-server.ts';
import { MAIN } from '../../support/main-module.ts';
import { MinioVolumeBuilder } from '../../support/minio-volume-builder.ts';
import { MockApi } from '../../support/mock-kubernetes-api.ts';
import { directory, useTestDirectory } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';

useTestDirectory();

const POD_ENTRY_POINT = path.resolve(import.meta.dirname, '../../e2e/chaos/local-node.ts');
const ATTACHED = { MINIO_ROOT_USER_FILE: './user' };
const DETACHED = { MINIO_ROOT_USER: '', MINIO_ROOT_PASSWORD: '' };

let api: MockApi;
let port: number;

beforeEach(async () => {
  port = await reservePortRange(5);
  fs.writeFileSync(path.join(directory, 'user'), ROOT.id);
  api = await MockApi.start();
  api.statefulSet = { metadata: { name: 'dht', uid: 'u1' }, spec: { replicas: 1 } };
});
afterEach(() => api.stop());

function startPod(drive: string, variables: object): ConvertingServer {
  const [self, absent] = [`127.0.0.1:${port + 3}`, `127.0.0.1:${port + 4}`];
  const pod = {
    ...{ CHAOS_API: api.url, CHAOS_ENTRY_POINT: MAIN },
    ...{ DHT_HOST: 'dht-0', DHT_PORT: String(port + 3), DHT_ADVERTISE: self, DHT_REPLICAS: '3' },
    ...{ DHT_JOIN: `${self},${absent}`, DHT_BOOTSTRAP_EXPECT: '2' },
    ...{ DHT_KUBERNETES_NAMESPACE: 'store', DHT_KUBERNETES_STATEFUL_SET: 'dht', DHT_KUBERNETES_SECRET: 'dht-cluster' },
  };
  return new ConvertingServer(port, [drive], { ...pod, ...variables }, POD_ENTRY_POINT);
}

test("a pod converts once, and then needs neither MinIO's volume nor its Secret", async () => {
  const [claim, own] = [path.join(directory, 'claim'), path.join(directory, 'own')];
  const builder = new MinioVolumeBuilder([claim]);
  const user = { id: 'anna', secret: 'anna-secret' };
  builder.putBucket('photos');
  builder.putUser(user.id, user.secret, ['readonly']);
  builder.putObject('photos', 'a', 'from MinIO');
  builder.files.writeToDisk();
  const attached = startPod(claim, ATTACHED);
  await attached.waitFor(() => Promise.resolve(Boolean(api.secret.data?.['clusterId'])));
  await attached.stop('SIGKILL');

  fs.mkdirSync(own);
  fs.renameSync(`${claim}/.dht`, `${own}/.dht`);
  const detached = startPod(own, DETACHED);
  await detached.waitUntilReady();
  for (const key of [ROOT, user]) expect(await detached.read('/photos/a', key)).toBe('from MinIO');
  await detached.stop('SIGKILL');

  const { program } = startPod(claim, ATTACHED);
  expect(await program.exit).toBe(1);
  expect(program.stderr).toContain('already converted');
}, 180_000);

test("a pod does not delete MinIO's files, which are on another volume, to make room", async () => {
  const { program } = startPod(path.join(directory, 'claim'), { ...ATTACHED, DHT_MINIO_FILES: 'delete' });
  expect(await program.exit).toBe(2);
  expect(program.stderr).toContain('remove DHT_MINIO_FILES');
});
