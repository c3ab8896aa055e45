/**
 * Checks the file of a history: `npm run histories:check -- FILE.jsonl`. Exit code 0: as promised, 1: not, 2: no
 * history.
 */
import { readFileSync } from 'node:fs';
import { endWithUsage, toolArguments } from '../../support/tool-arguments.ts';
import { checkHistory } from './history-check.ts';
import { parseHistory, type HistoryLine } from './history-file.ts';

const USAGE = 'Usage: npm run histories:check -- FILE.jsonl';

const {
  positionals: [file],
} = toolArguments(USAGE, { allowPositionals: true });
if (file === undefined) endWithUsage(USAGE, 'which history?');
let lines: HistoryLine[];
try {
  lines = parseHistory(readFileSync(file, 'utf8'));
} catch (error) {
  console.error(`${file}: ${error instanceof Error ? error.message : String(error)}`);
  process.exit(2);
}
const { keys, operations, wrong } = checkHistory(lines);
for (const text of wrong) console.error(text);
console.log(
  `${operations} operations on ${keys} keys: ` +
    `${wrong.length === 0 ? 'linearizable, nothing lost, nothing back from the dead' : `${wrong.length} violations`}`,
);
process.exit(wrong.length === 0 ? 0 : 1);
