/**
 * Replicates a bucket to an HTTPS target with a private CA, destroys the cluster, and restores it as
 * docs/operations/offsite-restore.md describes. Needs the compiled build.
 */
import assert from 'node:assert/strict';
import { mkdtemp, rm, stat, writeFile } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import * as s3 from '@aws-sdk/client-s3';
import { waitUntil } from '../../support/real-cluster.ts';
import { ClusterSite, createClient, MinioSite, type Site } from './sites.ts';
import { BUCKET, KMS_KEY, Workload } from './workload.ts';

export interface ScenarioOptions {
  readonly target: 'minio' | 'dht';
  /** Uses three nodes instead of one, and kills them and the target while clients write and during the restore. */
  readonly hasFaults: boolean;
  readonly report: (message: string) => void;
}

const COPY = 'photos-backup';
/** A killed node's lease expires after two minutes, and a failed delivery waits for up to another minute. */
const CONVERGENCE_TIMEOUT_MS = 6 * 60_000;
const FAULT_MS = 3_000;

export class OffsiteScenario {
  readonly #options: ScenarioOptions;
  readonly #sites: Site[] = [];
  readonly #clients: s3.S3Client[] = [];
  #directory = '';

  constructor(options: ScenarioOptions) {
    this.#options = options;
  }

