/**
 * Runs docs/operations/kubernetes*.md, one test per section; select with `-t`. Needs a disposable cluster with three
 * schedulable hosts and expandable local volumes, and the local ports 8080 and 9080. It cordons and powers off hosts.
 */
import { afterAll, afterEach, beforeAll, expect } from '@jest/globals';
import type { V1Container } from '@kubernetes/client-node';
import { build } from 'esbuild';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { parse } from 'yaml';
import { PrometheusServer } from '../observability/prometheus-server.ts';
import { listRunnableBlocks, type Section, TESTED_SECTIONS } from './guide-coverage.ts';
import {
  client,
  countHosts,
  expectEventually,
  expectNewPods,
  expectNewVolume,
  expectObjects,
  fetchRing,
  guide,
  kubectl,
  listPodIds,
  listPods,
  namespace,
  readField,
  RELEASE,
  runUnderLoad,
  waitUntilHealthy,
  writeObjects,
} from './guide-fixture.ts';
import { readCommands } from './guide.ts';
import { testWithHooks } from './host-test.ts';
import { findMissingPrerequisite, runCommand, toNodeArgument } from './kube-client.ts';

/** Returns the next code block of the section under test. */
type NextBlock = () => string;

const INSTALL = 'helm install dht ./charts/dht --wait';
/** Configured only by its environment. Prints the result of a write to each bucket. */
const APPLICATION = `
  import { PutObjectCommand, S3Client } from '@aws-sdk/client-s3';
  for (const Bucket of ['photos', 'data'])
    new S3Client({ forcePathStyle: true })
      .send(new PutObjectCommand({ Bucket, Key: 'greeting', Body: 'hello' }))
      .then(() => console.log(Bucket, 'OK'), (error) => console.log(Bucket, error.name));`;

const missingPrerequisite = findMissingPrerequisite();
if (missingPrerequisite !== null) throw new Error(missingPrerequisite);

const directory = await mkdtemp(`${tmpdir()}/dht-guide-`);
const createdDefinitions: string[] = [];
const hostsToUncordon = new Set<string>();

const run = (block: string, variables: Record<string, string> = {}): Promise<string> =>
  guide.runBlocks([block], { variables });

/** Returns the host of a pod, and uncordons it after the test even if that fails. */
async function borrowHost(pod: string): Promise<string> {
  const host = await readField(`pod/${pod}`, '.spec.nodeName');
  hostsToUncordon.add(host);
  return host;
}

async function runHostCommand(variable: string, host: string): Promise<void> {
  await runCommand(process.env[variable] ?? '', [toNodeArgument(host)]);
}

async function waitUntilPending(pod: string): Promise<void> {
  await expectEventually(async () => expect(await readField(`pod/${pod}`, '.status.phase')).toBe('Pending'));
}

/** Lets the API server store a kind of the Prometheus Operator, unless it already does. */
async function defineMonitoringKind(kind: string): Promise<void> {
  const [plural, group] = [`${kind.toLowerCase()}s`, 'monitoring.coreos.com'];
  const name = `${plural}.${group}`;
  if ((await kubectl('get', 'crd', name, '--ignore-not-found')) !== '') return;
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
  const versions = [{ name: 'v1', served: true, storage: true, schema }];
  const spec = { group, scope: 'Namespaced', names: { kind, plural }, versions };
  const definition = {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name },
    spec,
  };
  await run('kubectl create -f - <<<"$DEFINITION"', { DEFINITION: JSON.stringify(definition) });
  createdDefinitions.push(name);
  await expectEventually(async () => void (await kubectl('get', name)));
}

/** Scrapes the pods and the port that the PodMonitor selects, in place of the operator. */
async function startPrometheus(): Promise<PrometheusServer> {
  const labels = JSON.parse(await readField('podmonitor/dht', '.spec.selector.matchLabels')) as Record<string, string>;
  const portName = await readField('podmonitor/dht', '.spec.podMetricsEndpoints[0].port');
  const port = await readField('pod/dht-0', `.spec.containers[0].ports[?(@.name=="${portName}")].containerPort`);
  const labelSelector = Object.entries(labels)
    .map((pair) => pair.join('='))
    .join();
  const { items } = await client.core.listNamespacedPod({ namespace, labelSelector });
  const targets = items.map(({ status }) => ({ address: `${status?.podIP ?? ''}:${port}`, labels: { namespace } }));
  return await PrometheusServer.start(RELEASE, targets);
}

