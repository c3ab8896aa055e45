/**
 * Randomized simulation of the S3 object layer (src/model/objects) over an in-memory key-value store, whose entries are
 * called registers. It covers several nodes, arbitrary interleavings, lost replies, late writes, and crashes at any
 * step. Each key's history must be linearizable, and garbage collection must eventually remove every orphaned register.
 */
import { encodeCursor } from '../../../../src/common/domain/list-cursor.ts';
import type { Rules } from '../../../../src/common/domain/rules.ts';
import type { ObjectService, PutOutcome, DeleteOutcome } from '../../../../src/common/domain/object-operation.ts';
import { ObjectModel } from '../../../../src/model/objects/object-model.ts';
import type { PartGcOptions } from '../../../../src/model/objects/garbage-collector.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { checkLinearizability } from '../checkers/linearizability.ts';
import { ProcessGate } from '../process-gate.ts';
import type { SeedReport } from '../memory/register-run.ts';
import { ProcessClock } from '../process-clock.ts';
import { SimLog } from '../sim-log.ts';
import { between, chance, pick, type SimRandom } from '../sim-random.ts';
import { Simulation } from '../simulation.ts';
import { S3Workload, type S3History, type S3Endpoint } from './s3-workload.ts';
import { S3_MODEL } from './version-model.ts';

const NODES = 3;
const HOUR_MS = 3600_000;
/** The GC grace period is longer than any operation but much shorter than a run. */
const FAST_GC: Omit<PartGcOptions, 'waitingMax'> = { graceMs: 3_000, scanIntervalMs: 700 };
const SLOW_GC: Omit<PartGcOptions, 'waitingMax'> = { graceMs: HOUR_MS, scanIntervalMs: 3 * HOUR_MS };
/** Virtual milliseconds until all garbage is collected. Unreferenced parts are kept for a day. */
const GC_COMPLETE_MS = 40 * HOUR_MS;
const MAX_SEARCH_STEPS = 2_000_000;

/** Fault probabilities per register operation. */
interface FaultRates {
  readonly rejectRate: number;
  readonly unknownRate: number;
}

interface Process extends S3Endpoint {
  readonly gate: ProcessGate;
  readonly onExit: () => void;
}

