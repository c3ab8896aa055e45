/** Assembles the bucket and object services on top of the linearizable register service. */
import type { ObjectService } from '../../common/domain/object-operation.ts';
import { ALL_RULES, type Rules } from '../../common/domain/rules.ts';
import { Documents } from '../documents/documents.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import { Buckets } from './buckets.ts';
import type { KeyWrapper } from './encryption.ts';
import { Authorizer } from './authorizer.ts';
import { LifecycleWorker, type LifecycleAction, type LifecycleOptions } from './lifecycle-worker.ts';
import { Objects } from './objects.ts';
import { ManifestStore } from './manifests.ts';
import { Quotas } from './quotas.ts';
import { PartGarbageCollector, type PartGcOptions } from './garbage-collector.ts';
import { Uploads } from './multipart-uploads.ts';
import { USAGE_OPTIONS, UsageCounter, type UsageCounterOptions } from './usage-counter.ts';

export interface ObjectModelDeps {
  readonly registers: ObjectService;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Whether this node is currently responsible for background work on the name. */
  readonly owns: (name: string) => boolean;
  /** Whether this is the only node in the cluster. Defaults to true. */
  readonly isSingleNode?: () => boolean;
  /** Wraps the data keys of encrypted objects. */
  readonly keyWrapper: KeyWrapper;
  /** Defaults to all rules enabled. */
  readonly rules?: Rules;
  readonly onLifecycleAction?: (action: LifecycleAction) => void;
}

export interface ObjectModelOptions {
  readonly garbageCollector: PartGcOptions;
  readonly lifecycle: LifecycleOptions;
  readonly usage?: UsageCounterOptions;
}

export class ObjectModel {
  readonly registers: ObjectService;
  readonly documents: Documents;
  readonly buckets: Buckets;
  readonly objects: Objects;
  readonly uploads: Uploads;
  readonly manifests: ManifestStore;
  readonly authorizer: Authorizer;
  readonly lifecycle: LifecycleWorker;
  readonly usage: UsageCounter;
  readonly #collector: PartGarbageCollector;

  constructor(deps: ObjectModelDeps, options: ObjectModelOptions) {
    const {
      registers,
      clock,
      random,
      log,
      owns,
      keyWrapper,
      isSingleNode: isAlone = () => true,
      rules = ALL_RULES,
    } = deps;
    const documents = new Documents(registers);
    const buckets = new Buckets({ documents, objects: registers, clock, isSingleNode: isAlone });
    const parts = new ManifestStore(registers, rules, clock);
    const onPartsUnused = (id: string): void => {
      this.#collector.scheduleCheck(id);
    };
    const quotas = new Quotas();
    const objects = new Objects({
      registers,
      buckets,
      quotas,
      parts,
      clock,
      random,
      keyWrapper,
      rules,
      onPartsUnused,
    });
    const uploads = new Uploads({ registers, documents, objects, buckets, quotas, parts, clock, random });
    this.registers = registers;
    this.documents = documents;
    this.buckets = buckets;
    this.objects = objects;
    this.uploads = uploads;
    this.manifests = parts;
    this.authorizer = new Authorizer({ buckets, registers });
    this.lifecycle = new LifecycleWorker(
      { registers, buckets, objects, uploads, owns, clock, log, onAction: deps.onLifecycleAction },
      options.lifecycle,
    );
    this.usage = new UsageCounter({ registers, buckets, owns, clock, log }, options.usage ?? USAGE_OPTIONS);
    this.#collector = new PartGarbageCollector(
      { registers, parts, uploads, owns, clock, log, rules },
      options.garbageCollector,
    );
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