async function queryOverviewPanel(prometheus: PrometheusServer, title: string): Promise<unknown[]> {
  const { items } = await client.core.listNamespacedConfigMap({ namespace, labelSelector: 'grafana_dashboard=1' });
  const overview = items
    .flatMap(({ data }) => Object.values(data ?? {}))
    .map((text) => JSON.parse(text) as { uid: string; panels: { title: string; targets: { expr: string }[] }[] })
    .find(({ uid }) => uid === 'dht-overview');
  const query = overview?.panels.find((panel) => panel.title === title)?.targets[0]?.expr ?? '';
  const expr = query.replaceAll(/\$(namespace|job|instance)/g, '.+').replaceAll(/\$__(range|rate_interval)/g, '1m');
  const series = await prometheus.queryRange(expr, 1);
  return series.map(({ values }) => values.at(-1)?.[1]);
}

/** The dht image only supplies Node.js. */
async function startApplicationPod(fields: Partial<V1Container>): Promise<void> {
  const image = await readField('pod/dht-0', '.spec.containers[0].image');
  const container = {
    ...{ name: 'app', image, imagePullPolicy: 'IfNotPresent', command: ['sleep', '600'], ...fields },
    securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } },
  };
  const securityContext = { runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } };
  const spec = { containers: [container], securityContext, terminationGracePeriodSeconds: 0 };
  await client.core.createNamespacedPod({ namespace, body: { metadata: { name: 'app' }, spec } });
  // Any change to a pod makes the kubelet refresh its volumes, which otherwise takes up to two minutes.
  await kubectl('annotate', 'pods', '--all', 'refresh=1');
  await kubectl('wait', '--for=condition=Ready', '--timeout=3m', 'pod/app');
}

