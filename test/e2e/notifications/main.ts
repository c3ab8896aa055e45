/**
 * `npm run test:release -- notifications`: drives three real nodes with mc, then kills nodes and the receiver during
 * writes and checks the events (I32), and finally fills the backlog.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { S3Client } from '@aws-sdk/client-s3';
import { waitUntil } from '../../support/real-cluster.ts';
import { requireProgram, run } from '../clients/installed.ts';
import { ARN, BUCKET, KEY_COUNT, NotificationSite, PREFIX, TIMEOUT_MS } from './notification-site.ts';

const BACKLOG_LIMIT = 1_000;

process.env['DHT_EVENT_BACKLOG_LIMIT'] = String(BACKLOG_LIMIT);
const directory = await mkdtemp(path.join(tmpdir(), 'dht-notifications-'));
const events = await NotificationSite.create(directory);
const { site, receiver, clients, acknowledged } = events;
const env = {
  HOME: directory,
  MC_CONFIG_DIR: path.join(directory, 'mc'),
  MC_HOST_dht: site.urls[0]?.replace('//', `//${site.rootKey}@`),
};

const runMc = (...args: string[]): Promise<string> => run(requireProgram('mc'), args, { env });

async function configure(): Promise<void> {
  await site.runCli('webhook', 'test', 'hook');
  await runMc('mb', '--with-versioning', `dht/${BUCKET}`);
  await runMc('event', 'add', `dht/${BUCKET}`, ARN, '--prefix', PREFIX);
  assert.match(await runMc('event', 'ls', `dht/${BUCKET}`), /hook:webhook.*ObjectCreated.*prefix="key-"/);
  assert.match(await site.runCli('webhook', 'ls'), /hook:webhook.*events/);
  assert.equal(receiver.requests[0]?.authorization, 'Bearer token');
}

async function watch(): Promise<void> {
  const child = spawn(requireProgram('mc'), ['watch', '--json', `dht/${BUCKET}`], { env });
  let output = '';
  child.stdout.on('data', (bytes: Buffer) => (output += bytes.toString()));
  const show = async (client: S3Client, key: string): Promise<boolean> => {
    if (output.includes(key)) return true;
    await events.write(client, key);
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
  const { nodes } = site.cluster;
  await events.writeUnderFaults(nodes.slice(1, 2), () => (Math.random() < 0.3 ? 500 : 200));
  await events.writeUnderFaults(nodes.slice(0, 1), () => null);
  await events.writeUnderFaults(nodes, () => null);
  console.log(`${acknowledged.length} writes were acknowledged`);
}

async function verify(): Promise<void> {
  const changes = await events.verify();
  console.log(`${changes} changes, ${receiver.records.length} deliveries; none is missing, invented or out of order`);
}

/** An event counts toward the backlog until its removal is committed, which can be a retry later than its delivery. */
async function waitForEmptyBacklog(): Promise<void> {
  const countEvents = async (): Promise<number> => {
    const counts = await Promise.all(site.cluster.nodes.map((node) => node.readMetric('dht_jobs_outbox_events')));
    return counts.reduce((sum, count) => sum + count);
  };
  await waitUntil(async () => (await sleep(500).then(countEvents)) === 0, TIMEOUT_MS, 'the backlog is empty');
}

async function fillBacklog(): Promise<void> {
  receiver.getStatus = () => 503;
  const first = acknowledged.length;
  const isRejected = async (): Promise<boolean> => {
    const keys = Array.from({ length: KEY_COUNT }, (_, i) => `${PREFIX}${i}`);
    const results = await Promise.allSettled(keys.map((key, i) => events.write(events.getClient(i), key)));
    await sleep(acknowledged.length - first > BACKLOG_LIMIT ? 500 : 0);
    const isBacklogError = (error: string): boolean => /^SlowDown: .*undelivered events/.test(error);
    const errors = results.flatMap((result) => (result.status === 'rejected' ? [String(result.reason)] : []));
    for (const error of new Set(errors)) if (!isBacklogError(error)) console.log(`a write failed with ${error}`);
    return errors.filter(isBacklogError).length === keys.length;
  };
  await waitUntil(isRejected, TIMEOUT_MS, 'writes fail with SlowDown');
  console.log(`writes failed with SlowDown at a backlog of ${acknowledged.length - first} (limit ${BACKLOG_LIMIT})`);
  assert.ok(acknowledged.length - first > BACKLOG_LIMIT);
  receiver.getStatus = () => 200;
  await verify();
  const isAccepted = (): Promise<boolean> =>
    events.write(events.getClient(0), 'other').then(
      () => true,
      () => sleep(500, false),
    );
  await waitUntil(isAccepted, TIMEOUT_MS, 'writes succeed again');
}

try {
  await events.start();
  for (const step of [configure, watch, writeUnderFaults, verify, waitForEmptyBacklog, fillBacklog]) await step();
  await runMc('event', 'rm', `dht/${BUCKET}`, ARN, '--event', 'put,delete,get', '--prefix', PREFIX);
  console.log(await site.runCli('webhook', 'rm', 'hook'));
} finally {
  await events.stop();
}
await rm(directory, { recursive: true });
