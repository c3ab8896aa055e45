import type { Span } from '../../../../src/common/ports/local-replica.ts';
import type { JobsOptions } from '../../../../src/model/jobs/jobs.ts';
import type { LifecycleAction } from '../../../../src/model/jobs/lifecycle.ts';
import type { ObjectModel } from '../../../../src/model/object-model.ts';
import { getTablePrefix, type Table } from '../../../../src/model/records/row-names.ts';
import { MemoryReplica } from '../../../support/memory-replica.ts';
import { createTestObjectStore } from '../../../support/object-model-factory.ts';
import { RecordingMeter } from '../../../support/recording-meter.ts';
import type { StoreFixture } from '../../../support/store-fixture.ts';

export const MINUTE_MS = 60_000;

/** A further node on a fixture's registers, whose replica, metrics and audit log a test can inspect. */
export class JobNode {
  readonly replica: MemoryReplica;
  readonly actions: LifecycleAction[] = [];
  meter = new RecordingMeter();
  model: ObjectModel;
  readonly #create: () => ObjectModel;

  constructor(
    { registers, clock }: StoreFixture,
    { name = 'worker', spans, ...options }: { name?: string; spans?: readonly Span[] } & Partial<JobsOptions> = {},
  ) {
    this.replica = new MemoryReplica(registers, name);
    this.replica.spans = spans ?? this.replica.spans;
    const onLifecycleAction = (action: LifecycleAction): void => void this.actions.push(action);
    const deps = { localReplica: this.replica, onLifecycleAction, options };
    this.#create = () => createTestObjectStore(registers, name, clock, { ...deps, meter: this.meter });
    this.model = this.#create();
  }

  get jobs(): ObjectModel['jobs'] {
    return this.model.jobs;
  }

  start(): this {
    this.model.start();
    return this;
  }

  /** Loses everything but the replica's records and files. */
  restart(): void {
    this.model.scope.stop();
    this.meter = new RecordingMeter();
    this.model = this.#create();
    this.model.start();
  }
}

export function countRows({ registers }: StoreFixture, table: Table): number {
  return registers.listLiveKeys().filter((name) => name.startsWith(getTablePrefix(table))).length;
}

/** Returns the names of the registers whose work bit is set. */
export function listWork({ registers }: StoreFixture): string[] {
  return [...registers.entries]
    .flatMap(([name, { record }]) => (record.kind === 'object' && record.hasWork === true ? name : []))
    .sort();
}

/** Makes matching updates fail without effect. Returns a function that ends the outage. */
export function failUpdates({ registers }: StoreFixture, matches: (name: string) => boolean): () => void {
  registers.interceptUpdate = ({ name }, apply) =>
    matches(name) ? { kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM', detail: 'injected failure' } : apply();
  return () => void (registers.interceptUpdate = (_request, apply) => apply());
}
