/** The command line of the comparison. */
import { randomInt } from 'node:crypto';
import { existsSync } from 'node:fs';
import path from 'node:path';
import type { parseArgs } from 'node:util';
import { createBuild, formatSettings, ROOT } from './builds.ts';
import type { Plan } from './measure.ts';
import { createWorkloads, selectWorkloads } from './rows/workloads.ts';
import { FOLDER_KEYS, PAGE_KEYS } from './stored-objects.ts';
import { DEFAULT_TOPOLOGIES, listSystems, SYSTEM_KINDS, TOPOLOGIES } from './systems.ts';

export interface CompareOptions extends Plan {
  readonly seed: string;
  /** Where to save the results. */
  readonly jsonFile: string | undefined;
  /** Whether to update the results in the documentation. */
  readonly shouldWrite: boolean;
}

export const COMPARE_FLAGS = {
  topologies: { type: 'string', default: DEFAULT_TOPOLOGIES.join(',') },
  systems: { type: 'string' },
  rows: { type: 'string', default: 'published' },
  rounds: { type: 'string' },
  seconds: { type: 'string', default: '2' },
  seed: { type: 'string' },
  baseline: { type: 'string' },
  'server-args': { type: 'string', default: '' },
  'dht-args': { type: 'string', default: '' },
  'baseline-args': { type: 'string', default: '' },
  cold: { type: 'string' },
  json: { type: 'string' },
  write: { type: 'boolean', default: false },
} as const;

type Values = ReturnType<typeof parseArgs<{ options: typeof COMPARE_FLAGS }>>['values'];

export const COMPARE_USAGE = `Options of compare:
  --topologies LIST       a subset of ${TOPOLOGIES.join(',')} (default ${DEFAULT_TOPOLOGIES.join(',')})
  --systems LIST          a subset of ${SYSTEM_KINDS.join(',')} (default: all)
  --rows LIST             published (the default), all, or the rows below; * matches any text
  --rounds 3              number of rounds; medians are reported
  --seconds 2             duration of each measurement
  --seed TEXT             determines the sizes of the seeded rows (default: random)
  --baseline DIR          a built checkout to compare with
  --server-args=WORDS     flags and NAME=VALUE variables for the servers of both builds
  --dht-args=WORDS        the same for this build only
  --baseline-args=WORDS   the same for the baseline only
  --cold N                fill each store with N objects, and drop the page cache before each row; needs root
                          one round by default
  --json FILE             save the samples of all rounds
  --write                 update the results in docs/reference/performance*

Rows of compare:
${createWorkloads('')
  .map(({ id }) => id)
  .join(' ')
  .replace(/(.{1,110})(?: |$)/g, '  $1\n')
  .trimEnd()}`;

/** @throws If a value is invalid. */
export function parseCompareOptions(values: Values): CompareOptions {
  const coldObjects = values.cold === undefined ? undefined : Number(values.cold);
  if (coldObjects !== undefined && !(coldObjects >= FOLDER_KEYS && coldObjects % PAGE_KEYS === 0))
    throw new Error(`--cold must be a multiple of ${PAGE_KEYS}, and at least ${FOLDER_KEYS}`);
  const rounds = Number(values.rounds ?? (coldObjects === undefined ? 3 : 1));
  if (!Number.isInteger(rounds) || rounds < 1) throw new Error('--rounds must be a positive integer');
  const seconds = Number(values.seconds);
  if (!Number.isFinite(seconds) || seconds <= 0) throw new Error('--seconds must be positive');
  const seed = values.seed ?? String(randomInt(1e6));
  const workloads = selectWorkloads(createWorkloads(seed, coldObjects), values.rows.split(','));
  const systems = selectSystems(values);
  const isCustom = systems.some(({ kind, build }) => kind === 'baseline' || (build && formatSettings(build) !== ''));
  if (values.write && (isCustom || values.rows !== 'published' || coldObjects !== undefined))
    throw new Error('--write needs the published rows, without --cold, a baseline or server arguments');
  return { systems, workloads, rounds, seconds, coldObjects, seed, jsonFile: values.json, shouldWrite: values.write };
}

function selectSystems(values: Values): Plan['systems'] {
  const topologies = parseList('topologies', values.topologies, TOPOLOGIES);
  const kinds = values.systems === undefined ? SYSTEM_KINDS : parseList('systems', values.systems, SYSTEM_KINDS);
  const { baseline: checkout, 'server-args': shared } = values;
  if (checkout === undefined && (values['baseline-args'] !== '' || values.systems?.includes('baseline') === true))
    throw new Error('The baseline needs --baseline DIR');
  if (checkout !== undefined && !existsSync(path.join(checkout, 'dist/app/main.js')))
    throw new Error(`--baseline ${checkout} is not a built checkout`);
  const systems = listSystems(
    createBuild(ROOT, `${shared} ${values['dht-args']}`),
    checkout === undefined ? undefined : createBuild(checkout, `${shared} ${values['baseline-args']}`),
  ).filter((system) => kinds.includes(system.kind) && system.topologies.some((name) => topologies.includes(name)));
  if (systems.length === 0) throw new Error('None of these systems has one of these topologies');
  return systems;
}

function parseList(flag: string, text: string, allowed: readonly string[]): readonly string[] {
  const names = text.split(',');
  if (!names.every((name) => allowed.includes(name))) throw new Error(`Invalid --${flag}: ${text}`);
  return names;
}
