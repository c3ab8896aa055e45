/**
 * Follows docs/operations/snapshot-restore.md with the chart. A copy of a paused node's volume stands in for a CSI
 * snapshot. Needs kubectl on the PATH.
 */
import { afterAll, expect, test } from '@jest/globals';
import * as s3 from '@aws-sdk/client-s3';
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RingView } from '../../../src/node/status/node-service.ts';
import { BackgroundLoad, requestWithRetry, setBearerToken, sha256Hex } from '../../support/retrying-load.ts';
import { fetchAdminJson } from './cluster-monitor.ts';
import { findMissingPrerequisite, install, KubeClient, pollUntil, runCommand, uninstall } from './kube-client.ts';

const RELEASE = 'dht';
const PODS = ['dht-0', 'dht-1', 'dht-2', 'dht-3'];
const REPLICA_COUNT = `replicaCount=${PODS.length}`;
const Bucket = 'backup';
const VOLUME = '/var/lib/dht';
const TIMEOUT_MS = 300_000;
/** The pod shares its process namespace. The image has no `pkill`. A thread stops only after its disk write. */
const ARCHIVE_WHILE_PAUSED = `
  pid=$(grep -la 'dht[.]js' /proc/[0-9]*/cmdline | cut -d/ -f3)
  kill -STOP $pid || exit
  while grep -h '^State' /proc/$pid/task/*/status | grep -qv stopped; do sleep 0.05; done
  cd ${VOLUME} && tar --exclude=ballast -cf - dht-*
  status=$?; kill -CONT $pid; exit $status`;

const missingPrerequisite = findMissingPrerequisite();
if (missingPrerequisite !== null) throw new Error(missingPrerequisite);

const client = new KubeClient(`dht-restore-${randomBytes(3).toString('hex')}`);
const { namespace } = client;
const directory = await mkdtemp(`${tmpdir()}/dht-snapshots-`);

afterAll(async () => {
  await client.deleteNamespace();
  await rm(directory, { recursive: true });
});

/** @param redirection - A shell redirection of the command's input or output. */
function runInPod(pod: string, script: string, redirection: string): Promise<string> {
  const kubectl = ['kubectl', 'exec', '-i', '-n', namespace, pod, '--', 'sh', '-c', script];
  return runCommand('sh', ['-c', `"$@" ${redirection}`, 'sh', ...kubectl]);
}

async function connect(): Promise<{ url: string; storage: s3.S3Client }> {
  const url = await client.getServiceUrl(RELEASE);
  const [accessKeyId = '', secretAccessKey = ''] = (await client.readRootKey(RELEASE)).split(':');
  setBearerToken(await client.readRootKey(RELEASE));
  const credentials = { accessKeyId, secretAccessKey };
  const options = { endpoint: url, region: 'us-east-1', forcePathStyle: true, maxAttempts: 8, credentials };
  return { url, storage: new s3.S3Client(options) };
}

async function waitUntilStable(): Promise<RingView> {
  const [pod] = await client.waitUntilReady(RELEASE, PODS.length, TIMEOUT_MS);
  const fetchRing = (): Promise<RingView> => fetchAdminJson<RingView>(pod?.ip ?? '', '/v1/ring');
  const isStable = ({ phase, members }: RingView): boolean => phase === 'stable' && members.length === PODS.length;
  await pollUntil(async () => isStable(await fetchRing()), TIMEOUT_MS, 'all pods are members');
  return await fetchRing();
}

/** Returns the key, version ID and digest of each version. */
async function fillBucket(storage: s3.S3Client): Promise<(readonly [string, string | undefined, string])[]> {
  await storage.send(new s3.CreateBucketCommand({ Bucket }));
  await storage.send(new s3.PutBucketVersioningCommand({ Bucket, VersioningConfiguration: { Status: 'Enabled' } }));
  const versions: (readonly [string, string | undefined, string])[] = [];
  for (let i = 0; i < 60; i++) {
    const [Key, Body] = [`key-${i % 20}`, randomBytes(i % 7 === 0 ? 400_000 : 2_000)];
    const encryption = i % 3 === 0 && ({ ServerSideEncryption: 'AES256' } as const);
    const { VersionId } = await storage.send(new s3.PutObjectCommand({ Bucket, Key, Body, ...encryption }));
    versions.push([Key, VersionId, sha256Hex(Body)]);
  }
  const target = { Bucket, Key: 'multipart' };
  const { UploadId } = await storage.send(new s3.CreateMultipartUploadCommand(target));
  const bodies = [randomBytes(5 * 2 ** 20), randomBytes(1_000)];
  const Parts: s3.CompletedPart[] = [];
  for (const [i, Body] of bodies.entries()) {
    const PartNumber = 16 + i;
    const { ETag } = await storage.send(new s3.UploadPartCommand({ ...target, UploadId, PartNumber, Body }));
    Parts.push({ PartNumber, ETag });
  }
  const complete = new s3.CompleteMultipartUploadCommand({ ...target, UploadId, MultipartUpload: { Parts } });
  return [...versions, [target.Key, (await storage.send(complete)).VersionId, sha256Hex(Buffer.concat(bodies))]];
}

