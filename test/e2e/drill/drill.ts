/** The steps of the drill. What a guide prescribes as a command goes through `Operator.run`; the rest is checks. */
import assert from 'node:assert/strict';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import * as s3 from '@aws-sdk/client-s3';
import type { RealNode } from '../../support/real-cluster.ts';
import { readPage } from '../clients/examples.ts';
import { requireProgram } from '../clients/installed.ts';
import { createClient, MinioSite } from '../offsite/sites.ts';
import { BUCKET, KMS_KEY } from '../offsite/workload.ts';
import * as dataset from './dataset.ts';
import { compareEntries, readEntries, readSettings, selectOffsiteState, type Entry } from './inventory.ts';
import { Load, LOAD_PREFIX } from './load.ts';
import { Nodes, type Network } from './nodes.ts';
import { Operator, type Step } from './operator.ts';

export const SABOTAGES = ['version', 'copy'] as const;

export interface DrillOptions {
  readonly directory: string;
  readonly sabotage: (typeof SABOTAGES)[number] | undefined;
  readonly report: (message: string) => void;
}

const COPY = 'photos-backup';
const TARGET_KEY = ['replicator', 'secret-of-the-replicator'] as const;
const SNAPSHOT_INTERVAL_MS = 2_000;
/** A killed node's lease expires after two minutes, and a failed delivery waits for up to another minute. */
const CONVERGENCE_TIMEOUT_MS = 6 * 60_000;
const VERIFY: Step = ['replication', 'Verify', 0];

const isStatic = ({ key }: Entry): boolean => !key.startsWith(LOAD_PREFIX);

/** @throws Error if a command of a guide or a check fails. */
export async function runDrill(options: DrillOptions): Promise<void> {
  const operator = await Operator.create(path.join(options.directory, 'operator'), options.report);
  const target = await MinioSite.create(path.join(options.directory, 'target'));
  await new Drill(options, operator, target).run();
  options.report(`ran ${operator.checkCoverage()} blocks of the guides`);
}

class Drill {
  readonly #options: DrillOptions;
  readonly #operator: Operator;
  readonly #target: MinioSite;
  readonly #clients: s3.S3Client[] = [];
  #nodes: Nodes | null = null;
  #userKey = '';

  constructor(options: DrillOptions, operator: Operator, target: MinioSite) {
    this.#options = options;
    this.#operator = operator;
    this.#target = target;
  }

