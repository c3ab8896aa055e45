/**
 * The product's S3 (src/model/objects) on random seeds, over registers in memory: several nodes,
 * steps in any order, answers that
 * are lost, writes that take effect late, and nodes that die at any step. When all that is over, every key has to be as
 * some order of the operations leaves it, and after some hours nothing may be left that no object needs.
 */
import { cursorText } from '../../../../src/common/domain/list-cursor.ts';
import type { Rules } from '../../../../src/common/domain/rules.ts';
import type { ObjectService, PutOutcome, DeleteOutcome } from '../../../../src/common/domain/object-operation.ts';
import { ObjectStore } from '../../../../src/model/objects/object-store.ts';
import type { SweeperOptions } from '../../../../src/model/objects/sweeper.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { checkLinearizability } from '../checkers/linearizability.ts';
import { Lifeline } from '../lifeline.ts';
import type { SeedReport } from '../memory/register-run.ts';
import { ProcessClock } from '../process-clock.ts';
import { SimLog } from '../sim-log.ts';
import { between, chance, pick, type SimRandom } from '../sim-random.ts';
import { Simulation } from '../simulation.ts';
import { S3Workload, type S3Entries, type S3Entry } from './s3-workload.ts';
import { S3_MODEL } from './version-model.ts';

const NODES = 3;
const HOUR_MS = 3600_000;
/** Longer than any operation takes here, far shorter than a run. */
const QUICK_SWEEPS: Omit<SweeperOptions, 'waitingMax'> = { graceMs: 3_000, walkMs: 700 };
const SLOW_SWEEPS: Omit<SweeperOptions, 'waitingMax'> = { graceMs: HOUR_MS, walkMs: 3 * HOUR_MS };
/** Virtual milliseconds after which every leftover has been swept: parts that nobody named wait for a day. */
const SWEPT_MS = 40 * HOUR_MS;
const SEARCH_STEPS_MAX = 2_000_000;

/** Chances of one step. */
interface StepFaults {
  readonly isRefused: number;
  readonly isUnknown: number;
}

interface Process extends S3Entry {
  readonly lifeline: Lifeline;
  readonly onDeath: () => void;
}

export async function runS3(seed: number, rules: Rules): Promise<SeedReport> {
  const sim = new Simulation({ seed, linesMax: 0, durationMsMax: 100 * HOUR_MS, eventsMax: 2_000_000 });
  const run = new S3Run(sim, rules);
  const { violations } = await sim.run(() => run.main());
  return { seed, violation: violations[0] ?? null, counts: Object.fromEntries(run.counts()) };
}

export class S3Run {
  readonly #sim: Simulation;
  readonly #rules: Rules;
  readonly #registers = new MemoryObjects();
  readonly #workload: S3Workload;
  readonly #random: SimRandom;
  #processes: Process[] = [];
  #faults: StepFaults = { isRefused: 0, isUnknown: 0 };
  #lives = 0;
  #crashes = 0;

