/** `npm run test:release -- drill`: the disaster recovery drill. */
import { mkdtemp, rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { exitWithUsage, parseToolArguments } from '../../support/tool-arguments.ts';
import { runDrill, SABOTAGES } from './drill.ts';

const USAGE = `Usage: node test/e2e/drill/main.ts [--sabotage version|copy]

Fills a cluster of five nodes, destroys it, and restores it on new addresses from snapshots. Then destroys it again, and
restores it from MinIO. Every operator command comes from docs/operations. Needs Linux, for the addresses 127.0.0.x, and
aws, mc and minio. Run "npm run build" first.

--sabotage must make the drill fail: "version" deletes a noncurrent version before the snapshots, and "copy" changes one
byte of the off-site copy.`;

const { values } = parseToolArguments(USAGE, { options: { sabotage: { type: 'string' } } });
const sabotage = SABOTAGES.find((name) => name === values.sabotage);
if (sabotage !== values.sabotage) exitWithUsage(USAGE, `Unknown sabotage "${values.sabotage}".`);
const report = (message: string): void => console.log(`${Math.round(performance.now() / 1000)} s: ${message}`);
const directory = await mkdtemp(path.join(os.tmpdir(), 'dht-drill-'));
report(`working in ${directory}, which is kept if the drill fails`);
await runDrill({ directory, sabotage, report });
await rm(directory, { recursive: true });
report('the drill passed');