export async function runS3Simulation(seed: number, rules: Rules): Promise<SeedReport> {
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
  #faults: FaultRates = { rejectRate: 0, unknownRate: 0 };
  #startCount = 0;
  #crashCount = 0;

  constructor(sim: Simulation, rules: Rules) {
    this.#sim = sim;
    this.#rules = rules;
    this.#random = sim.random.fork('run');
    this.#workload = new S3Workload(
      {
        clock: sim.clock,
        random: sim.random.fork('clients'),
        endpoints: () => this.#processes,
        note: (source, text) => sim.note(source, text),
        fail: (violation) => sim.fail(violation),
      },
      { clients: 4, operationsPerClient: 10, thinkMsMax: 150, bodyBytes: [0, 10, 100, 5_000] },
    );
  }

  counts(): ReadonlyMap<string, number> {
    return new Map([['crashes', this.#crashCount], ...this.#workload.counts]);
  }

  async main(): Promise<void> {
    const { clock } = this.#sim;
    this.#processes = Array.from({ length: NODES }, () => this.#startProcess(FAST_GC));
    await this.#workload.prepare();
    this.#faults = {
      rejectRate: pick(this.#random, [0, 0.01, 0.05]),
      unknownRate: pick(this.#random, [0, 0.01, 0.05]),
    };
    let isWorkloadDone = false;
    await Promise.all([
      this.#crashPeriodically(pick(this.#random, [Infinity, 1_500, 400]), () => isWorkloadDone),
      this.#workload.run().then(() => {
        isWorkloadDone = true;
      }),
    ]);
    this.#faults = { rejectRate: 0, unknownRate: 0 };
    for (const process of this.#processes) this.#kill(process);
    this.#processes = Array.from({ length: NODES }, () => this.#startProcess(SLOW_GC));
    // Wait until no CompleteMultipartUpload can still be in flight.
    await clock.sleep(100_000);
    await this.#workload.inspectAll();
    await this.#workload.abortUploads();
    await clock.sleep(GC_COMPLETE_MS);
    await this.#workload.inspectAll();
    for (const name of await this.#workload.findOrphans())
      this.#sim.fail(`orphaned register ${name} was never collected`);
    for (const process of this.#processes) this.#kill(process);
    const violation = checkS3History(this.#workload.history());
    if (violation !== null) this.#sim.fail(violation);
  }

  async #crashPeriodically(meanIntervalMs: number, isWorkloadDone: () => boolean): Promise<void> {
    while (meanIntervalMs !== Infinity && !isWorkloadDone()) {
      await this.#sim.clock.sleep(between(this.#random, 0, 2 * meanIntervalMs));
      const victim = pick(this.#random, this.#processes);
      this.#kill(victim);
      this.#crashCount++;
      this.#processes = this.#processes.map((process) => (process === victim ? this.#startProcess(FAST_GC) : process));
    }
  }

  #kill({ name, gate, onExit }: Process): void {
    this.#sim.note(name, 'process is killed');
    gate.kill();
    onExit();
  }

  #startProcess(gcOptions: Omit<PartGcOptions, 'waitingMax'>): Process {
    const { clock } = this.#sim;
    const name = `process ${++this.#startCount}`;
    const gate = new ProcessGate(clock);
    const random = this.#sim.random.fork(name);
    const { promise: exited, resolve: onExit } = Promise.withResolvers<void>();
    const store = new ObjectModel(
      {
        registers: this.#wrapRegisters(gate, random.fork('steps')),
        clock: new ProcessClock(clock, gate, { skewMs: 0 }),
        random: random.fork('store'),
        log: new SimLog((_level, text) => this.#sim.note(name, text), {}),
        owns: () => true,
        keyWrapper: { encrypt: (text) => Promise.resolve(text), decrypt: (text) => Promise.resolve(text) },
        rules: this.#rules,
      },
      {
        garbageCollector: { ...gcOptions, waitingMax: 1_000 },
        lifecycle: { scanIntervalMs: 1_000 * HOUR_MS, dayMs: 24 * HOUR_MS },
      },
    );
    store.start();
    return { name, store, exited, gate, onExit };
  }

  /** Wraps the registers for one process, adding faults and latency before and after each operation takes effect. */
  #wrapRegisters(gate: ProcessGate, random: SimRandom): ObjectService {
    const { clock } = this.#sim;
    const registers = this.#registers;
    const delay = (): Promise<void> =>
      new Promise((resolve) => {
        clock.after(between(random, 0, 15), () => {
          gate.deliver(resolve);
        });
      });
    const read = async <T>(run: () => Promise<T>, failureOutcome: T): Promise<T> => {
      await delay();
      registers.nowMs = clock.wallNow();
      const outcome = chance(random, this.#faults.rejectRate) ? failureOutcome : await run();
      await delay();
      return outcome;
    };
    const write = async <T>(name: string, run: () => Promise<T>): Promise<T | typeof REJECTED | typeof UNKNOWN> => {
      await delay();
      registers.nowMs = clock.wallNow();
      if (chance(random, this.#faults.rejectRate)) return REJECTED;
      if (!chance(random, this.#faults.unknownRate)) {
        const outcome = await run();
        await delay();
        return outcome;
      }
      const timing = pick(random, ['never', 'now', 'later']);
      if (timing === 'now') await run();
      if (timing === 'later') {
        // Models a write that only one replica accepted. It takes effect later, unless another write commits first.
        const before = registers.entries.get(name);
        clock.after(between(random, 0, 500), () => {
          if (registers.entries.get(name) === before) void run();
        });
      }
      await delay();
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
        const chunks: Buffer[] = [];
        for (let chunk = await source.next(); chunk !== null; chunk = await source.next())
          chunks.push(Buffer.from(chunk));
        const replaySource = (): { next: () => Promise<Buffer | null> } => {
          const remaining = [...chunks];
          return { next: () => Promise.resolve(remaining.shift() ?? null) };
        };
        return write<PutOutcome>(request.name, () => registers.putStream({ ...request, source: replaySource() }));
      },
      updateMetadata: (request) => write<PutOutcome>(request.name, () => registers.updateMetadata(request)),
      delete: (request) => write<DeleteOutcome>(request.name, () => registers.delete(request)),
    };
  }
}

/** Returns a description of the linearizability violation in the history, or null if there is none. */
export function checkS3History(history: S3History): string | null {
  const check = checkLinearizability(history, S3_MODEL, MAX_SEARCH_STEPS);
  if (check.kind === 'linearizable') return null;
  if (check.kind === 'undecided') return `the linearizability check of "${check.key}" exceeded its step limit`;
  const formatEntry = ({ client, op, result }: (typeof check.stuck)[number]): string =>
    `${client}: ${JSON.stringify(op)} -> ${JSON.stringify(result)}`;
  return (
    `"${check.key}" is not linearizable: after ${check.prefix.length} operations none of these can follow: ` +
    `${check.stuck.map(formatEntry).join('; ')}`
  );
}

/** An empty page from a listing that timed out while skipping tombstones. Its cursor sorts before every key. */
const TIMED_OUT_PAGE = {
  kind: 'page',
  objects: [],
  commonPrefixes: [],
  cursor: encodeCursor({ kind: 'name', text: '\0' }),
} as const;
const NO_QUORUM = { code: 'DHT_ERR_NO_QUORUM', detail: 'replicas are down' } as const;
const REJECTED = { kind: 'not-applied', ...NO_QUORUM } as const;
const UNKNOWN = { kind: 'unknown', code: 'DHT_ERR_OUTCOME_UNKNOWN', detail: 'replicas are down' } as const;
