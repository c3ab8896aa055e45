/**
 * The backup drill on three pods. As with Velero's file system backup, hooks in a pod begin and end the backup, and the
 * volumes are copied on their hosts. They must therefore be local volumes whose paths exist on this machine.
 */
import { afterAll, test } from '@jest/globals';
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { existsSync, rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { REJECTION, runFullDrill, type Deployment } from '../../e2e/backup/drill.ts';
import { buildSmallSizesOption } from '../../e2e/backup/small-sizes.ts';
import { runCopy } from '../../e2e/backup/tools.ts';
import { createDirectory } from '../../e2e/platforms/tools.ts';
import { ROOT_KEY } from '../../e2e/upgrade/dataset.ts';
import { CHART } from '../chart/chart-files.ts';
import {
  buildImageArguments,
  findMissingPrerequisite,
  KubeClient,
  runCommand,
  runHelm,
  SHORT_DELAYS,
  uninstall,
} from './kube-client.ts';

const RELEASE = 'dht';
const PODS = ['dht-0', 'dht-1', 'dht-2'] as const;
const TIMEOUT_MS = 300_000;
const POLL_MS = 1_000;

const missingPrerequisite = findMissingPrerequisite();
if (missingPrerequisite !== null) throw new Error(missingPrerequisite);

const client = new KubeClient(`dht-backup-${randomBytes(3).toString('hex')}`);
const { namespace } = client;
const directory = createDirectory('copies');

afterAll(async () => {
  await client.deleteNamespace();
  rmSync(directory, { recursive: true });
});

class Pods implements Deployment {
  url = '';
  volumes: readonly string[] = [];

  async start(...values: readonly string[]): Promise<void> {
    await runHelm(
      ...['install', RELEASE, CHART, '--namespace', namespace, ...buildImageArguments()],
      ...['--set', [SHORT_DELAYS, 'replicaCount=3', 'gateway.auth.rootKeySecret=root-key', ...values].join()],
      // The dataset has ACLs, which the default profile lacks.
      ...['--set-json', `config=${JSON.stringify({ DHT_S3_PROFILE: 'aws' })}`],
      ...['--set-json', `extraEnv=${JSON.stringify([{ name: 'NODE_OPTIONS', value: buildSmallSizesOption() }])}`],
    );
    await this.#waitUntilReady();
    await this.runCommand('status', '--wait', '120');
    this.url = await client.getServiceUrl(RELEASE);
    this.volumes = await Promise.all(PODS.map(findVolume));
  }

  runCommand(...args: readonly string[]): Promise<string> {
    return runCommand('kubectl', ['exec', '-n', namespace, PODS[0], '--', 'dht', ...args]);
  }

  async backUp(commands: readonly (readonly string[])[], acceptedExit?: number): Promise<void> {
    await this.runCommand('backup', 'begin', '--duration', '30m');
    for (const command of commands) await runCopy(command, acceptedExit);
    await this.runCommand('backup', 'end');
  }

  async readLog(): Promise<string> {
    const logs = await Promise.all(PODS.map((name) => client.core.readNamespacedPodLog({ namespace, name })));
    return logs.join('\n');
  }

  /** Keeps the volumes and the Secret. */
  async stop(): Promise<void> {
    await uninstall(client, RELEASE);
    await client.waitUntilReady(RELEASE, 0, TIMEOUT_MS);
  }

  restore(id: string): Promise<void> {
    return this.start(`restore.id=${id}`);
  }

  async #waitUntilReady(): Promise<void> {
    for (const deadline = performance.now() + TIMEOUT_MS; ; await sleep(POLL_MS)) {
      const pods = await client.listPods(RELEASE);
      if (pods.filter(({ isReady }) => isReady).length === PODS.length) return;
      // A pod has no log until its container starts.
      const log = await this.readLog().catch(() => '');
      const rejection = REJECTION.exec(log);
      if (rejection !== null) assert.fail(rejection[0]);
      if (performance.now() > deadline) throw new Error(`The pods did not become ready:\n${log}`);
    }
  }
}

async function findVolume(pod: string): Promise<string> {
  const claim = await client.core.readNamespacedPersistentVolumeClaim({ namespace, name: `data-${pod}` });
  const { spec } = await client.core.readPersistentVolume({ name: claim.spec?.volumeName ?? '' });
  const path = spec?.local?.path ?? spec?.hostPath?.path ?? '';
  if (!existsSync(path)) throw new Error(`The volume of ${pod} is not a directory on this machine.`);
  return path;
}

test('copies of three pods by rsync, tar and restic are restorable, but only with "dht backup"', async () => {
  await client.createNamespace();
  const stringData = { rootKey: `${ROOT_KEY.id}:${ROOT_KEY.secret}` };
  await client.core.createNamespacedSecret({ namespace, body: { metadata: { name: 'root-key' }, stringData } });
  const pods = new Pods();
  await pods.start();
  await runFullDrill(pods, directory);
}, 2_400_000);
