/**
 * Entry point of `npm run chaos:cluster`. Runs chaos scenarios on Kubernetes while the test oracle (oracle.ts) checks
 * consistency, availability and resource leaks.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, mkdtemp, writeFile } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { VersionApi } from '@kubernetes/client-node';
import { findK6 } from '../../../loadtest/runner/k6-binary.ts';
import { formatCode } from '../../../src/common/domain/bodies/erasure-code.ts';
import { APIS } from '../histories/target.ts';
import { IMAGE, KubeClient, findMissingPrerequisite } from '../../deploy/kube/kube-client.ts';
import { sendRequest, setBearerToken } from '../../support/retrying-load.ts';
import { exitWithUsage, parseToolArguments } from '../../support/tool-arguments.ts';
import { KILL_METHOD_TEXT } from './cluster-kill.ts';
import { KubernetesCluster } from './kubernetes-cluster.ts';
import { findMissingHooks, listClusterScenarios, type ClusterScenario } from './cluster-scenarios.ts';
import { K6Load } from './k6-load.ts';
import { runScenario, type OracleResult } from './oracle.ts';
import { PodWatch } from './pod-watch.ts';
import { summarizeRun, renderChaosReport, type ScenarioResult } from './report.ts';
import { CHAOS_CODE } from './scenario.ts';

/** The removal delay is short, so that a node killed while leaving is removed before the scenario times out. */
const HELM_VALUES: readonly string[] = ['membership.reapAfterSeconds=60'];
/** Long enough to remove a node that was killed while leaving and to re-replicate its data. */
const HEALTHY_TIMEOUT_MS = 420_000;

const USAGE = `Usage: npm run chaos:cluster -- --scenario NAME [OPTION...]
       npm run chaos:cluster -- --random [--minutes 10] [OPTION...]
       npm run chaos:cluster -- --list

Installs the chart in a new namespace of the context that TEST_KUBE_CONTEXT names, and runs scenarios against it. The
namespace is deleted if all scenarios pass. Exits with code 1 if a check fails, and with code 2, before running
anything, if a requested scenario cannot run.

  --scenario NAME   may be repeated
  --release NAME --namespace NAME   use an existing release, and keep it
  --api s3          s3: signed requests to a versioned bucket; v1: the native API
  --coded           use the erasure code 2+1, and larger bodies; an existing release may have any code
  --seed 1          seed for the random choices
  --clients 8       number of clients whose history is checked
  --kills 10        number of kills in the kill-pod scenario
  --k6              also generate and verify load with k6
  --k6-rate 20      k6's requests per second; it does not slow down for an overloaded cluster
  --busy            the host is busy: report timing and availability violations without failing
  --port-forward    connect through the API server; automatic if pod addresses are not routable; implies --busy
  --directory DIR   for histories, logs and the report; created if necessary

Optional environment variables; see test/e2e/chaos/README.md:
  DHT_TEST_IMAGE            the image to install (default: the chart's)
  DHT_TEST_CONTAINER_KILL   a program that sends SIGKILL to a container (default: through the Kubernetes API)
  TOKEN                     ACCESS_KEY:SECRET_KEY for an existing release (default: its root key)`;

const { values } = parseToolArguments(USAGE, {
  options: {
    scenario: { type: 'string', multiple: true },
    random: { type: 'boolean', default: false },
    minutes: { type: 'string', default: '10' },
    coded: { type: 'boolean', default: false },
    seed: { type: 'string', default: '1' },
    clients: { type: 'string', default: '8' },
    kills: { type: 'string', default: '10' },
    api: { type: 'string', default: 's3' },
    busy: { type: 'boolean', default: false },
    'port-forward': { type: 'boolean', default: false },
    directory: { type: 'string' },
    k6: { type: 'boolean', default: false },
    'k6-rate': { type: 'string', default: '20' },
    release: { type: 'string' },
    namespace: { type: 'string' },
    list: { type: 'boolean', default: false },
  },
});
for (const name of ['minutes', 'clients', 'kills', 'k6-rate'] as const)
  if (!(Number(values[name]) > 0)) exitWithUsage(USAGE, `--${name} must be a positive number`);
const api = APIS.find((name) => name === values.api) ?? exitWithUsage(USAGE, '--api must be s3 or v1');
const isCoded = values.coded;
const minutes = Number(values.minutes);
const allScenarios = listClusterScenarios(minutes, Number(values.kills));
if (values.list) {
  for (const { number, name, description, hooks } of allScenarios)
    console.log(
      `${String(number).padStart(2)}  ${name.padEnd(22)} ` +
        `${description}${hooks.length > 0 ? ` (needs ${hooks.join(', ')})` : ''}`,
    );
  process.exit(0);
}
const ownsRelease = values.release === undefined;
const reason = ownsRelease ? findMissingPrerequisite() : null;
if (reason !== null) fail(reason);
const selected = [...(values.scenario ?? []), ...(values.random ? ['random'] : [])].map(
  (name) => allScenarios.find((scenario) => scenario.name === name) ?? fail(`Unknown scenario "${name}"; see --list.`),
);
if (selected.length === 0) fail('Specify --scenario NAME or --random.');
for (const scenario of selected)
  if (findMissingHooks(scenario).length > 0)
    fail(`${scenario.name} cannot run: set ${findMissingHooks(scenario).join(' and ')} (see test/e2e/chaos/README.md)`);
if (!ownsRelease && values.namespace === undefined) fail('--release needs --namespace');
const k6 = values.k6 ? findK6(process.env) : null;
if (k6?.kind === 'missing') fail(k6.reason);
const k6Program = k6?.program ?? null;

