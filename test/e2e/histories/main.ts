/** Entry point of `npm run histories`. See docs/internals/history-checking.md. */
import { readFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { CODE_SYNTAX, getCodeWidth, parseCode } from '../../../src/common/domain/bodies/erasure-code.ts';
import { exitWithUsage, parseToolArguments } from '../../support/tool-arguments.ts';
import { checkHistory } from './history-check.ts';
import { parseHistory, type HistoryLine } from './history-file.ts';
import { runHistory } from './history-run.ts';
import { APIS } from './target.ts';

const USAGE = `Usage: npm run histories -- [OPTION...]

Records client operations against a local cluster under faults and checks the history for linearizability.
Exits with 1 on a violation, and with 2 on invalid arguments or an unreadable history.

  --api s3               s3 (signed requests to a versioned bucket) or v1 (the native API)
  --seconds 60           duration of fault injection
  --seed 1               seed for faults and operations
  --nodes 5              initial cluster size
  --code K+M             erasure code
  --clients 8            concurrent clients
  --file FILE            where to write the history
  --entry-point SCRIPT   alternative entry point for the nodes
  --check FILE           check an existing history instead of recording one`;

const { values } = parseToolArguments(USAGE, {
  options: {
    api: { type: 'string', default: 's3' },
    seconds: { type: 'string', default: '60' },
    seed: { type: 'string', default: '1' },
    nodes: { type: 'string', default: '5' },
    code: { type: 'string' },
    clients: { type: 'string', default: '8' },
    file: { type: 'string' },
    'entry-point': { type: 'string' },
    check: { type: 'string' },
  },
});

function checkFile(file: string): readonly string[] {
  let lines: HistoryLine[];
  try {
    lines = parseHistory(readFileSync(file, 'utf8'));
  } catch (error) {
    console.error(`${file}: ${error instanceof Error ? error.message : String(error)}`);
    process.exit(2);
  }
  const { keys, operations, violations } = checkHistory(lines);
  console.log(`Checked ${operations} operations on ${keys} keys.`);
  return violations;
}

async function recordAndCheck(): Promise<readonly string[]> {
  const entryPoint = values['entry-point'];
  const nodes = Number(values.nodes);
  const code = values.code === undefined ? undefined : parseCode(values.code);
  if (code === null) exitWithUsage(USAGE, `--code must be ${CODE_SYNTAX}`);
  const minNodes = code === undefined ? 3 : getCodeWidth(code);
  if (!(nodes >= minNodes)) exitWithUsage(USAGE, `--nodes must be at least ${minNodes}`);
  const { violations, summary, historyFile } = await runHistory({
    api: APIS.find((api) => api === values.api) ?? exitWithUsage(USAGE, '--api must be s3 or v1'),
    seed: Number(values.seed),
    seconds: Number(values.seconds),
    nodes,
    code,
    clients: Number(values.clients),
    file: values.file ?? path.join(os.tmpdir(), `dht-history-${values.seed}.jsonl`),
    environment: entryPoint === undefined ? {} : { CHAOS_ENTRY_POINT: path.resolve(entryPoint) },
    keepsDataOnFailure: true,
    print: console.log,
  });
  for (const line of summary) console.log(line);
  console.log(`History: ${historyFile}`);
  return violations;
}

const violations = values.check === undefined ? await recordAndCheck() : checkFile(values.check);
for (const violation of violations) console.error(`VIOLATION: ${violation}`);
console.log(
  violations.length === 0 ? 'Linearizable; no lost writes or resurrected deletes.' : `${violations.length} violations`,
);
process.exit(violations.length === 0 ? 0 : 1);
