/**
 * `npm run test:release -- notifications`: drives three real nodes with mc, then kills nodes and the receiver during
 * writes and checks the events (I32), and finally fills the backlog.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { DeleteObjectCommand, ListObjectVersionsCommand, PutObjectCommand, type S3Client } from '@aws-sdk/client-s3';
import {
  checkEvents,
  type ObservedChange,
  type ReceivedEvent,
} from '../../simulation/harness/s3/notification-oracle.ts';
import { waitUntil } from '../../support/real-cluster.ts';
import { WebhookReceiver } from '../../support/webhook-receiver.ts';
import { requireProgram, run } from '../clients/installed.ts';
import { ClusterSite, createClient } from '../offsite/sites.ts';

const Bucket = 'events';
const ARN = 'arn:minio:sqs::hook:webhook';
const [PUT, MARKER] = ['s3:ObjectCreated:Put', 's3:ObjectRemoved:DeleteMarkerCreated'];
const KEY_COUNT = 12;
const BACKLOG_LIMIT = 1_000;
const TIMEOUT_MS = 180_000;

process.env['DHT_EVENT_BACKLOG_LIMIT'] = String(BACKLOG_LIMIT);
const directory = await mkdtemp(path.join(tmpdir(), 'dht-notifications-'));
const site = await ClusterSite.create(directory, 3, 'http');
const receiver = await WebhookReceiver.start();
const clients = site.urls.map((url) => createClient(url, site.rootKey));
const acknowledged: ObservedChange[] = [];
const env = {
  HOME: directory,
  MC_CONFIG_DIR: path.join(directory, 'mc'),
  MC_HOST_dht: site.urls[0]?.replace('//', `//${site.rootKey}@`),
};

const runMc = (...args: string[]): Promise<string> => run(requireProgram('mc'), args, { env });
const getClient = (index: number): S3Client => clients[index % clients.length] as S3Client;

async function write(client: S3Client, key: string, isDelete = false): Promise<void> {
  const { VersionId: versionId = '' } = isDelete
    ? await client.send(new DeleteObjectCommand({ Bucket, Key: key }))
    : await client.send(new PutObjectCommand({ Bucket, Key: key, Body: 'data' }));
  acknowledged.push({ key, versionId, eventName: isDelete ? MARKER : PUT });
}

async function configure(): Promise<void> {
  const tokenFile = path.join(directory, 'token');
  await writeFile(tokenFile, 'token\n');
  await site.runCli('webhook', 'add', 'hook', receiver.url, '--auth-token-file', tokenFile);
  await site.runCli('webhook', 'test', 'hook');
  await runMc('mb', '--with-versioning', `dht/${Bucket}`);
  await runMc('event', 'add', `dht/${Bucket}`, ARN, '--prefix', 'key-');
  assert.match(await runMc('event', 'ls', `dht/${Bucket}`), /hook:webhook.*ObjectCreated.*prefix="key-"/);
  assert.match(await site.runCli('webhook', 'ls'), /hook:webhook.*events/);
  assert.equal(receiver.requests[0]?.authorization, 'Bearer token');
}

async function watch(): Promise<void> {
  const child = spawn(requireProgram('mc'), ['watch', '--json', `dht/${Bucket}`], { env });
  let output = '';
  child.stdout.on('data', (bytes: Buffer) => (output += bytes.toString()));
  const show = async (client: S3Client, key: string): Promise<boolean> => {
    if (output.includes(key)) return true;
    await write(client, key);
    return await sleep(500, false);
  };
  try {
    for (const [i, client] of clients.entries())
      await waitUntil(() => show(client, `watched-${i}`), 30_000, `mc watch shows a write through node ${i}`);
  } finally {
    child.kill();
  }
  console.log('mc watch showed writes through every node');
}

async function writeUnderFaults(): Promise<void> {
  const isDone = new AbortController();
  let failures = 0;
  const writers = clients.map(async (client) => {
    for (let i = 0; !isDone.signal.aborted; i++) {
      await write(client, `key-${i % KEY_COUNT}`, i % 5 === 0).catch(() => failures++);
      await sleep(150);
    }
  });
  try {
    const { nodes } = site.cluster;
    for (const [round, victims] of [nodes.slice(1, 2), nodes.slice(0, 1), nodes].entries()) {
      receiver.getStatus = () => (round === 0 ? (Math.random() < 0.3 ? 500 : 200) : null);
      await sleep(2_000);
      await site.crash(victims);
      await sleep(1_000);
      await site.start();
      receiver.getStatus = () => 200;
      await sleep(2_000);
    }
  } finally {
    isDone.abort();
    await Promise.all(writers);
  }
  console.log(`${acknowledged.length} writes were acknowledged and ${failures} failed`);
}

async function listVersions(): Promise<ObservedChange[]> {
  const versions: ObservedChange[] = [];
  for (let marker = {}, isTruncated = true; isTruncated;) {
    const page = await getClient(0).send(new ListObjectVersionsCommand({ Bucket, ...marker }));
    for (const [eventName, entries = []] of [
      [PUT, page.Versions],
      [MARKER, page.DeleteMarkers],
    ] as const)
      versions.push(...entries.map(({ Key: key = '', VersionId: versionId = '' }) => ({ key, versionId, eventName })));
    marker = { KeyMarker: page.NextKeyMarker, VersionIdMarker: page.NextVersionIdMarker };
    isTruncated = page.IsTruncated === true;
  }
  return versions;
}

async function verify(): Promise<void> {
  const isSelected = ({ key }: ObservedChange): boolean => key.startsWith('key-');
  let problems: string[] = [];
  const isComplete = async (): Promise<boolean> => {
    const versions = await sleep(1_000).then(listVersions);
    const received = receiver.records.map(({ eventName, s3 }): ReceivedEvent => ({
      versionId: '',
      ...s3.object,
      eventName,
    }));
    problems = checkEvents({ acknowledged, versions, received, isSelected });
    const summary = `${versions.filter(isSelected).length} changes, ${received.length} deliveries`;
    if (problems.length === 0) console.log(`${summary}; none is missing, invented or out of order`);
    return problems.length === 0;
  };
  await waitUntil(isComplete, TIMEOUT_MS, 'the events match').catch((error: unknown) => {
    throw new Error(problems.slice(0, 10).join('\n'), { cause: error });
  });
}

async function fillBacklog(): Promise<void> {
  receiver.getStatus = () => 503;
  const first = acknowledged.length;
  const isRejected = async (): Promise<boolean> => {
    const keys = Array.from({ length: KEY_COUNT }, (_, i) => `key-${i}`);
    const results = await Promise.allSettled(keys.map((key, i) => write(getClient(i), key)));
    await sleep(acknowledged.length - first > BACKLOG_LIMIT ? 500 : 0);
    const isBacklogError = (error: unknown): boolean => /^SlowDown: .*undelivered events/.test(String(error));
    return results.every((result) => result.status === 'rejected' && isBacklogError(result.reason));
  };
  await waitUntil(isRejected, TIMEOUT_MS, 'writes fail with SlowDown');
  console.log(`writes failed with SlowDown at a backlog of ${acknowledged.length - first} (limit ${BACKLOG_LIMIT})`);
  receiver.getStatus = () => 200;
  await verify();
  const isAccepted = (): Promise<boolean> =>
    write(getClient(0), 'other').then(
      () => true,
      () => sleep(500, false),
    );
  await waitUntil(isAccepted, TIMEOUT_MS, 'writes succeed again');
}

try {
  await site.start();
  for (const step of [configure, watch, writeUnderFaults, verify, fillBacklog]) await step();
  await runMc('event', 'rm', `dht/${Bucket}`, ARN, '--event', 'put,delete,get', '--prefix', 'key-');
  console.log(await site.runCli('webhook', 'rm', 'hook'));
} finally {
  await Promise.all([site.crash(), receiver.stop()]);
  for (const client of clients) client.destroy();
}
await rm(directory, { recursive: true });
