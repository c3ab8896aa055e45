/** Reports what small requests cost with codes of several widths. It runs in the simulator, so it is reproducible. */
import { assertDefined } from '../../src/common/domain/errors/assert.ts';
import { getCodeWidth, parseCode } from '../../src/common/domain/bodies/erasure-code.ts';
import { measureCosts, type Costs } from '../simulation/budgets/measure-costs.ts';

const CODES = ['2+2', '5+4', '12+4'];
const SIZES = { '4 KiB': 4 * 1024, '64 KiB': 64 * 1024 };

/** Prints a Markdown table with one column per code, each on as many nodes as it has shards. */
export async function runCodeCostsBench(): Promise<void> {
  const columns: ReadonlyMap<string, Costs>[] = [];
  for (const text of CODES) {
    const code = assertDefined(parseCode(text), 'a code');
    columns.push(await measureCosts(getCodeWidth(code), code, SIZES));
  }
  console.log(`| Messages / fsyncs / KiB between nodes | ${CODES.join(' | ')} |\n|---|${'--:|'.repeat(CODES.length)}`);
  for (const label of columns[0]?.keys() ?? []) {
    const cells = columns.map((column) => formatCosts(assertDefined(column.get(label), label)));
    console.log(`| ${label} | ${cells.join(' | ')} |`);
  }
}

function formatCosts(costs: Costs): string {
  const sum = (amounts: ReadonlyMap<string, number>): number => amounts.values().reduce((a, b) => a + b, 0);
  const amounts = [sum(costs['peer messages']), sum(costs.syncs), costs.peerBytes / 1024];
  return amounts.map((amount) => Number(amount.toFixed(amount < 10 ? 1 : 0))).join(' / ');
}
