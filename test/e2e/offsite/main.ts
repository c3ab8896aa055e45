/** `npm run test:release -- offsite`: bucket replication and the restore from its copy, with crashes on both sides. */
import { exitWithUsage, parseToolArguments } from '../../support/tool-arguments.ts';
import { OffsiteScenario } from './scenario.ts';

const USAGE = `Usage: node test/e2e/offsite/main.ts --target minio|dht [--no-faults]

Replicates a bucket to MinIO or to a second cluster while killing nodes and the target, destroys the source, restores
it into a new cluster, and compares every object. Run "npm run build" first.`;

const { values } = parseToolArguments(USAGE, {
  options: { target: { type: 'string' }, 'no-faults': { type: 'boolean' } },
});
const target =
  (['minio', 'dht'] as const).find((name) => name === values.target) ?? exitWithUsage(USAGE, 'Specify a target.');
const report = (message: string): void => console.log(`${Math.round(performance.now() / 1000)} s: ${message}`);
await new OffsiteScenario({ target, hasFaults: values['no-faults'] !== true, report }).run();
