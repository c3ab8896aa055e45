/**
 * Histories of real processes: a five-node ring on loopback, each connection between nodes through a proxy, clients
 * that record what they see, and a nemesis that kills, stops, cuts, wipes, joins and leaves.
 *
 *   npm run histories -- [--api s3] [--seconds 60] [--seed 1] [--nodes 5] [--clients 8] [--file history.jsonl]
 *
 * Exit code 1 when anything isn't as promised. The faults and the clients' choices follow from the seed, their timing
 * doesn't: what a run found is in its file, which `npm run histories:check` reads again.
 */
import os from 'node:os';
import path from 'node:path';
import { endWithUsage, toolArguments } from '../../support/tool-arguments.ts';
import { runHistory } from './history-run.ts';
import { APIS } from './target.ts';

const USAGE = `Usage: npm run histories -- [OPTION...]

Runs a ring of real processes under faults and checks what its clients saw. Exit code 1: anything isn't as promised.

  --api s3          s3: signed requests to a versioned bucket; v1: the native API
  --seconds 60      how long
  --seed 1          what faults and choices follow from
  --nodes 5         nodes of the ring
  --clients 8       clients
  --file FILE       for the history, which npm run histories:check reads again
  --entry-point SCRIPT   another program for the nodes`;

const { values } = toolArguments(USAGE, {
  options: {
    api: { type: 'string', default: 's3' },
    seconds: { type: 'string', default: '60' },
    seed: { type: 'string', default: '1' },
    nodes: { type: 'string', default: '5' },
    clients: { type: 'string', default: '8' },
    file: { type: 'string' },
    'entry-point': { type: 'string' },
  },
});
const file = values.file ?? path.join(os.tmpdir(), `dht-history-${values.seed}.jsonl`);
const { wrong, summary } = await runHistory({
  api: APIS.find((api) => api === values.api) ?? endWithUsage(USAGE, '--api must be s3 or v1'),
  seed: Number(values.seed),
  seconds: Number(values.seconds),
  nodes: Number(values.nodes),
  clients: Number(values.clients),
  file,
  entryPoint: values['entry-point'] === undefined ? null : path.resolve(values['entry-point']),
  isKeptWhenWrong: true,
  print: (line) => {
    console.log(line);
  },
});
for (const line of summary) console.log(line);
for (const text of wrong) console.error(`WRONG: ${text}`);
console.log(`the history is in ${file}`);
console.log(
  wrong.length === 0 ? 'Linearizable, nothing lost, nothing back from the dead.' : `${wrong.length} violations`,
);
process.exit(wrong.length === 0 ? 0 : 1);
