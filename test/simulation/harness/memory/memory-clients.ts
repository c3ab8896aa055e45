/**
 * Clients of a ring in memory: each puts, gets, deletes and writes on conditions, one operation after the other,
 * through any node that is up. What takes too long, or ends with its node, has an unknown outcome.
 */
import type { Ballot } from '../../../../src/common/domain/ballot.ts';
import type { GetOutcome, WriteCondition, WriteFailure } from '../../../../src/common/domain/object-operation.ts';
import type { Coordinator } from '../../../../src/kv/replication/coordinator.ts';
import { checkLinearizability } from '../checkers/linearizability.ts';
import { OBJECT_MODEL, type ModelCondition, type ModelOp, type ModelResult } from '../checkers/object-model.ts';
import { History } from '../history.ts';
import { chance, pick, type SimRandom } from '../sim-random.ts';
import type { Simulation } from '../simulation.ts';
import type { MemoryNode } from './memory-node.ts';

/** Milliseconds that a client waits for an answer. */
const PATIENCE_MS = 1_500;
/** Of the check of one name: about one history in 80,000 takes more than 200,000 steps. */
const STEPS_MAX = 2_000_000;

type WriteEnd = { readonly kind: 'done'; readonly result: ModelResult } | WriteFailure;

export class MemoryClients {
  readonly #sim: Simulation;
  readonly #random: SimRandom;
  readonly #nodes: readonly MemoryNode[];
  readonly #names: readonly string[];
  /** Part of all operations. */
  readonly #deletes: number;
  readonly #history = new History();
  /** The last value seen of each name: what conditional writes start from. */
  readonly #seen = new Map<string, { readonly tag: string; readonly version: Ballot }>();
  #writes = 0;
  #isOpen = true;
  readonly counts = { operations: 0, unknown: 0 };

  constructor(sim: Simulation, nodes: readonly MemoryNode[], names: readonly string[]) {
    this.#sim = sim;
    this.#random = sim.random.fork('clients');
    this.#nodes = nodes;
    this.#names = names;
    this.#deletes = pick(this.#random, [0.15, 0.4]);
  }

  start(count: number, thinkMsMax: number): void {
    for (let i = 0; i < count; i++) void this.#work(`c${i}`, thinkMsMax);
  }

  stop(): void {
    this.#isOpen = false;
  }

  async #work(client: string, thinkMsMax: number): Promise<void> {
    const { clock } = this.#sim;
    for (;;) {
      await clock.sleep(1 + this.#random.below(thinkMsMax));
      if (!this.#isOpen) return;
      const coordinator = pick(this.#random, this.#nodes).life?.core.replication.coordinator;
      const name = pick(this.#random, this.#names);
      if (coordinator === undefined) continue;
      this.counts.operations++;
      const dice = this.#random.float();
      const operation =
        dice < 0.35
          ? this.#get(client, name, coordinator)
          : dice < 1 - this.#deletes
            ? this.#put(client, name, coordinator)
            : this.#delete(client, name, coordinator);
      await Promise.race([operation, clock.sleep(PATIENCE_MS)]);
    }
  }

  /** Whether the name could be read. */
  async read(name: string, coordinator: Coordinator): Promise<boolean> {
    return (await this.#get('last', name, coordinator)).kind !== 'unavailable';
  }

  /** In words what is wrong with what clients saw; null: nothing. */
  violation(): string | null {
    const verdict = checkLinearizability(this.#history.entries(), OBJECT_MODEL, STEPS_MAX);
    if (verdict.kind === 'linearizable') return null;
    if (verdict.kind === 'undecided') return `the history of ${verdict.key} is too tangled to be decided`;
    const show = (entries: typeof verdict.prefix): string => entries.map((entry) => JSON.stringify(entry)).join('\n');
    return `not linearizable: ${verdict.key}\n${show(verdict.prefix)}\nstuck:\n${show(verdict.stuck)}`;
  }

  async #get(client: string, name: string, coordinator: Coordinator): Promise<GetOutcome> {
    const number = this.#history.invoke(client, name, { kind: 'get' });
    const end = await coordinator.get({ name, consistency: 'linearizable', wantBody: true });
    if (end.kind === 'unavailable') this.#history.drop(number);
    else {
      const tag = end.kind === 'found' ? String(end.body) : null;
      this.#history.returned(number, { kind: 'value', tag });
      if (end.kind === 'found' && tag !== null) this.#seen.set(name, { tag, version: end.record.version });
    }
    return end;
  }

  #condition(name: string): { readonly wire: WriteCondition; readonly model: ModelCondition } {
    const seen = this.#seen.get(name);
    if (seen !== undefined && chance(this.#random, 0.3))
      return { wire: { kind: 'version', versions: [seen.version] }, model: { kind: 'tag', tag: seen.tag } };
    const kind = chance(this.#random, 0.15) ? 'absent' : 'none';
    return { wire: { kind }, model: { kind } };
  }

  #put(client: string, name: string, coordinator: Coordinator): Promise<void> {
    const tag = `v${this.#writes++}`;
    const { wire: condition, model } = this.#condition(name);
    return this.#write(client, name, { kind: 'put', tag, condition: model }, async () => {
      const body = Buffer.from(tag);
      const end = await coordinator.put({ name, body, condition, opId: null, contentType: '', meta: [] });
      return end.kind === 'stored' ? { kind: 'done', result: { kind: 'stored', isCreated: end.isCreated } } : end;
    });
  }

  #delete(client: string, name: string, coordinator: Coordinator): Promise<void> {
    const { wire: condition, model } = this.#condition(name);
    return this.#write(client, name, { kind: 'delete', condition: model }, async () => {
      const end = await coordinator.delete({ name, condition, opId: null });
      return end.kind === 'deleted' ? { kind: 'done', result: { kind: 'deleted', wasPresent: end.wasPresent } } : end;
    });
  }

  async #write(client: string, name: string, op: ModelOp, run: () => Promise<WriteEnd>): Promise<void> {
    const number = this.#history.invoke(client, name, op);
    const end = await run();
    switch (end.kind) {
      case 'done':
        this.#history.returned(number, end.result);
        return;
      case 'precondition-failed':
        this.#history.returned(number, { kind: 'precondition-failed' });
        return;
      case 'not-applied':
        this.#history.drop(number);
        return;
      case 'unknown':
        this.counts.unknown++;
    }
  }
}