  /** @throws Error if a check fails. The logs then stay in the reported directory. */
  async run(): Promise<void> {
    this.#directory = await mkdtemp(path.join(os.tmpdir(), 'dht-offsite-'));
    this.#options.report(`working in ${this.#directory}`);
    try {
      await this.#runSteps();
    } finally {
      for (const client of this.#clients) client.destroy();
      await Promise.all(this.#sites.map((site) => site.crash()));
    }
    await rm(this.#directory, { recursive: true });
  }

  async #runSteps(): Promise<void> {
    const { hasFaults, report } = this.#options;
    const nodeCount = hasFaults ? 3 : 1;
    const source = await ClusterSite.create(this.#toPath('source'), nodeCount, 'http');
    const replacement = await ClusterSite.create(this.#toPath('replacement'), nodeCount, 'http');
    const target = await (this.#options.target === 'minio'
      ? MinioSite.create(this.#toPath('target'))
      : ClusterSite.create(this.#toPath('target'), nodeCount, 'https'));
    this.#sites.push(source, replacement, target);
    await Promise.all([source.start(), target.start()]);
    const user = JSON.parse(await source.runCli('user', 'add', 'anna', '--create-buckets', '--json')) as Record<
      string,
      string
    >;
    const userKey = `${user['accessKey']}:${user['secretKey']}`;
    const workload = new Workload(source.urls.map((url) => this.#connect(url, userKey)));
    await this.#createBuckets(source, target, userKey);
    await workload.fill('0/');
    await this.#configureReplication(source, target);
    await workload.delete('0/plain');
    if (hasFaults) await injectFaults(source, target, workload);
    report(`${workload.changeCount} changes acknowledged; waiting for the copy`);
    await waitUntilVerified(source);
    await workload.check(this.#connect(target.urls[0], target.rootKey), COPY, 'copy');

    const hasNoGaps = async (): Promise<boolean> =>
      /"verifiedAt":"[^}]*"gaps":0/.test(JSON.stringify(await source.cluster.nodes[0]?.ring()));
    await waitUntil(hasNoGaps, CONVERGENCE_TIMEOUT_MS, 'the status shows a complete copy');
    await source.runCli('config', 'export', this.#toPath('config.json'));
    assert.equal((await stat(this.#toPath('config.json'))).mode & 0o777, 0o600);
    await source.crash();
    await rm(this.#toPath('source/data'), { recursive: true });
    await replacement.start();
    report(`the copy has all ${workload.objectCount} objects; restoring`);
    await this.#restore(replacement, target, workload.objectCount);
    await workload.check(this.#connect(replacement.urls.at(-1), userKey), BUCKET, 'restored');
    await replacement.runCli('replication', 'resume', BUCKET);
    await waitUntilVerified(replacement);
    await workload.check(this.#connect(target.urls[0], target.rootKey), COPY, 'copy');
    report('restored, resumed and verified');
  }

  async #createBuckets(source: ClusterSite, target: Site, userKey: string): Promise<void> {
    const owner = this.#connect(source.urls[0], userKey);
    await source.runCli('kms', 'add', KMS_KEY);
    await this.#connect(target.urls[0], target.rootKey).send(new s3.CreateBucketCommand({ Bucket: COPY }));
    await owner.send(new s3.CreateBucketCommand({ Bucket: BUCKET }));
    // Without versioning, a delete leaves no marker, which is the harder case. The other target covers the rest.
    if (this.#options.target === 'minio') return;
    await owner.send(
      new s3.PutBucketVersioningCommand({ Bucket: BUCKET, VersioningConfiguration: { Status: 'Enabled' } }),
    );
  }

  async #configureReplication(source: ClusterSite, target: Site): Promise<void> {
    await writeFile(this.#toPath('offsite.key'), target.rootKey, { mode: 0o600 });
    await source.runCli('target', 'add', 'offsite', target.urls[0] ?? '', '--key-file', this.#toPath('offsite.key'));
    const rule: s3.ReplicationRule = {
      Status: 'Enabled',
      Filter: { Prefix: '' },
      DeleteMarkerReplication: { Status: 'Enabled' },
      Destination: { Bucket: `arn:aws:s3:::offsite/${COPY}` },
    };
    const input = { Bucket: BUCKET, ReplicationConfiguration: { Role: '', Rules: [rule] } };
    await this.#connect(source.urls[0], source.rootKey).send(new s3.PutBucketReplicationCommand(input));
  }

  async #restore(site: ClusterSite, target: Site, objectCount: number): Promise<void> {
    const importArgs = ['config', 'import', this.#toPath('config.json')];
    const secretArgs = ['--secret-file', this.#toPath('source/cluster-secret')];
    const restoreArgs = ['replication', 'restore', BUCKET];
    if (this.#options.hasFaults) {
      await assert.rejects(site.runCli(...importArgs), /Wrong secret/);
      assert.match(await site.runCli(...importArgs, ...secretArgs, '--dry-run'), /would create {2}bucket {2}photos/);
    }
    assert.match(await site.runCli(...importArgs, ...secretArgs), /created {2}bucket {2}photos/);
    if (this.#options.hasFaults) {
      assert.match(await site.runCli(...restoreArgs, '--dry-run'), new RegExp(`would restore ${objectCount} objects`));
      const interrupted = assert.rejects(site.runCli(...restoreArgs, '--concurrency', '1'));
      const client = this.#connect(site.urls[0], site.rootKey);
      while ((await client.send(new s3.ListObjectsV2Command({ Bucket: BUCKET }))).KeyCount === 0) await sleep(20);
      await Promise.all([target.crash(), site.crash(site.cluster.nodes.slice(0, 1)), interrupted]);
      await Promise.all([target.start(), site.start()]);
    }
    const result = JSON.parse(await site.runCli(...restoreArgs, '--json')) as { restored: number; kept: number };
    this.#options.report(JSON.stringify(result));
    assert.equal(result.restored + result.kept, objectCount);
  }

  #connect(url: string | undefined, key: string): s3.S3Client {
    const client = createClient(url ?? '', key);
    this.#clients.push(client);
    return client;
  }

  #toPath(name: string): string {
    return path.join(this.#directory, name);
  }
}

/** Kills each node, then the target, then both, while three clients write. */
async function injectFaults(source: ClusterSite, target: Site, workload: Workload): Promise<void> {
  const stop = new AbortController();
  const writers = Promise.all([
    workload.fill('1/'),
    ...['0/', '2/'].map((prefix) => workload.churn(prefix, stop.signal)),
  ]);
  const { nodes } = source.cluster;
  const faults = [
    ...nodes.map((node) => () => source.crash([node])),
    () => target.crash(),
    () => Promise.all([target.crash(), source.crash(nodes.slice(-1))]),
  ];
  const inject = async (): Promise<void> => {
    for (const fault of faults) {
      await sleep(FAULT_MS);
      await fault();
      await sleep(FAULT_MS);
      await Promise.all([source.start(), target.start()]);
    }
  };
  await Promise.all([writers, inject().finally(() => stop.abort())]);
}

async function waitUntilVerified(site: ClusterSite): Promise<void> {
  const deadline = Date.now() + CONVERGENCE_TIMEOUT_MS;
  for (let delayMs = 1_000; ; delayMs = Math.min(delayMs * 1.5, 10_000)) {
    await sleep(delayMs);
    try {
      return void (await site.runCli('replication', 'verify', BUCKET, '--deep'));
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}