/** Creates the pod's claim and fills it, as a restore from a VolumeSnapshot does. */
async function restoreVolume(pod: string, image: string): Promise<void> {
  const [claimName, name] = [`data-${pod}`, `load-${pod}`];
  const labels = { 'app.kubernetes.io/name': 'dht', 'app.kubernetes.io/instance': RELEASE };
  const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '10Gi' } } };
  await client.core.createNamespacedPersistentVolumeClaim({
    namespace,
    body: { metadata: { name: claimName, labels }, spec: claim },
  });
  const container = {
    ...{ name, image, command: ['sleep', '600'], volumeMounts: [{ name: 'data', mountPath: VOLUME }] },
    securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } },
  };
  const spec = {
    containers: [container],
    volumes: [{ name: 'data', persistentVolumeClaim: { claimName } }],
    securityContext: { runAsNonRoot: true, fsGroup: 10001, seccompProfile: { type: 'RuntimeDefault' } },
    terminationGracePeriodSeconds: 0,
  };
  await client.core.createNamespacedPod({ namespace, body: { metadata: { name }, spec } });
  await runCommand('kubectl', ['wait', '-n', namespace, '--for=condition=Ready', '--timeout=5m', `pod/${name}`]);
  await runInPod(name, `tar -C ${VOLUME} -xf -`, `< '${directory}/${pod}.tar'`);
  await client.deletePod(name, 0);
}

test('restores copies of the volumes that were taken seconds apart under load', async () => {
  await client.createNamespace();
  await install(client, RELEASE, REPLICA_COUNT);
  const source = await connect();
  const before = await waitUntilStable();
  const versions = await fillBucket(source.storage);
  const load = new BackgroundLoad(source.url, `${Bucket}/load`);
  await sleep(2_000);
  const loadKeys = [...load.acknowledged.keys()];
  for (const pod of PODS) {
    await runInPod(pod, ARCHIVE_WHILE_PAUSED, `> '${directory}/${pod}.tar'`);
    await sleep(3_000);
  }
  await load.stop();

  const image = (await client.core.readNamespacedPod({ namespace, name: 'dht-0' })).spec?.containers[0]?.image ?? '';
  await uninstall(client, RELEASE);
  await runCommand('kubectl', ['delete', 'pvc', '-n', namespace, '-l', `app.kubernetes.io/instance=${RELEASE}`]);
  await Promise.all(PODS.map((pod) => restoreVolume(pod, image)));
  await install(client, RELEASE, REPLICA_COUNT, 'restore.id=drill');

  const after = await waitUntilStable();
  expect(after.members.map(({ nodeId }) => nodeId)).toEqual(before.members.map(({ nodeId }) => nodeId));
  expect(after.recoveries.map(({ by }) => by)).toEqual(['restore drill']);
  const { url, storage } = await connect();
  for (const [Key, VersionId, digest] of versions) {
    const { Body } = await storage.send(new s3.GetObjectCommand({ Bucket, Key, VersionId }));
    expect([Key, sha256Hex(Buffer.from((await Body?.transformToByteArray()) ?? []))]).toEqual([Key, digest]);
  }
  for (const name of loadKeys)
    expect([name, (await requestWithRetry('GET', `${url}/v1/objects/${name}`, null)).status]).toEqual([name, 200]);

  // The value stays set.
  await client.deletePod('dht-1', 0);
  await sleep(3_000);
  expect((await waitUntilStable()).recoveries).toEqual(after.recoveries);
  await uninstall(client, RELEASE);
}, 1_200_000);
