/** Entry point of `npm run test:release -- kube-drill`. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { exitWithUsage, parseToolArguments } from '../../support/tool-arguments.ts';
import { ROOT } from '../chart/chart-files.ts';
import { HOST_COUNT } from './drill-steps.ts';
import { runDrill } from './drill.ts';
import { buildImageArguments, IMAGE, KubeClient } from './kube-client.ts';

const PRINTED_FAILURES = 10;
const USAGE = `Usage: npm run test:release -- kube-drill -- [OPTION...]

Runs the maintenance procedures of the Kubernetes guide in random order under verified load. Needs three hosts that it
may cordon, expandable local volumes, and routable pod and Service addresses. TEST_KUBE_CONTEXT names the cluster.

  --seeds 1,2,3      odd seeds use three copies, even seeds 4+2 (default: 1 to 10)
  --loop-volumes     every second pair of seeds (3, 4, 7, 8, ...) uses small volumes that move between hosts; needs
                     root, and a cluster whose hosts all run on this machine
  --pool KEY=VALUE   use only hosts with this label, and tolerate taints with this key
  --checkout DIR     install the chart of another checkout
  --image NAME:TAG   the image to install (default: DHT_TEST_IMAGE, or the chart's)
  --objects 1000     initial objects; their rebuild must take longer than a pod takes to turn ready and stop
  --retry 10         seconds for which a request is retried; raise it if the pods are short of CPU time
  --timeout 300      seconds allowed for each procedure`;

const { values } = parseToolArguments(USAGE, {
  options: {
    seeds: { type: 'string', default: '1,2,3,4,5,6,7,8,9,10' },
    'loop-volumes': { type: 'boolean', default: false },
    pool: { type: 'string', default: '' },
    checkout: { type: 'string', default: ROOT },
    image: { type: 'string', default: IMAGE },
    objects: { type: 'string', default: '1000' },
    retry: { type: 'string', default: '10' },
    timeout: { type: 'string', default: '300' },
  },
});
if (!/^\d+(,\d+)*$/.test(values.seeds)) exitWithUsage(USAGE, '--seeds must be numbers, separated by commas');
if (!/^([^=,]+=[^=,]+)?$/.test(values.pool)) exitWithUsage(USAGE, '--pool must be KEY=VALUE');
if (!/^(.+:[^:/]+)?$/.test(values.image)) exitWithUsage(USAGE, '--image must be NAME:TAG');

const [poolKey = '', poolValue] = values.pool.split('=');
const { items: nodes } = await new KubeClient('default').core.listNode({ labelSelector: values.pool });
const hosts = nodes
  .filter(({ spec }) => (spec?.taints ?? []).every(({ key }) => key === poolKey))
  .map(({ metadata }) => metadata?.name ?? '');
if (hosts.length !== HOST_COUNT)
  exitWithUsage(USAGE, `Found ${hosts.length} schedulable hosts. Select ${HOST_COUNT} with --pool.`);
const poolArguments = [
  `--set-json=nodeSelector=${JSON.stringify({ [poolKey]: poolValue })}`,
  `--set-json=tolerations=${JSON.stringify([{ key: poolKey, operator: 'Exists' }])}`,
];

const seeds = values.seeds.split(',').map(Number);
let failedCount = 0;
for (const seed of seeds) {
  const startedAt = performance.now();
  const directory = await mkdtemp(path.join(tmpdir(), `dht-drill-${seed}-`));
  const failures = await runDrill(seed, {
    hosts,
    checkout: path.resolve(process.env['INIT_CWD'] ?? '', values.checkout),
    helmArguments: [...buildImageArguments(values.image), ...(poolKey === '' ? [] : poolArguments)],
    objectCount: Number(values.objects),
    usesLoopVolumes: values['loop-volumes'] && Math.ceil(seed / 2) % 2 === 0,
    timeoutMs: Number(values.timeout) * 1000,
    retryMs: Number(values.retry) * 1000,
    directory,
  });
  const seconds = Math.round((performance.now() - startedAt) / 1000);
  if (failures.length === 0) {
    console.log(`Seed ${seed} passed in ${seconds} s\n`);
    await rm(directory, { recursive: true });
    continue;
  }
  failedCount += 1;
  for (const failure of failures.slice(0, PRINTED_FAILURES)) console.log(failure);
  console.log(`Seed ${seed} FAILED in ${seconds} s with ${failures.length} failures; logs and status: ${directory}\n`);
}
console.log(`${seeds.length - failedCount} of ${seeds.length} drills passed`);
// Log streams may still be open.
process.exit(failedCount === 0 ? 0 : 1);
