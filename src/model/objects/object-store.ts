/** Assembles the bucket and object services on top of the linearizable register service. */
import type { ObjectService } from '../../common/domain/object-operation.ts';
import { ALL_RULES, type Rules } from '../../common/domain/rules.ts';
import { Documents } from '../documents/documents.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import { Buckets } from './buckets.ts';
import type { Sealer } from './encryption.ts';
import { Gatekeeper } from './gatekeeper.ts';
import { LifecycleWorker, type LifecycleAction, type LifecycleOptions } from './lifecycle-worker.ts';
import { Objects } from './objects.ts';
import { PartsLists } from './parts.ts';
import { Quotas } from './quotas.ts';
import { Sweeper, type SweeperOptions } from './sweeper.ts';
import { Uploads } from './uploads.ts';
import { USAGE_OPTIONS, UsageCounter, type UsageCounterOptions } from './usage-counter.ts';

export interface ObjectStoreDeps {
  readonly registers: ObjectService;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Whether this node is currently responsible for background work on the name. */
  readonly owns: (name: string) => boolean;
  /** Whether this is the only node in the cluster. Defaults to true. */
  readonly isAlone?: () => boolean;
  /** Wraps the data keys of encrypted objects. */
  readonly sealer: Sealer;
  /** Defaults to all rules enabled. */
  readonly rules?: Rules;
  readonly onLifecycleAction?: (action: LifecycleAction) => void;
}

export interface ObjectStoreOptions {
  readonly sweeper: SweeperOptions;
  readonly lifecycle: LifecycleOptions;
  readonly usage?: UsageCounterOptions;
}

export class ObjectStore {
  readonly registers: ObjectService;
  readonly documents: Documents;
  readonly buckets: Buckets;
  readonly objects: Objects;
  readonly uploads: Uploads;
  readonly parts: PartsLists;
  readonly gatekeeper: Gatekeeper;
  readonly lifecycle: LifecycleWorker;
  readonly usage: UsageCounter;
  readonly #collector: Sweeper;

  constructor(deps: ObjectStoreDeps, options: ObjectStoreOptions) {
    const { registers, clock, random, log, owns, sealer: keyWrapper, isAlone = () => true, rules = ALL_RULES } = deps;
    const documents = new Documents(registers);
    const buckets = new Buckets({ documents, objects: registers, clock, isAlone });
    const parts = new PartsLists(registers, rules, clock);
    const onPartsUnused = (id: string): void => {
      this.#collector.unused(id);
    };
    const quotas = new Quotas();
    const objects = new Objects({
      registers,
      buckets,
      quotas,
      parts,
      clock,
      random,
      sealer: keyWrapper,
      rules,
      onPartsUnused,
    });
    const uploads = new Uploads({ registers, documents, objects, buckets, quotas, parts, clock, random });
    this.registers = registers;
    this.documents = documents;
    this.buckets = buckets;
    this.objects = objects;
    this.uploads = uploads;
    this.parts = parts;
    this.gatekeeper = new Gatekeeper({ buckets, registers });
    this.lifecycle = new LifecycleWorker(
      { registers, buckets, objects, uploads, owns, clock, log, onAction: deps.onLifecycleAction },
      options.lifecycle,
    );
    this.usage = new UsageCounter({ registers, buckets, owns, clock, log }, options.usage ?? USAGE_OPTIONS);
    this.#collector = new Sweeper({ registers, parts, uploads, owns, clock, log, rules }, options.sweeper);
  }

  /** Starts garbage collection, lifecycle processing and usage counting. */
  start(): void {
    this.#collector.start();
    this.lifecycle.start();
    this.usage.start();
  }

  stop(): void {
    this.#collector.stop();
    this.lifecycle.stop();
    this.usage.stop();
  }
}
