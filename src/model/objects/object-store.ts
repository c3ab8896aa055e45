/** Everything that clients do with buckets and objects, over one service of registers. */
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
  /** Whether this node is the one that looks after the name now. */
  readonly owns: (name: string) => boolean;
  /** Whether the ring has no other node; left out: it has none. */
  readonly isAlone?: () => boolean;
  /** Keeps the keys of encrypted objects. */
  readonly sealer: Sealer;
  /** All of them, when left out. */
  readonly rules?: Rules;
  readonly onLifecycleAction?: (action: LifecycleAction) => void;
}

export interface ObjectStoreOptions {
  readonly sweeper: SweeperOptions;
  readonly lifecycle: LifecycleOptions;
  /** The usual ones, when left out. */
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
  readonly #sweeper: Sweeper;

  constructor(deps: ObjectStoreDeps, options: ObjectStoreOptions) {
    const { registers, clock, random, log, owns, sealer, isAlone = () => true, rules = ALL_RULES } = deps;
    const documents = new Documents(registers);
    const buckets = new Buckets({ documents, objects: registers, clock, isAlone });
    const parts = new PartsLists(registers, rules, clock);
    const onPartsUnused = (id: string): void => {
      this.#sweeper.unused(id);
    };
    const quotas = new Quotas();
    const objects = new Objects({ registers, buckets, quotas, parts, clock, random, sealer, rules, onPartsUnused });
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
    this.#sweeper = new Sweeper({ registers, parts, uploads, owns, clock, log, rules }, options.sweeper);
  }

  /** Begins what goes on in the background. */
  start(): void {
    this.#sweeper.start();
    this.lifecycle.start();
    this.usage.start();
  }

  stop(): void {
    this.#sweeper.stop();
    this.lifecycle.stop();
    this.usage.stop();
  }
}
