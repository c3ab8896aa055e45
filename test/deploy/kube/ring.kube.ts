/**
 * Exercises the chart on a real Kubernetes cluster: install, scale, restart, kill, volume loss, drain, partition and
 * uninstall. After each step, the initial objects and all writes acknowledged to a background client are verified.
 */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { CreateBucketCommand, GetObjectCommand, PutObjectCommand, S3Client } from '@aws-sdk/client-s3';
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { NodeView, RingView } from '../../../src/node/status/node-service.ts';
import { IS_LONG_RUN, scaled } from '../../support/long-run.ts';
import { computeWorstCaseMovedBytes, type SizedObject } from '../../support/rebalance-bytes.ts';
import {
  KubeClient,
  runCommand,
  runHelm,
  SHORT_DELAYS,
  buildImageArguments,
  install,
  toNodeArgument,
  uninstall,
  pollUntil,
  findMissingPrerequisite,
} from './kube-client.ts';
import {
  sha256Hex,
  sendRequest,
  BackgroundLoad,
  requestWithRetry,
  setBearerToken,
} from '../../support/retrying-load.ts';
import { CHART } from '../chart/chart-files.ts';
import { fetchAdminJson, adminUrl, ClusterMonitor } from './cluster-monitor.ts';
import { Guide, readCommands } from './guide.ts';
import { testWithHooks } from './host-test.ts';

const RELEASE = 'dht';
const READY_TIMEOUT_MS = 120_000;
/** Time allowed for a pod to terminate on scale-down, including drain delay and handoff. */
const TERMINATION_TIMEOUT_MS = 180_000;
/** Time allowed for automatic removal of a dead node: `reapAfterSeconds` plus two StatefulSet reads a minute apart. */
const REAP_TIMEOUT_MS = 300_000;
/**
 * Limit on bytes streamed relative to the bytes that a rebalance must move. The margin allows for background writes and
 * retransmissions.
 */
const MAX_STREAMED_RATIO = 1.5;
const OBJECT_COUNT = 120;
const SCALE_STEPS = scaled([5, 3], [5, 3, 1, 3]);
/** Set by every Helm command after the first install, so that only the first upgrade replaces the pods. */
const COMMON_VALUES = ['podAnnotations.upgraded=once', ...scaled([SHORT_DELAYS], [])];

const missingPrerequisite = findMissingPrerequisite();
if (missingPrerequisite !== null) throw new Error(missingPrerequisite);