const TESTS: Record<Section, (next: NextBlock) => Promise<void>> = {
  async Install(next) {
    expect(await run(next())).toMatch(/Phase: +Succeeded/);
    const BACKUP = `${directory}/cluster-secret`;
    await run(next(), { BACKUP });
    // Compared here, so that a failed assertion prints no secret.
    expect((await readFile(BACKUP, 'utf8')) === (await client.readSecretEntry('dht-cluster', 'secret'))).toBe(true);
    expect(await countHosts()).toBe(3);
    await writeObjects();
  },

  async 'Put and get'(next) {
    const fetchConsole = 'curl -fsS --retry 20 --retry-delay 1 --retry-connrefused localhost:9080 | grep "^<title>"';
    const output = await guide.runBlocks([next(), next(), `{ ${next()} } >/dev/null &`, fetchConsole]);
    expect(output).toContain('<title>dht</title>');
    expect(output).toMatch(/^Hello, dht$/m);
    expect(output).toMatch(/ 10 hello\.txt$/m);
  },

  async 'Watch it in Grafana'(next) {
    for (const kind of ['PodMonitor', 'PrometheusRule']) await defineMonitoringKind(kind);
    await run(next());
    for (const resource of ['podmonitor/dht', 'prometheusrule/dht'])
      expect(await readField(resource, '.metadata.labels.release')).toBe('monitoring');
    const prometheus = await startPrometheus();
    await expectEventually(async () => {
      expect(await queryOverviewPanel(prometheus, 'Nodes up')).toEqual(['3']);
      expect(await queryOverviewPanel(prometheus, 'Fully replicated')).toEqual(['1']);
    }).finally(() => prometheus.stop());
  },

  async 'Load it with k6'(next) {
    expect(await run(next(), { DURATION: '5' })).toMatch(/passed.*lost_objects/);
  },

  async 'Kill a pod'(next) {
    const before = await listPodIds();
    await runUnderLoad(async () => expect(await run(next())).toContain('dht-1:7400'));
    await waitUntilHealthy();
    expect(await run(next())).toMatch(/passed.*lost_objects/);
    expect((await listPodIds()).map((id) => before.includes(id))).toEqual([true, false, false]);
  },

  async 'Give an application a bucket and credentials'(next) {
    const BUNDLE = `${directory}/app.cjs`;
    const stdin = { contents: APPLICATION, resolveDir: import.meta.dirname };
    await build({ stdin, outfile: BUNDLE, bundle: true, platform: 'node', format: 'cjs' });
    await run(next());
    await startApplicationPod(parse(next()) as Partial<V1Container>);
    await expectEventually(async () => {
      const output = await run('kubectl exec -i app -- node - <"$BUNDLE"', { BUNDLE });
      expect(output.split('\n')).toEqual(expect.arrayContaining(['photos OK', 'data AccessDenied']));
    });
    await client.deletePod('app', 0);
    expect(await run(next(), { DHT_URL: await client.getServiceUrl(RELEASE) })).toMatch(/ greeting$/m);
  },

  async 'Drain a host'(next) {
    const HOST = await borrowHost('dht-1');
    await runUnderLoad(async () => {
      await run(next(), { HOST });
      await waitUntilPending('dht-1');
      await expectObjects();
      await run(next(), { HOST });
    });
  },

  async 'If the drain waits'(next) {
    const [drain = ''] = readCommands('Drain a host');
    const [firstHost, HOST] = [await borrowHost('dht-1'), await borrowHost('dht-2')];
    await run(drain, { HOST: firstHost });
    await expect(guide.runBlocks([drain], { variables: { HOST }, timeoutMs: 8_000 })).rejects.toThrow(
      'disruption budget',
    );
    const diagnosis = next();
    await expectEventually(async () => {
      const output = await run(diagnosis);
      expect(output).toMatch(/DrainBlocked.*pod\/dht-\d.*dht-1/);
      expect(output.slice(output.lastIndexOf('DrainBlocked'))).toMatch(/\n.*Drains wait: .*dht-1/);
    });
    await run(next(), { HOST });
    await waitUntilPending('dht-2');
    await kubectl('uncordon', firstHost, HOST);
  },

  async 'Replace a volume'(next) {
    const block = next();
    await runUnderLoad(async () => {
      for (const POD of ['dht-0', 'dht-1', 'dht-2']) {
        await borrowHost(POD);
        await expectNewVolume(POD, () => run(block, { POD }));
      }
    });
    expect(await countHosts()).toBe(3);
  },

  async 'Move a pod to another host'(next) {
    const block = next();
    // With no free host, the first move puts the pod beside another replica.
    await borrowHost('dht-2');
    await run(block, { POD: 'dht-2' });
    expect(await countHosts()).toBe(2);
    await expectEventually(async () => {
      expect(JSON.stringify(await fetchRing())).toContain('kubernetes-maintenance.md#move-a-pod-to-another-host');
    });
    await borrowHost('dht-2');
    await runUnderLoad(() => run(block, { POD: 'dht-2' }));
    expect(await countHosts()).toBe(3);
  },

  async 'Expand volumes'(next) {
    const before = await listPodIds();
    await runUnderLoad(() => run(next()));
    await expectEventually(async () => {
      expect(await readField('pvc', '.items[*].status.capacity.storage')).toBe('50Gi 50Gi 50Gi');
    });
    expect(await readField('statefulset/dht', '.spec.volumeClaimTemplates[0]..requests.storage')).toBe('50Gi');
    expect(await listPodIds()).toEqual(before);
  },

  async Scale(next) {
    const block = next();
    await runUnderLoad(async () => {
      await run(block);
      await waitUntilHealthy(5);
      await run(block, { REPLICAS: '3' });
    });
    expect((await fetchRing()).members).toHaveLength(3);
    await expect(run(block, { REPLICAS: '1' })).rejects.toThrow('acceptFewerReplicas');
    await run(block, { REPLICAS: '0' });
    expect(await listPods()).toEqual([]);
    await run(block, { REPLICAS: '3' });
  },

  async 'Check the result'(next) {
    await waitUntilHealthy();
    const output = await run(next());
    expect(output).toMatch(/^dht-2 +1\/1 +Running/m);
    expect(output).toContain('Healthy: all nodes are up and all data is fully replicated.');
    expect(output).toContain('(stable), 3 nodes, replication factor 3.');
  },

  async 'Undo a scale-down'(next) {
    const block = next();
    const setCount = (count: number): Promise<string> =>
      run(`helm upgrade dht ./charts/dht --reset-then-reuse-values --set replicaCount=${count}`);
    const listMemberIds = async (): Promise<string[]> => (await fetchRing()).members.map(({ nodeId }) => nodeId);
    await runUnderLoad(async () => {
      await setCount(5);
      await waitUntilHealthy(5);
      const before = await listMemberIds();
      await setCount(3);
      await run(block);
      await waitUntilHealthy(5);
      expect(await listMemberIds()).toEqual(before);
      await run(block, { REPLICAS: '3' });
      await waitUntilHealthy(3);
    });
  },

  async Upgrade(next) {
    // A changed pod template stands for the new release. upgrade.release.ts starts from a real older one.
    const helmArguments = ['--set', 'podAnnotations.release=next'];
    await runUnderLoad(() => expectNewPods(() => guide.runBlocks([next()], { helmArguments })));
  },

  'Restart all pods': (next) => runUnderLoad(() => expectNewPods(() => run(next()))),

  'All at once': (next) => expectNewPods(() => run(next())),

  async 'Recover from a failed host'(next) {
    const [taint, untaint] = [next(), next()];
    const HOST = await borrowHost('dht-2');
    await runHostCommand('DHT_TEST_NODE_KILL', HOST);
    try {
      await run(taint, { HOST });
      await waitUntilPending('dht-2');
      await expectObjects();
    } finally {
      await runHostCommand('DHT_TEST_NODE_START', HOST);
      await run(untaint, { HOST });
    }
  },

  async 'Volume loss'(next) {
    await runUnderLoad(() => expectNewVolume('dht-2', () => run(next())));
    await waitUntilHealthy();
    expect(await countHosts()).toBe(3);
  },

  async 'Rotate the root key'(next) {
    const headers = { authorization: `Bearer ${await client.readRootKey(RELEASE)}` };
    await run(next());
    for (const { ip } of await listPods())
      expect((await fetch(`http://${ip}:8080/v1/objects`, { headers })).status).toBe(401);
    const parts = ['rootAccessKey', 'rootSecretKey'].map((entry) => client.readSecretEntry('dht-cluster', entry));
    expect((await Promise.all(parts)).join(':') === (await client.readRootKey(RELEASE))).toBe(true);
  },

  async Uninstall(next) {
    const uninstall = next();
    await run(uninstall);
    expect(await listPods()).toEqual([]);
    await run(INSTALL);
    await waitUntilHealthy();
    await expectObjects();
    await guide.runBlocks([uninstall, next()]);
    expect(await kubectl('get', 'pvc,secret,statefulset', '-o', 'name')).toBe('');
  },

  async GitOps(next) {
    if ((await listPods()).length > 0) await guide.run('Uninstall');
    const [block, VALUES] = [next(), `${directory}/values.yaml`];
    await writeFile(VALUES, 'replicaCount: 3\n');
    await run(block, { VALUES });
    await writeObjects();
    const readState = (): Promise<unknown> =>
      Promise.all([
        listPodIds(),
        readField('statefulset/dht', '.metadata.generation'),
        readField('secret/dht-cluster', '.data.clusterId'),
      ]);
    const before = await readState();
    await run(block, { VALUES });
    expect(await readState()).toEqual(before);
  },
};

beforeAll(() => client.createNamespace());

afterEach(async () => {
  if (hostsToUncordon.size > 0) await kubectl('uncordon', ...hostsToUncordon);
  hostsToUncordon.clear();
});

afterAll(async () => {
  await client.deleteNamespace();
  if (createdDefinitions.length > 0) await kubectl('delete', 'crd', ...createdDefinitions);
  await rm(directory, { recursive: true });
});

for (const section of Object.keys(TESTED_SECTIONS) as Section[]) {
  const hooks = section === 'Recover from a failed host' ? ['DHT_TEST_NODE_KILL', 'DHT_TEST_NODE_START'] : [];
  testWithHooks(section, hooks, () => checkSection(section));
}

async function checkSection(section: Section): Promise<void> {
  if (section !== 'Install' && section !== 'GitOps' && (await listPods()).length === 0) {
    await run(INSTALL);
    await writeObjects();
  }
  const blocks = listRunnableBlocks().filter(({ heading }) => heading === section);
  let count = 0;
  await TESTS[section](() => blocks[count++]?.text ?? '');
  expect([count, blocks.length]).toEqual([TESTED_SECTIONS[section], count]);
  if (section === 'Uninstall') return;
  await waitUntilHealthy();
  await expectObjects();
}
