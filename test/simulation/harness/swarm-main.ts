/**
 * `npm run sim:swarm -- --seeds N --from S --jobs J [--part registers|layouts|membership] [--twice K] [--json]`: runs
 * seeds S to S+N-1, each with its own mix of faults, in J processes; of whole nodes, or of one part alone. Prints
 * progress, every failing seed with its violations and how to replay it, and what happened how often. `--twice K` runs
 * every Kth seed of whole nodes again and compares the digests: a difference is a choice that isn't the seed's. Exit
 * code 1: a seed failed. With `--json` the last line is the totals for a program to read.
 */
import { spawn } from 'node:child_process';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { endWithUsage, toolArguments } from '../../support/tool-arguments.ts';
import { addPartTotals, PARTS, NO_PART_TOTALS, runPartSeeds, type Part, type PartTotals } from './part-swarm.ts';
import { describe } from './simulation.ts';
import { swarmRun } from './swarm-run.ts';
import type { SwarmTotals } from './swarm-summary.ts';
import { addRun, addTotals, NO_TOTALS, totalsText } from './swarm-summary.ts';
import type { WholeNodeRun } from './whole-node-run.ts';

const PROGRESS_SEEDS = 25;
/** Failing seeds after which a process gives up: more of them tell nothing new. */
const FAILED_MAX = 10;
/** Seeds of a part between two lines of progress. */
const PART_CHUNK = 1_000;

/** What a share of the seeds gave. */
interface Share {
  readonly failed: number;
  readonly totals: SwarmTotals;
  readonly part: PartTotals;
}

const NO_SHARE: Share = { failed: 0, totals: NO_TOTALS, part: NO_PART_TOTALS };

/** Runs the seeds in this process; gives the totals and how many failed. */
async function runSeeds(from: number, seeds: number, twice: number): Promise<Share> {
  let totals = NO_TOTALS;
  let failed = 0;
  let current: WholeNodeRun | null = null;
  process.on('unhandledRejection', (error) =>
    current?.abort(`a promise was rejected and nobody listened: ${describe(error)}`),
  );
  for (let seed = from; seed < from + seeds && failed < FAILED_MAX; seed++) {
    current = swarmRun({ seed, linesMax: 0, rules: ALL_RULES });
    const result = await current.run();
    const violations = [...result.violations];
    if (twice > 0 && seed % twice === 0) {
      current = swarmRun({ seed, linesMax: 0, rules: ALL_RULES });
      const again = await current.run();
      if (again.digest !== result.digest)
        violations.push(`it is not deterministic: its digests are ${result.digest} and ${again.digest}`);
    }
    totals = addRun(totals, result);
    if (violations.length > 0) {
      failed++;
      console.log(
        `seed ${seed} FAILED (replay: npm run sim -- --seed ${seed}; make it small: npm run sim -- --seed ` +
          `${seed} --shrink)`,
      );
      for (const violation of violations) console.log(`  ${violation}`);
    }
    if (totals.seeds % PROGRESS_SEEDS === 0)
      console.log(`${totals.seeds} of ${seeds} seeds from ${from} done, ${failed} failed`);
  }
  return { ...NO_SHARE, totals, failed };
}

async function runPartOnly(part: Part, from: number, seeds: number): Promise<Share> {
  let totals = NO_PART_TOTALS;
  for (let done = 0; done < seeds && totals.failed < FAILED_MAX; done += PART_CHUNK) {
    const chunk = await runPartSeeds(
      part,
      from + done,
      Math.min(PART_CHUNK, seeds - done),
      FAILED_MAX,
      (seed, violation) => {
        console.log(`seed ${seed} of ${part} FAILED\n  ${violation}`);
      },
    );
    totals = addPartTotals(totals, chunk);
    console.log(`${totals.seeds} of ${seeds} seeds of ${part} from ${from} done, ${totals.failed} failed`);
  }
  return { ...NO_SHARE, failed: totals.failed, part: totals };
}

/** Runs the seeds in processes of their own. */
async function runJobs(from: number, seeds: number, jobs: number, passedOn: readonly string[]): Promise<Share> {
  const part = Math.ceil(seeds / jobs);
  const parts = Array.from({ length: jobs }, (_, job) => ({
    from: from + job * part,
    seeds: Math.min(part, seeds - job * part),
  }));
  const shares = await Promise.all(
    parts
      .filter((share) => share.seeds > 0)
      .map(
        (share) =>
          new Promise<Share>((resolve, reject) => {
            const args = [
              import.meta.filename,
              '--from',
              String(share.from),
              '--seeds',
              String(share.seeds),
              '--jobs',
              '1',
              '--json',
              ...passedOn,
            ];
            const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
            let pending = '';
            child.stdout.setEncoding('utf8');
            child.stdout.on('data', (text: string) => {
              const lines = (pending + text).split('\n');
              pending = lines.pop() ?? '';
              for (const line of lines) {
                if (line.startsWith('{')) resolve(JSON.parse(line) as Share);
                else console.log(line);
              }
            });
            child.on('error', reject);
            child.on('close', (code) =>
              reject(new Error(`the process of seeds from ${share.from} ended with ${String(code)}`)),
            );
          }),
      ),
  );
  return shares.reduce(
    (a, b) => ({
      failed: a.failed + b.failed,
      totals: addTotals(a.totals, b.totals),
      part: addPartTotals(a.part, b.part),
    }),
    NO_SHARE,
  );
}

const USAGE = `Usage: npm run sim:swarm -- [--seeds 100] [OPTION...]

Runs many seeds, each with its own mix of faults, and prints those that fail. Exit code 1: a seed failed.

  --seeds 100       how many
  --from 1          the first
  --jobs 1          processes side by side
  --part NAME       of one part alone: ${PARTS.join(', ')}
  --twice 0         run every so many-th seed again and compare the digests; 0: none
  --json            the last line is the totals as JSON`;

const { values } = toolArguments(USAGE, {
  options: {
    seeds: { type: 'string', default: '100' },
    from: { type: 'string', default: '1' },
    jobs: { type: 'string', default: '1' },
    part: { type: 'string' },
    twice: { type: 'string', default: '0' },
    json: { type: 'boolean', default: false },
  },
});
const part = values.part === undefined ? null : PARTS.find((name) => name === values.part);
if (part === undefined) endWithUsage(USAGE, `there is no part "${String(values.part)}"; there are ${PARTS.join(', ')}`);
const [from, seeds, jobs, twice] = [
  Number(values.from),
  Number(values.seeds),
  Number(values.jobs),
  Number(values.twice),
];
const startedSeconds = process.uptime();

async function runAll(): Promise<Share> {
  if (jobs > 1)
    return await runJobs(from, seeds, jobs, [
      ...(part === null ? [] : ['--part', part as string]),
      '--twice',
      String(twice),
    ]);
  return part === null ? await runSeeds(from, seeds, twice) : await runPartOnly(part as Part, from, seeds);
}

const result = await runAll();
if (values.json) {
  console.log(JSON.stringify(result));
} else {
  const { totals } = result;
  const ran = part === null ? totals.seeds : result.part.seeds;
  console.log(
    part === null
      ? totalsText(totals)
      : `${ran} seeds of ${part}: ${Object.entries(result.part.counts)
          .map(([name, count]) => `${count} ${name}`)
          .join(', ')}`,
  );
  console.log(`${result.failed} seeds failed; ${(ran / (process.uptime() - startedSeconds)).toFixed(1)} seeds/s`);
}
process.exitCode = result.failed === 0 ? 0 : 1;