describe('Helm chart on Kubernetes', () => {
  const client = new KubeClient(`dht-test-${randomBytes(3).toString('hex')}`);
  const objects = new Map<string, string>();
  const sizes: SizedObject[] = [];
  let url = '';

  beforeAll(async () => {
    await client.requireServiceRoute();
    await client.createNamespace();
  });
  afterAll(async () => {
    await client.deleteNamespace();
  });

  function installRelease(release: string, ...values: readonly string[]): Promise<void> {
    return install(client, release, ...COMMON_VALUES, ...values);
  }

  async function storeObjects(): Promise<void> {
    for (let i = 0; i < OBJECT_COUNT; i++) {
      const body = randomBytes(i % 10 === 0 ? 2_000_000 : 20_000 + 500 * i);
      const name = `initial-${i}`;
      const { status } = await requestWithRetry('PUT', `${url}/v1/objects/${name}`, body);
      if (status !== 201) throw new Error(`PUT ${name}: ${status}`);
      objects.set(name, sha256Hex(body));
      sizes.push({ name, size: body.length });
    }
  }

  /** Returns the keys whose content is missing or differs from the acknowledged write. */
  async function findLostKeys(
    baseUrl: string,
    expected: ReadonlyMap<string, string> = objects,
  ): Promise<readonly string[]> {
    const failures: string[] = [];
    for (const [name, digest] of expected) {
      const response = await requestWithRetry('GET', `${baseUrl}/v1/objects/${name}`, null, 30_000);
      if (response.status !== 200 || sha256Hex(response.body) !== digest) failures.push(`${name}: ${response.status}`);
    }
    return failures;
  }

  async function waitUntilStable(members: number, timeoutMs = TERMINATION_TIMEOUT_MS): Promise<RingView> {
    let view: RingView | null = null;
    await pollUntil(
      async () => {
        const pods = await client.listPods(RELEASE);
        const rings = await Promise.all(
          pods.filter(({ isTerminating }) => !isTerminating).map(({ ip }) => fetchAdminJson<RingView>(ip, '/v1/ring')),
        );
        view = rings[0] ?? null;
        return (
          rings.length >= members &&
          rings.every(
            (ring) =>
              ring.phase === 'stable' &&
              ring.members.length === members &&
              ring.epoch === rings[0]?.epoch &&
              ring.ranges.unavailable === 0,
          )
        );
      },
      timeoutMs,
      `all pods agree on ${members} members`,
    );
    return view as unknown as RingView;
  }

  /**
   * Runs an action under client load. Asserts that every request succeeds within the client's retry timeout and that no
   * write is lost.
   */
  async function runUnderLoad(
    label: string,
    action: () => Promise<void>,
  ): Promise<{ unavailable: readonly number[]; streamedBytes: number; requiredBytes: number }> {
    const load = new BackgroundLoad(url, `load-${label.replaceAll(' ', '-')}`);
    const monitor = await ClusterMonitor.start(client, RELEASE);
    await action();
    const result = await monitor.stop();
    const report = await load.stop();
    console.log(
      `${label}: ${report.operations} operations, ${report.retries} retries, longest ` +
        `${report.longestMs.toFixed(0)} ms, ${result.unavailableRangeCounts.length} scrapes, ` +
        `${result.stableLayouts.length} layouts, ${result.streamedBytes} bytes moved`,
    );
    expect(report.failures).toEqual([]);
    expect(await findLostKeys(url, load.acknowledged)).toEqual([]);
    const requiredBytes = result.stableLayouts
      .slice(1)
      .reduce(
        (sum, after, i) => sum + computeWorstCaseMovedBytes(result.stableLayouts[i] as RingView, after, sizes),
        0,
      );
    return { unavailable: result.unavailableRangeCounts, streamedBytes: result.streamedBytes, requiredBytes };
  }

  test('is ready within two minutes with the defaults', async () => {
    const startMs = performance.now();
    await install(client, RELEASE);
    await client.waitUntilReady(RELEASE, 3, READY_TIMEOUT_MS);
    console.log(`ready after ${((performance.now() - startMs) / 1000).toFixed(1)} s`);
    expect(performance.now() - startMs).toBeLessThan(READY_TIMEOUT_MS);
    url = await client.getServiceUrl(RELEASE);
  });

  test('requires the root key generated at install', async () => {
    // kube-proxy routes the Service up to a second after the pods turn ready.
    const anonymous = await requestWithRetry('GET', `${url}/v1/objects`, null).catch(String);
    setBearerToken(await client.readRootKey(RELEASE));
    expect(anonymous).toMatchObject({ status: 401 });
    expect((await requestWithRetry('GET', `${url}/v1/objects`, null)).status).toBe(200);
  });

  test('serves objects written through the Service from every pod', async () => {
    await storeObjects();
    for (const { ip } of await client.listPods(RELEASE)) expect(await findLostKeys(`http://${ip}:8080`)).toEqual([]);
  });

  // chart/notes.slow.test.ts checks that the notes and the README have the same commands.
  test("puts and gets an object with the guide's curl commands", async () => {
    const [commands = ''] = readCommands('Put and get');
    const output = await new Guide(client.namespace).runBlocks([commands], { timeoutMs: 60_000 });
    expect(output).toMatch(/^Hello, dht$/m);
  });

  test('passes helm test', async () => {
    expect(await runHelm('test', RELEASE, '--namespace', client.namespace)).toContain('Succeeded');
  });

  // Must be the first upgrade. The pods that it replaces still have the default drain delay.
  test('completes a rolling restart without failed requests', async () => {
    const before = (await client.listPods(RELEASE)).map(({ uid }) => uid);
    await runUnderLoad('rolling restart', async () => {
      await installRelease(RELEASE);
      await pollUntil(
        async () => (await client.listPods(RELEASE)).every(({ uid, isReady }) => isReady && !before.includes(uid)),
        TERMINATION_TIMEOUT_MS,
        'every pod is replaced',
      );
    });
    await waitUntilStable(3);
    expect(await findLostKeys(url)).toEqual([]);
  });

  const scaleMethods: [string, (replicas: number) => Promise<void>][] = [
    [
      'helm upgrade',
      (replicas) => installRelease(RELEASE, `replicaCount=${replicas}`, `cluster.acceptFewerReplicas=${replicas < 3}`),
    ],
  ];
  if (IS_LONG_RUN) scaleMethods.push(['kubectl scale', (replicas) => client.scale(RELEASE, replicas)]);
  test.each(scaleMethods)('scales up and down with %s without data loss', async (method, scale) => {
    // Only Helm can give the consent to shrink below the replication factor.
    for (const replicas of method === 'helm upgrade' ? SCALE_STEPS : [5, 3]) {
      const before = new Set(
        (await client.core.listNamespacedPersistentVolumeClaim({ namespace: client.namespace })).items.map(
          ({ metadata }) => metadata?.name,
        ),
      );
      const { unavailable, streamedBytes, requiredBytes } = await runUnderLoad(`${method} to ${replicas}`, async () => {
        await scale(replicas);
        await pollUntil(
          async () => (await client.listPods(RELEASE)).length === replicas,
          TERMINATION_TIMEOUT_MS,
          `${replicas} pods exist`,
        );
        await client.waitUntilReady(RELEASE, replicas, READY_TIMEOUT_MS);
        await waitUntilStable(replicas);
      });
      expect(unavailable.filter((ranges) => ranges > 0)).toEqual([]);
      console.log(
        `${method} to ${replicas}: streamed ${streamedBytes}, required ${requiredBytes}, ratio ` +
          `${requiredBytes === 0 ? 'none' : (streamedBytes / requiredBytes).toFixed(3)}`,
      );
      if (requiredBytes > 0) expect(streamedBytes / requiredBytes).toBeLessThanOrEqual(MAX_STREAMED_RATIO);
      expect(await findLostKeys(url)).toEqual([]);
      const after = new Set(
        (await client.core.listNamespacedPersistentVolumeClaim({ namespace: client.namespace })).items.map(
          ({ metadata }) => metadata?.name,
        ),
      );
      for (const claim of before) expect(after).toContain(claim);
    }
  });

  // In CI, the step cluster-chaos kills a pod, and the chaos suite wipes a volume.
  if (IS_LONG_RUN)
    test('stays available when a pod is force-deleted', async () => {
      await runUnderLoad('kill a pod', async () => {
        await client.deletePod(`${RELEASE}-1`, 0);
        await pollUntil(
          async () => (await client.listPods(RELEASE)).length === 3,
          READY_TIMEOUT_MS,
          'the pod is recreated',
        );
        await client.waitUntilReady(RELEASE, 3, READY_TIMEOUT_MS);
      });
      await waitUntilStable(3);
      expect(await findLostKeys(url)).toEqual([]);
    });

  if (IS_LONG_RUN)
    test('replaces a node whose volume is lost', async () => {
      const original = await fetchAdminJson<NodeView>((await client.listPods(RELEASE))[2]?.ip ?? '', '/v1/node');
      await runUnderLoad('lose a volume', async () => {
        await client.core.deleteNamespacedPersistentVolumeClaim({
          namespace: client.namespace,
          name: `data-${RELEASE}-2`,
        });
        await client.deletePod(`${RELEASE}-2`, 0);
        await pollUntil(
          async () => {
            const pod = (await client.listPods(RELEASE)).find(({ name }) => name === `${RELEASE}-2`);
            return (
              pod?.isReady === true && (await fetchAdminJson<NodeView>(pod.ip, '/v1/node')).nodeId !== original.nodeId
            );
          },
          READY_TIMEOUT_MS,
          'the pod has a new node ID',
        );
      });
      await waitUntilStable(3);
      const pods = await client.listPods(RELEASE);
      expect(await findLostKeys(`http://${pods[2]?.ip ?? ''}:8080`)).toEqual([]);
      expect((await fetchAdminJson<NodeView>(pods[2]?.ip ?? '', '/v1/node')).clusterId).toBe(original.clusterId);
    });

  /** Resolves to the HTTP status of the eviction. */
  const evict = (name: string, dryRun?: 'All'): Promise<number> =>
    client.core
      .createNamespacedPodEviction({
        namespace: client.namespace,
        name,
        ...(dryRun && { dryRun }),
        body: { metadata: { name, namespace: client.namespace } },
      })
      .then(
        () => 201,
        (error: unknown) => (error as { code?: number }).code ?? 0,
      );

  test('allows no eviction of the first pod while a scale-down to one pod is blocked', async () => {
    const first = { namespace: client.namespace, name: `${RELEASE}-0` };
    await client.scale(RELEASE, 1);
    await pollUntil(
      async () => (await client.core.readNamespacedPod(first)).metadata?.labels?.['dht/eviction'] === 'blocked',
      READY_TIMEOUT_MS,
      'the first pod is labeled',
    );
    // Until Kubernetes has recomputed it, the budget is closed anyway.
    await sleep(2_000);
    expect(await evict(first.name, 'All')).toBe(429);
    await client.scale(RELEASE, 3);
    await pollUntil(async () => (await evict(first.name, 'All')) === 201, TERMINATION_TIMEOUT_MS, 'the budget opens');
    await waitUntilStable(3);
    expect(await findLostKeys(url)).toEqual([]);
  });

  test('allows no second eviction until a replaced volume has been rebuilt', async () => {
    await runUnderLoad('drain', async () => {
      const initial = await client.listPods(RELEASE);
      await pollUntil(async () => (await evict(`${RELEASE}-0`)) === 201, READY_TIMEOUT_MS, 'the first pod is evicted');
      await client.core.deleteNamespacedPersistentVolumeClaim({
        namespace: client.namespace,
        name: `data-${RELEASE}-0`,
      });
      expect(await evict(`${RELEASE}-1`)).toBe(429);
      await pollUntil(
        async () =>
          (await client.listPods(RELEASE)).every(({ name, uid }) => name !== `${RELEASE}-0` || uid !== initial[0]?.uid),
        TERMINATION_TIMEOUT_MS,
        'the evicted pod is replaced',
      );
      await pollUntil(async () => (await evict(`${RELEASE}-1`, 'All')) === 201, READY_TIMEOUT_MS, 'the budget opens');
      const ring = await fetchAdminJson<RingView>(initial[1]?.ip ?? '', '/v1/ring');
      expect([ring.phase, ring.members.length]).toEqual(['stable', 3]);
      const { items } = await client.core.listNamespacedEvent({
        namespace: client.namespace,
        fieldSelector: 'reason=DrainBlocked',
      });
      expect(items.map(({ message }) => message).join()).toContain(`${RELEASE}-0 is`);
    });
    await waitUntilStable(3);
  });

  if (IS_LONG_RUN)
    test('keeps all data when scaled to zero and back', async () => {
      await client.scale(RELEASE, 0);
      await pollUntil(
        async () => (await client.listPods(RELEASE)).length === 0,
        TERMINATION_TIMEOUT_MS,
        'no pod is left',
      );
      await client.scale(RELEASE, 3);
      await client.waitUntilReady(RELEASE, 3, READY_TIMEOUT_MS);
      await waitUntilStable(3);
      expect(await findLostKeys(url)).toEqual([]);
    });

  test('a reinstall on the old volumes preserves the cluster ID, encrypted objects and access keys', async () => {
    const [pod] = await client.listPods(RELEASE);
    const { clusterId } = await fetchAdminJson<NodeView>(pod?.ip ?? '', '/v1/node');
    const headers = {
      authorization: `Bearer ${await client.readRootKey(RELEASE)}`,
      'content-type': 'application/json',
    };
    await fetch(`${url}/v1/users/anna`, { method: 'PUT', headers, body: '{"mayCreateBuckets":true}' });
    const created = await fetch(`${url}/v1/users/anna/keys`, { method: 'POST', headers, body: '{}' });
    const { accessKey, secretKey } = (await created.json()) as { accessKey: string; secretKey: string };
    const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
    const s3 = (): S3Client => new S3Client({ endpoint: url, region: 'us-east-1', forcePathStyle: true, credentials });
    const object = { Bucket: 'encrypted', Key: 'a' };
    // A new key or bucket takes a few seconds to reach every node's cache.
    await pollUntil(
      () =>
        s3()
          .send(new CreateBucketCommand({ Bucket: object.Bucket }))
          .then(Boolean),
      READY_TIMEOUT_MS,
      'bucket',
    );
    const put = new PutObjectCommand({ ...object, Body: 'plaintext', ServerSideEncryption: 'AES256' });
    await pollUntil(() => s3().send(put).then(Boolean), READY_TIMEOUT_MS, 'the encrypted object is stored');

    await uninstall(client, RELEASE);
    await pollUntil(
      async () => (await client.listPods(RELEASE)).length === 0,
      TERMINATION_TIMEOUT_MS,
      'no pod is left',
    );
    await installRelease(RELEASE);
    await client.waitUntilReady(RELEASE, 3, READY_TIMEOUT_MS);
    url = await client.getServiceUrl(RELEASE);
    await waitUntilStable(3);
    expect(await findLostKeys(url)).toEqual([]);
    for (const { ip } of await client.listPods(RELEASE))
      expect((await fetchAdminJson<NodeView>(ip, '/v1/node')).clusterId).toBe(clusterId);
    const { Body, ServerSideEncryption } = await s3().send(new GetObjectCommand(object));
    expect([await Body?.transformToString(), ServerSideEncryption]).toEqual(['plaintext', 'AES256']);
  });

  if (IS_LONG_RUN)
    test('removes a node that was killed before it could leave', async () => {
      const helmValues = ['membership.reapAfterSeconds=60'];
      await installRelease(RELEASE, ...helmValues, 'replicaCount=4');
      await client.waitUntilReady(RELEASE, 4, READY_TIMEOUT_MS);
      await waitUntilStable(4);
      // Force deletion kills the pod during the drain delay, before the node can leave the cluster.
      await client.scale(RELEASE, 3);
      await client.deletePod(`${RELEASE}-3`, 0);
      await waitUntilStable(3, REAP_TIMEOUT_MS);
      expect(await findLostKeys(url)).toEqual([]);
      await installRelease(RELEASE);
    });

  if (IS_LONG_RUN)
    test('stays isolated from a second release that uses zones and network policies', async () => {
      await installRelease(
        'other',
        'replicaCount=2',
        'gateway.auth.anonymous=true',
        'networkPolicy.enabled=true',
        'podLabels.topology\\.kubernetes\\.io/zone=zone-x',
      );
      const otherPods = await client.waitUntilReady('other', 2, READY_TIMEOUT_MS);
      const ids = new Set<string>();
      for (const { ip } of await client.listPods(RELEASE))
        ids.add((await fetchAdminJson<NodeView>(ip, '/v1/node')).clusterId ?? 'none');
      ids.add((await client.readSecretEntry('other-dht-cluster', 'clusterId')) ?? 'none');
      expect(otherPods.length).toBe(2);
      expect(ids.size).toBe(2);
      expect((await sendRequest('GET', `${await client.getServiceUrl('other')}/v1/objects/initial-0`)).status).toBe(
        404,
      );
      const { members } = await fetchAdminJson<RingView>(otherPods[0]?.ip ?? '', '/v1/ring').catch(() => ({
        members: [],
      }));
      // The network policy may block the admin port from this machine, in which case the zone check is skipped.
      for (const { zone } of members) expect(zone).toBe('zone-x');
      expect(await runHelm('test', 'other', '--namespace', client.namespace)).toContain('Succeeded');
      await waitUntilStable(3);
      await uninstall(client, 'other');
    });

  if (IS_LONG_RUN)
    test('a reinstall bootstraps a new cluster only when every old volume is gone', async () => {
      const readRecordedId = (): Promise<string | null> => client.readSecretEntry('other-dht-cluster', 'clusterId');
      const deleteClaim = async (name: string): Promise<void> => {
        const claim = { namespace: client.namespace, name };
        await client.core.deleteNamespacedPersistentVolumeClaim(claim);
        const isGone = (): Promise<boolean> =>
          client.core.readNamespacedPersistentVolumeClaim(claim).then(
            () => false,
            () => true,
          );
        await pollUntil(isGone, TERMINATION_TIMEOUT_MS, `${name} is deleted`);
      };
      // The previous test left the Secret and two volumes of the release "other".
      const oldId = await readRecordedId();
      expect(oldId).not.toBeNull();
      await deleteClaim('data-other-dht-0');
      const helmValues = ['--set', 'replicaCount=1,shutdown.drainDelaySeconds=0'];
      await runHelm(
        'install',
        'other',
        CHART,
        '--namespace',
        client.namespace,
        ...buildImageArguments(),
        ...helmValues,
      );
      await pollUntil(
        async () => {
          const [pod] = await client.listPods('other');
          return (await sendRequest('GET', `${adminUrl(pod?.ip ?? '')}/readyz`)).body.includes('data-other-dht-1');
        },
        READY_TIMEOUT_MS,
        'the empty pod reports the remaining claim',
      );
      expect(await readRecordedId()).toBe(oldId);

      await deleteClaim('data-other-dht-1');
      await client.waitUntilReady('other', 1, READY_TIMEOUT_MS);
      expect([null, oldId]).not.toContain(await readRecordedId());
      await uninstall(client, 'other');
    });

  if (IS_LONG_RUN)
    test('runs without Kubernetes API access when given a Secret', async () => {
      const stringData = { secret: randomBytes(32).toString('hex'), rootKey: await client.readRootKey(RELEASE) };
      await client.core.createNamespacedSecret({
        namespace: client.namespace,
        body: { metadata: { name: 'existing' }, stringData },
      });
      await installRelease(
        'no-api',
        'kubernetes.enabled=false',
        'cluster.existingSecret=existing',
        'gateway.auth.rootKeySecret=existing',
      );
      await client.waitUntilReady('no-api', 3, READY_TIMEOUT_MS);
      expect(await runHelm('test', 'no-api', '--namespace', client.namespace)).toContain('Succeeded');
      // Without the API, SIGTERM is treated as a restart and the node remains a member.
      await client.deletePod('no-api-dht-0', 30);
      await pollUntil(
        async () => (await client.listPods('no-api')).length === 3,
        READY_TIMEOUT_MS,
        'the pod is recreated',
      );
      const pods = await client.waitUntilReady('no-api', 3, READY_TIMEOUT_MS);
      expect((await fetchAdminJson<RingView>(pods[1]?.ip ?? '', '/v1/ring')).members.length).toBe(3);
      await uninstall(client, 'no-api');
    });

  if (IS_LONG_RUN)
    test('only gateway.auth.anonymous opens the gateway, and removing the root key rotates it', async () => {
      const getStatus = async (key: string | null): Promise<number> => {
        const headers = key === null ? {} : { authorization: `Bearer ${key}` };
        return (await fetch(`${await client.getServiceUrl('open')}/v1/objects`, { headers })).status;
      };
      const deploy = async (...values: readonly string[]): Promise<void> => {
        const [before] = await client.listPods('open');
        await installRelease('open', 'replicaCount=1', 'shutdown.drainDelaySeconds=0', ...values);
        await pollUntil(
          async () =>
            (await client.listPods('open')).some(({ uid, isReady }) => isReady && uid !== before?.uid) &&
            (await getStatus(null)) < 500,
          READY_TIMEOUT_MS,
          'the new pod serves requests',
        );
      };
      await deploy('gateway.auth.anonymous=true');
      expect(await getStatus(null)).toBe(200);

      await deploy();
      const oldKey = await client.readRootKey('open');
      expect([await getStatus(null), await getStatus(oldKey)]).toEqual([401, 200]);

      await client.writeSecretEntry('open-dht-cluster', 'rootKey', null);
      await deploy('podAnnotations.restarted=once');
      const newKey = await client.readRootKey('open');
      expect([await getStatus(null), await getStatus(oldKey), await getStatus(newKey)]).toEqual([401, 401, 200]);
      await uninstall(client, 'open');
    });

  if (IS_LONG_RUN)
    test('an uninstall ends a handoff that waits for a drained host', async () => {
      await installRelease('stalled', 'replicaCount=4', 'shutdown.drainDelaySeconds=0', 'minReadySeconds=0');
      const pods = await client.waitUntilReady('stalled', 4, READY_TIMEOUT_MS);
      const { name = '', node = '' } = pods.find((pod) => pod.node !== pods[3]?.node) ?? {};
      const headers = { authorization: `Bearer ${await client.readRootKey('stalled')}` };
      for (let i = 0; i < 20; i++)
        await fetch(`http://${pods[0]?.ip ?? ''}:8080/v1/objects/${i}`, { method: 'PUT', headers, body: 'data' });
      try {
        await runCommand('kubectl', [
          'drain',
          node,
          '--delete-emptydir-data',
          `--pod-selector=statefulset.kubernetes.io/pod-name=${name}`,
        ]);
        await client.scale('stalled', 3);
        await sleep(15_000);
        expect(await client.listPods('stalled')).toHaveLength(4);
        await uninstall(client, 'stalled');
        await client.waitUntilReady('stalled', 0, READY_TIMEOUT_MS);
      } finally {
        await runCommand('kubectl', ['uncordon', node]);
      }
    });

  if (IS_LONG_RUN)
    test('an update replaces a hung pod', async () => {
      await installRelease('hung', 'replicaCount=1', 'shutdown.drainDelaySeconds=0', 'minReadySeconds=0');
      const kubectl = (...args: string[]): Promise<string> => runCommand('kubectl', ['-n', client.namespace, ...args]);
      await kubectl('exec', 'hung-dht-0', '--', 'bash', '-c', 'kill -STOP -1');
      await kubectl('rollout', 'restart', 'statefulset/hung-dht');
      expect(await kubectl('rollout', 'status', 'statefulset/hung-dht', '--timeout=2m')).toContain('complete');
      await uninstall(client, 'hung');
    });

  const hooks = ['DHT_TEST_NODE_CUT', 'DHT_TEST_NODE_HEAL'];
  testWithHooks('stays available while a Kubernetes node is partitioned, and then recovers', hooks, async () => {
    const pods = await client.listPods(RELEASE);
    const victim = pods[1];
    const survivor = pods[0];
    expect(victim?.node).not.toBe(survivor?.node);
    const node = toNodeArgument(victim?.node ?? '');
    await runCommand(process.env['DHT_TEST_NODE_CUT'] ?? '', [node]);
    const partitionWrites = new Map<string, string>();
    try {
      for (let i = 0; i < 30; i++) {
        const body = randomBytes(3000);
        const { status } = await requestWithRetry(
          'PUT',
          `http://${survivor?.ip ?? ''}:8080/v1/objects/partition-${i}`,
          body,
          20_000,
        );
        expect([200, 201]).toContain(status);
        partitionWrites.set(`partition-${i}`, sha256Hex(body));
      }
      expect(await findLostKeys(`http://${survivor?.ip ?? ''}:8080`)).toEqual([]);
    } finally {
      await runCommand(process.env['DHT_TEST_NODE_HEAL'] ?? '', [node]);
    }
    await client.waitUntilReady(RELEASE, 3, READY_TIMEOUT_MS);
    await waitUntilStable(3);
    expect(await findLostKeys(`http://${victim?.ip ?? ''}:8080`, partitionWrites)).toEqual([]);
  });
});