  async run(): Promise<void> {
    try {
      const original = await this.#createNodes('original');
      await Promise.all([original.bootstrap(1), this.#prepareTarget()]);
      await this.#fill();
      await this.#restoreFromSnapshots(original);
      await this.#resumeAfterSnapshots();
      this.#options.report('moving all nodes');
      await original.cluster.stop();
      await original.start(['addresses', 'Move some or all nodes', 0], 3);
      await this.#restoreFromCopy(original);
    } finally {
      for (const client of this.#clients) client.destroy();
      await Promise.all([this.#nodes?.kill(), this.#target.crash()]);
    }
  }

  /** Creates the destination bucket, and a key with exactly the permissions that step 1 of the guide lists. */
  async #prepareTarget(): Promise<void> {
    await this.#target.start();
    await this.#connectToTarget().send(new s3.CreateBucketCommand({ Bucket: COPY }));
    const guide = await readPage('docs/operations/replication.md');
    const Action = /^1\. At the target[^]*?^2\. /m.exec(guide)?.[0].match(/s3:\w+/g);
    const Statement = [{ Effect: 'Allow', Action, Resource: [`arn:aws:s3:::${COPY}`, `arn:aws:s3:::${COPY}/*`] }];
    await this.#operator.writeFile('policy.json', JSON.stringify({ Version: '2012-10-17', Statement }));
    await this.#operator.writeFile('offsite.key', TARGET_KEY.join(':'));
    const { rootKey, urls } = this.#target;
    await this.#operator.runCommand(
      `MC_HOST_target=${urls[0].replace('//', `//${rootKey}@`)} "${requireProgram('mc')}" --insecure ` +
        `admin user svcacct add target ${rootKey.split(':')[0]} --policy policy.json ` +
        `--access-key ${TARGET_KEY[0]} --secret-key ${TARGET_KEY[1]}`,
    );
  }

  async #fill(): Promise<void> {
    this.#options.report('filling the cluster');
    const output = await this.#operator.runCommand('dht user add anna --create-buckets --json');
    const { accessKey, secretKey } = JSON.parse(output) as Record<string, string>;
    this.#userKey = `${accessKey}:${secretKey}`;
    await this.#operator.runCommand(`dht kms add ${KMS_KEY}`);
    await dataset.createBuckets(this.#connect(0));
    await dataset.fillBuckets(this.#connect(1));
    await this.#operator.run(['replication', 'Set up', 0], { ENDPOINT: this.#target.urls[0] });
    await this.#operator.run(['replication', 'Set up', 1]);
    await this.#repeatUntilClean(VERIFY);
  }

  async #restoreFromSnapshots(nodes: Nodes): Promise<void> {
    const { report, sabotage } = this.#options;
    const loads = [new Load(BUCKET), new Load(dataset.LOCAL_BUCKET)] as const;
    const expected = await Promise.all(loads.map(({ bucket }) => readEntries(this.#connect(2), bucket)));
    const settings = await this.#readConfiguration(nodes);
    if (sabotage === 'version') await deleteNoncurrentVersion(this.#connect(0), expected.flat());
    await this.#takeSnapshots(nodes, loads);
    report('destroying the cluster, and restoring it from the snapshots');
    await nodes.destroy();
    for (const node of nodes.cluster.nodes)
      await this.#operator.run(['snapshot-restore', 'Restore', 0], this.#getSnapshotVariables(nodes, node));
    await nodes.start(['snapshot-restore', 'Restore', 1], 2);
    await this.#checkCluster(['snapshot-restore', 'Restore', 2], dataset.SSE_C_COUNT);
    for (const [index, load] of loads.entries()) {
      const entries = await readEntries(this.#connect(3 + index), load.bucket);
      report(`identical in ${load.bucket}: ${compareEntries(entries.filter(isStatic), expected[index] ?? [])}`);
      report(`valid in ${load.bucket}, under load: ${load.check(entries, load.bucket === BUCKET)}`);
    }
    await this.#compareConfiguration(nodes, settings);
    await dataset.checkLocks(this.#connect(0), expected.flat());
    await dataset.completeOpenUpload(this.#connect(1));
    await dataset.checkWrites(this.#connect(2), this.#connect(3), 'after-snapshots/');
    report("with the user's key: locks and the policy are enforced, the open upload completes, and writes succeed");
  }

  async #takeSnapshots(nodes: Nodes, [versioned, local]: readonly [Load, Load]): Promise<void> {
    await this.#operator.run(['snapshot-restore', 'Back up', 0]);
    const stop = new AbortController();
    const writers = Promise.all([
      versioned.run(this.#connect(0), 'a', 4, stop.signal),
      ...[1, 2, 3, 4].map((index) => local.run(this.#connect(index), String(index), 25, stop.signal)),
    ]);
    try {
      await sleep(2 * SNAPSHOT_INTERVAL_MS);
      for (const load of [versioned, local]) load.markBackupStart();
      for (const node of nodes.cluster.nodes) {
        await this.#operator.run(['snapshot-restore', 'Back up', 1], this.#getSnapshotVariables(nodes, node));
        await sleep(SNAPSHOT_INTERVAL_MS);
      }
    } finally {
      stop.abort();
      await writers;
    }
  }

  /** The target has writes from after the snapshots, which replication refuses to overwrite. */
  async #resumeAfterSnapshots(): Promise<void> {
    await assert.rejects(this.#operator.run(VERIFY), /is held/);
    await this.#operator.run(['replication', 'Resume replication', 0]);
    const output = await this.#operator.runCommand(`dht replication verify ${BUCKET}`, [4]);
    const keys = [...output.matchAll(/^(?:outdated|not-deleted) +(load\/\S+)/gm)].map(([, key = '']) => key);
    this.#options.report(`${keys.length} keys are newer at the target`);
    // Deleting an absent key changes nothing, and runs the block even if the load left no such key.
    for (const KEY of keys.length > 0 ? keys : ['absent'])
      await this.#operator.run(['replication', 'Resume replication', 1], { KEY });
    for (const index of [2, 3]) await this.#operator.run(['replication', 'Resume replication', index]);
    await this.#repeatUntilClean(VERIFY);
  }

  async #restoreFromCopy(original: Nodes): Promise<void> {
    const { report, sabotage } = this.#options;
    await this.#operator.run(['offsite-restore', 'Prepare', 0]);
    await this.#operator.writeFile('old-cluster-secret', await original.readSecret());
    const expected = selectOffsiteState(await readEntries(this.#connect(4), BUCKET));
    const settings = await this.#readConfiguration(original);
    report('destroying the cluster, and restoring it from the off-site copy');
    await original.destroy();
    if (sabotage === 'copy') await corruptCopy(this.#connectToTarget());
    const replacement = await this.#createNodes('replacement', 4);
    await replacement.start(['offsite-restore', 'Restore', 0], 4);
    for (const index of [1, 2, 3]) await this.#operator.run(['offsite-restore', 'Restore', index]);
    const actual = selectOffsiteState(await readEntries(this.#connect(4), BUCKET));
    report(`identical in ${BUCKET}: ${compareEntries(actual, expected)}`);
    await this.#operator.run(['offsite-restore', 'Restore', 4]);
    await this.#compareConfiguration(replacement, settings);
    await dataset.checkWrites(this.#connect(1), this.#connect(2), 'after-copy/');
    report("with the user's key: the policy is enforced, and writes succeed");
    await this.#repeatUntilClean(['offsite-restore', 'Restore', 5]);
    await this.#checkCluster(['offsite-restore', 'Restore', 6], 0);
  }

  /** Runs a block with `dht status --wait`, which fails unless the cluster is healthy, and `dht fsck --deep`. */
  async #checkCluster(step: Step, sseCCount: number): Promise<void> {
    const output = await this.#operator.run(step, {}, [sseCCount > 0 ? 3 : 0]);
    assert.match(output, /\bhealthy\b/i);
    assert.match(output, new RegExp(` 0 damaged, 0 unavailable, ${sseCCount} unverifiable`));
    // On a busy machine, a replica may reply too late, but none may lack data.
    assert.doesNotMatch(output, /replica-missing/);
    this.#options.report(`the cluster is healthy. ${/^Checked .*/m.exec(output)?.[0]}`);
  }

  async #repeatUntilClean(step: Step): Promise<void> {
    const deadline = Date.now() + CONVERGENCE_TIMEOUT_MS;
    for (;;) {
      try {
        return this.#options.report((await this.#operator.run(step)).trim());
      } catch (error) {
        if (Date.now() > deadline) throw error;
        this.#options.report('waiting for the copy');
        await sleep(5_000);
      }
    }
  }

  async #readConfiguration(nodes: Nodes): Promise<Record<string, unknown>> {
    const configuration = await readSettings(this.#connect(0, nodes.rootKey), BUCKET);
    const { Buckets = [] } = await this.#connect(0).send(new s3.ListBucketsCommand());
    configuration['buckets'] = Buckets.map(({ Name }) => Name);
    for (const noun of ['user', 'kms', 'target'])
      configuration[`${noun} list`] = JSON.parse(await this.#operator.runCommand(`dht ${noun} list --json`));
    return configuration;
  }

  async #compareConfiguration(nodes: Nodes, expected: Record<string, unknown>): Promise<void> {
    assert.deepEqual(await this.#readConfiguration(nodes), expected);
    this.#options.report(`identical: ${Object.keys(expected).join(', ')}`);
  }

  async #createNodes(name: string, network?: Network): Promise<Nodes> {
    const { directory } = this.#options;
    const caFile = path.join(directory, 'target/public.crt');
    this.#nodes = await Nodes.create(path.join(directory, name), this.#operator, caFile, network);
    const profiles = [
      ...['[default]', 'region = us-east-1', `endpoint_url = ${this.#nodes.cluster.nodes[0]?.url}`],
      ...['[profile offsite]', 'region = us-east-1', `endpoint_url = ${this.#target.urls[0]}`, `ca_bundle = ${caFile}`],
      ...[`aws_access_key_id = ${TARGET_KEY[0]}`, `aws_secret_access_key = ${TARGET_KEY[1]}`],
    ];
    this.#operator.environment['AWS_CONFIG_FILE'] = await this.#operator.writeFile('aws-config', profiles.join('\n'));
    return this.#nodes;
  }

  #getSnapshotVariables(nodes: Nodes, node: RealNode): Record<string, string> {
    const SNAPSHOT = path.join(this.#options.directory, `snapshot-${node.index}`);
    return { PID: String(node.process?.pid), NODE_DIR: nodes.cluster.getDataDirectory(node), SNAPSHOT };
  }

  /** Connects to a node of the current cluster, by default with the user's key. */
  #connect(index: number, key = this.#userKey): s3.S3Client {
    return this.#track(createClient(this.#nodes?.cluster.nodes[index]?.url ?? '', key));
  }

  #connectToTarget(): s3.S3Client {
    return this.#track(createClient(this.#target.urls[0], this.#target.rootKey));
  }

  #track(client: s3.S3Client): s3.S3Client {
    this.#clients.push(client);
    return client;
  }
}

async function deleteNoncurrentVersion(client: s3.S3Client, entries: readonly Entry[]): Promise<void> {
  const entry = entries.find(({ isLatest }) => !isLatest);
  await client.send(new s3.DeleteObjectCommand({ Bucket: BUCKET, Key: entry?.key, VersionId: entry?.versionId }));
}

async function corruptCopy(client: s3.S3Client): Promise<void> {
  const object = { Bucket: COPY, Key: 'locked/retention' };
  const { Body, Metadata, ContentType } = await client.send(new s3.GetObjectCommand(object));
  const bytes = Buffer.from((await Body?.transformToByteArray()) ?? []);
  bytes.writeUInt8(bytes.readUInt8(0) ^ 1, 0);
  await client.send(new s3.PutObjectCommand({ ...object, Body: bytes, Metadata, ContentType }));
}