  constructor(sim: Simulation, rules: Rules) {
    this.#sim = sim;
    this.#rules = rules;
    this.#random = sim.random.fork('run');
    this.#workload = new S3Workload(
      {
        clock: sim.clock,
        random: sim.random.fork('clients'),
        entries: () => this.#processes,
        note: (who, text) => sim.note(who, text),
        fail: (violation) => sim.fail(violation),
      },
      { clients: 4, operationsPerClient: 10, thinkMsMax: 150, bodyBytes: [0, 10, 100, 5_000] },
    );
  }

  counts(): ReadonlyMap<string, number> {
    return new Map([['crashes', this.#crashes], ...this.#workload.counts]);
  }

  async main(): Promise<void> {
    const { clock } = this.#sim;
    this.#processes = Array.from({ length: NODES }, () => this.#start(QUICK_SWEEPS));
    await this.#workload.prepare();
    this.#faults = {
      isRefused: pick(this.#random, [0, 0.01, 0.05]),
      isUnknown: pick(this.#random, [0, 0.01, 0.05]),
    };
    let isOver = false;
    await Promise.all([
      this.#crashAll(pick(this.#random, [Infinity, 1_500, 400]), () => isOver),
      this.#workload.run().then(() => {
        isOver = true;
      }),
    ]);
    this.#faults = { isRefused: 0, isUnknown: 0 };
    for (const process of this.#processes) this.#kill(process);
    this.#processes = Array.from({ length: NODES }, () => this.#start(SLOW_SWEEPS));
    // Until nobody can be completing an upload any more.
    await clock.sleep(100_000);
    await this.#workload.look();
    await this.#workload.abortUploads();
    await clock.sleep(SWEPT_MS);
    await this.#workload.look();
    for (const name of await this.#workload.leftovers()) this.#sim.fail(`nothing needs ${name}, and it stays`);
    for (const process of this.#processes) this.#kill(process);
    const wrong = explain(this.#workload.history());
    if (wrong !== null) this.#sim.fail(wrong);
  }

  async #crashAll(everyMs: number, isOver: () => boolean): Promise<void> {
    while (everyMs !== Infinity && !isOver()) {
      await this.#sim.clock.sleep(between(this.#random, 0, 2 * everyMs));
      const victim = pick(this.#random, this.#processes);
      this.#kill(victim);
      this.#crashes++;
      this.#processes = this.#processes.map((process) => (process === victim ? this.#start(QUICK_SWEEPS) : process));
    }
  }

  #kill({ name, lifeline, onDeath }: Process): void {
    this.#sim.note(name, 'dies');
    lifeline.cut();
    onDeath();
  }

  #start(sweeper: Omit<SweeperOptions, 'waitingMax'>): Process {
    const { clock } = this.#sim;
    const name = `process ${++this.#lives}`;
    const lifeline = new Lifeline(clock);
    const random = this.#sim.random.fork(name);
    const { promise: died, resolve: onDeath } = Promise.withResolvers<void>();
    const store = new ObjectStore(
      {
        registers: this.#registersOf(lifeline, random.fork('steps')),
        clock: new ProcessClock(clock, lifeline, { skewMs: 0 }),
        random: random.fork('store'),
        log: new SimLog((_level, text) => this.#sim.note(name, text), {}),
        owns: () => true,
        sealer: { seal: (text) => Promise.resolve(text), open: (text) => Promise.resolve(text) },
        rules: this.#rules,
      },
      { sweeper: { ...sweeper, waitingMax: 1_000 }, lifecycle: { walkMs: 1_000 * HOUR_MS, dayMs: 24 * HOUR_MS } },
    );
    store.start();
    return { name, store, died, lifeline, onDeath };
  }

  /** The registers as one process reaches them: each operation takes its time, before and after it takes effect. */
  #registersOf(lifeline: Lifeline, random: SimRandom): ObjectService {
    const { clock } = this.#sim;
    const registers = this.#registers;
    const pause = (): Promise<void> =>
      new Promise((resolve) => {
        clock.after(between(random, 0, 15), () => {
          lifeline.deliver(resolve);
        });
      });
    const read = async <T>(run: () => Promise<T>, failed: T): Promise<T> => {
      await pause();
      registers.nowMs = clock.wallNow();
      const outcome = chance(random, this.#faults.isRefused) ? failed : await run();
      await pause();
      return outcome;
    };
    const write = async <T>(name: string, run: () => Promise<T>): Promise<T | typeof REFUSED | typeof UNKNOWN> => {
      await pause();
      registers.nowMs = clock.wallNow();
      if (chance(random, this.#faults.isRefused)) return REFUSED;
      if (!chance(random, this.#faults.isUnknown)) {
        const outcome = await run();
        await pause();
        return outcome;
      }
      const end = pick(random, ['never', 'now', 'later']);
      if (end === 'now') await run();
      if (end === 'later') {
        // One replica has it, and the next round takes it over if nothing else was chosen.
        const before = registers.registers.get(name);
        clock.after(between(random, 0, 500), () => {
          if (registers.registers.get(name) === before) void run();
        });
      }
      await pause();
      return UNKNOWN;
    };
    const unavailable = { kind: 'unavailable', ...NO_QUORUM } as const;
    return {
      get: (request) => read(() => registers.get(request), unavailable),
      list: (request) => {
        const isFirstPage = request.cursor === null && (request.from ?? null) === null;
        const page = isFirstPage && chance(random, 0.2) ? TIMED_OUT_PAGE : null;
        return read(async () => page ?? (await registers.list(request)), { kind: 'failed', ...NO_QUORUM });
      },
      put: (request) => write<PutOutcome>(request.name, () => registers.put(request)),
      putStream: async (request) => {
        const { source } = request;
        const pieces: Buffer[] = [];
        for (let piece = await source.next(); piece !== null; piece = await source.next())
          pieces.push(Buffer.from(piece));
        const again = (): { next: () => Promise<Buffer | null> } => {
          const left = [...pieces];
          return { next: () => Promise.resolve(left.shift() ?? null) };
        };
        return write<PutOutcome>(request.name, () => registers.putStream({ ...request, source: again() }));
      },
      amend: (request) => write<PutOutcome>(request.name, () => registers.amend(request)),
      delete: (request) => write<DeleteOutcome>(request.name, () => registers.delete(request)),
    };
  }
}

/** Null: some order of each key's operations gives what clients saw. */
export function explain(history: S3Entries): string | null {
  const verdict = checkLinearizability(history, S3_MODEL, SEARCH_STEPS_MAX);
  if (verdict.kind === 'linearizable') return null;
  if (verdict.kind === 'undecided') return `the history of "${verdict.key}" is too tangled to decide`;
  const text = ({ client, op, result }: (typeof verdict.stuck)[number]): string =>
    `${client}: ${JSON.stringify(op)} -> ${JSON.stringify(result)}`;
  return (
    `no order of its operations explains "${verdict.key}": after ${verdict.prefix.length} none of these can ` +
    `follow: ${verdict.stuck.map(text).join('; ')}`
  );
}

/** A listing that reached its deadline among tombstones. The cursor precedes every name. */
const TIMED_OUT_PAGE = {
  kind: 'page',
  objects: [],
  commonPrefixes: [],
  cursor: cursorText({ kind: 'name', text: '\0' }),
} as const;
const NO_QUORUM = { code: 'DHT_ERR_NO_QUORUM', detail: 'replicas are down' } as const;
const REFUSED = { kind: 'not-applied', ...NO_QUORUM } as const;
const UNKNOWN = { kind: 'unknown', code: 'DHT_ERR_OUTCOME_UNKNOWN', detail: 'replicas are down' } as const;