const seed = Number(values.seed);
const directory = values.directory ?? (await mkdtemp(path.join(os.tmpdir(), 'dht-chaos-')));
await mkdir(directory, { recursive: true });
const release = values.release ?? 'dht';
const client = createClient(values.namespace ?? `dht-chaos-${randomBytes(3).toString('hex')}`);
const { gitVersion } = await client.config
  .makeApiClient(VersionApi)
  .getCode()
  .catch((error: unknown) => fail(`Cannot reach the cluster: ${String(error)}`));
const setupText = `Kubernetes ${gitVersion}, namespace ${client.namespace}${IMAGE === '' ? '' : `, image ${IMAGE}`}`;
const startedAt = new Date().toISOString();
const results: ScenarioResult[] = [];
console.log(`${setupText}; seed ${seed}; histories and logs in ${directory}`);

if (ownsRelease) await client.createNamespace();
const replicas = ownsRelease ? (selected[0]?.replicas ?? 3) : (await client.listPods(release)).length;
if (replicas === 0) fail(`Release ${release} has no pods in namespace ${client.namespace}`);
const helmValues = [...HELM_VALUES, ...(isCoded ? [`cluster.code=${formatCode(CHAOS_CODE)}`] : [])];
const cluster = new KubernetesCluster(client, release, replicas, helmValues, values['port-forward']);
if (ownsRelease) await cluster.install();
else await cluster.watch();
// Tunnels through the API server add latency and failures of their own.
const enforcesTiming = !values.busy && !cluster.usesPortForward;
const route = cluster.usesPortForward ? 'pods reached by port forwarding' : 'pods reached directly';
console.log(`${route}; timing limits are ${enforcesTiming ? '' : 'not '}enforced`);
const token = process.env['TOKEN'] ?? (await client.readRootKey(release));
if (token !== '') setBearerToken(token);
if ((await sendRequest('GET', `${cluster.serviceUrl}/v1/objects?limit=1`)).status === 401)
  fail('The release requires authentication: set TOKEN to ACCESS_KEY:SECRET_KEY');
for (const scenario of selected) {
  console.log(`\n${scenario.number} ${scenario.name}, seed ${seed}: ${scenario.description}`);
  const outcome = await runOnCluster(scenario);
  results.push({ kind: 'ran', outcome, dataLocation: directory });
  for (const line of outcome.summary) console.log(`  ${line}`);
  console.log(outcome.violations.length === 0 ? '  passed' : `  ${outcome.violations.length} violations`);
}
const file = path.join(directory, 'report.md');
await writeFile(
  file,
  renderChaosReport(
    {
      startedAt,
      command: `npm run chaos:cluster -- ${process.argv.slice(2).join(' ')}`,
      driver: `${setupText}, ${route}`,
    },
    results,
  ),
);
const { text, exitCode } = summarizeRun(results);
console.log(`\nReport: ${file}`);
const keepData = !ownsRelease || exitCode !== 0;
const location = await cluster.stop(keepData);
if (keepData) console.log(`Kept ${location}`);
console.log(text);
process.exit(exitCode);

/** Runs a scenario under the oracle, with concurrent k6 load if requested. */
async function runOnCluster(scenario: ClusterScenario): Promise<OracleResult> {
  if (ownsRelease && cluster.replicas !== scenario.replicas) await cluster.scale(scenario.replicas);
  await cluster.waitUntilHealthy(HEALTHY_TIMEOUT_MS);
  const url = (): string => cluster.serviceUrl;
  const k6Directory = path.join(directory, `k6-${scenario.name}`);
  const requestsPerSecond = Number(values['k6-rate']);
  const k6Load =
    k6Program === null
      ? null
      : await K6Load.begin({ program: k6Program, url, api, token, isCoded, requestsPerSecond, directory: k6Directory });
  cluster.killMethods.clear();
  const watch = await PodWatch.start(client, release, path.join(directory, `logs-${scenario.name}`));
  cluster.setPodWatch(watch);
  const outcome = await runScenario(
    cluster,
    // Stop k6 before the oracle counts open files, or its connections would look like a leak.
    {
      ...scenario,
      requiredCapabilities: [],
      steps: (_cluster, context) => scenario.steps(cluster, context).finally(() => k6Load?.stop()),
    },
    {
      api,
      isCoded,
      ...(token !== '' && { token }),
      enforcesTiming,
      seed,
      clients: Number(values.clients),
      directory,
      healthyTimeoutMs: HEALTHY_TIMEOUT_MS,
      keyPrefix: `chaos-${scenario.name}-${Date.now().toString(36)}-`,
      print: console.log,
    },
  );
  await watch.stop();
  const load = (await k6Load?.check()) ?? { violations: [], summary: [] };
  for (const line of load.violations) console.error(`VIOLATION: ${line}`);
  const exits = [...watch.exitCounts].map(([code, count]) => `${code}: ${count}`).join(', ');
  return {
    ...outcome,
    violations: [...outcome.violations, ...load.violations],
    summary: [
      ...outcome.summary,
      ...[...cluster.killMethods].map((method) => `kill method: ${KILL_METHOD_TEXT[method]}`),
      `container exits by code: ${exits === '' ? 'none' : exits}`,
      ...load.summary,
    ],
  };
}

function createClient(namespace: string): KubeClient {
  try {
    return new KubeClient(namespace);
  } catch (error) {
    return fail(String(error));
  }
}

function fail(message: string): never {
  console.error(message);
  process.exit(2);
}
