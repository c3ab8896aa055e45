/**
 * Entry point of `npm run sim:explore`. Model checks small configurations (scopes) of the register and layout Paxos
 * protocols, and prints state counts, throughput and the trace of any violation.
 */
import { search } from './explorer/search.ts';
import { parseToolArguments } from '../../support/tool-arguments.ts';
import { LARGE_TARGETS, SMALL_TARGETS, type SearchTarget } from './explorer/targets.ts';

/** Close to the practical size limit of a JavaScript Set. */
const MAX_STATES = 12_000_000;

function explore(
  { name, createSpace }: SearchTarget,
  statesMax: number,
): { readonly states: number; readonly seconds: number; readonly isPassing: boolean } {
  const start = process.hrtime.bigint();
  const { states, transitions, depth, isComplete, violation } = search(createSpace(), statesMax);
  const seconds = Number(process.hrtime.bigint() - start) / 1e9;
  const status = isComplete ? 'complete' : violation === null ? 'INCOMPLETE' : 'stopped';
  console.log(
    `${name}: ${states} states, ${transitions} transitions, depth ${depth}, ${status}, ${seconds.toFixed(1)} s, ` +
      `${Math.round(states / seconds)} states/s`,
  );
  if (violation !== null)
    console.log(
      [`  VIOLATION: ${violation.message}`, ...violation.trace.map((action, i) => `  ${i + 1}. ${action}`)].join('\n'),
    );
  return { states, seconds, isPassing: violation === null };
}

const USAGE = `Usage: npm run sim:explore -- [OPTION...]

Exhaustively searches small register and layout Paxos scopes. Exits with code 1 on a violation.
  --large            include the large scopes (takes minutes)
  --only TEXT        search only scopes whose name contains TEXT
  --states ${MAX_STATES}  maximum states per scope`;

const { values } = parseToolArguments(USAGE, {
  options: {
    large: { type: 'boolean', default: false },
    only: { type: 'string', default: '' },
    states: { type: 'string', default: String(MAX_STATES) },
  },
});
const targets = [...SMALL_TARGETS, ...(values.large ? LARGE_TARGETS : [])].filter(({ name }) =>
  name.includes(values.only),
);
const results = targets.map((target) => explore(target, Number(values.states)));
const states = results.reduce((sum, result) => sum + result.states, 0);
const seconds = results.reduce((sum, result) => sum + result.seconds, 0);
console.log(
  `${results.length} scopes, ${states} states, ${seconds.toFixed(1)} s, ${Math.round(states / seconds)} states/s ` +
    `on one core, ${results.filter(({ isPassing }) => !isPassing).length} with a violation`,
);
process.exitCode = results.every(({ isPassing }) => isPassing) ? 0 : 1;
