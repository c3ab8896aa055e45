/**
 * Several importers copy the same history while register operations stall, fail, lose their reply or take effect late,
 * and while processes crash. Each importer therefore sends requests that are stale by the time they commit.
 */
import { expect, test } from '@jest/globals';
import { readAllBytes } from '../../../../src/model/uploads/upload-data.ts';
import type { ObjectModel } from '../../../../src/model/object-model.ts';
import { scaled } from '../../../support/long-run.ts';
import { MemoryReplica } from '../../../support/memory-replica.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { BUCKET, buildPut, PLAIN_OBJECT } from '../../../support/store-fixture.ts';
import { ProcessGate } from '../../harness/process-gate.ts';
import { FaultyRegisters, MAX_CLOCK_LAG_MS, NO_FAULTS } from '../../harness/s3/faulty-registers.ts';
import { describeError } from '../../harness/s3/s3-client.ts';
import { S3Workload } from '../../harness/s3/s3-workload.ts';
import { between, chance, pick, type SimRandom } from '../../harness/sim-random.ts';
import { ComponentSimulation } from '../../harness/component-simulation.ts';

const SEEDS = scaled(16, 100);
const IMPORTERS = 3;
const AUTHZ = authorizeOwner(BUCKET, 'a');
const IMPORTED = { ...PLAIN_OBJECT, protection: { ...PLAIN_OBJECT.protection, origin: 'imported' } } as const;
/** Oldest first. The source has overwritten its null version, and its clock then went backward. */
const HISTORY = [
  { kind: 'put', versionId: 'null', modifiedMs: 1_000, previousId: null },
  { kind: 'put', versionId: 'null', modifiedMs: 5_000, previousId: null },
  { kind: 'multipart', versionId: 'v1', modifiedMs: 3_000, previousId: 'null' },
  { kind: 'marker', versionId: 'v2', modifiedMs: 2_000, previousId: 'v1' },
  { kind: 'put', versionId: 'v3', modifiedMs: 6_000, previousId: 'v2' },
] as const;

type SourceVersion = (typeof HISTORY)[number];

const getLabel = ({ versionId, modifiedMs }: SourceVersion): string => `${versionId}-${modifiedMs}`;

async function importVersion({ objects, uploads }: ObjectModel, version: SourceVersion): Promise<unknown> {
  const imported = { ...version, etag: getLabel(version) };
  const { body } = buildPut(getLabel(version));
  if (version.kind === 'marker') return await objects.delete(AUTHZ, { imported });
  if (version.kind === 'put') return await objects.put(AUTHZ, { ...buildPut(''), ...IMPORTED, body, imported });
  const upload = await uploads.create(AUTHZ, { ...IMPORTED, owner: 'anna', checksum: null });
  await uploads.putPart(upload, 1, { body, customerKey: null });
  return await uploads.complete(AUTHZ, upload.id, { parts: [{ number: 1, etag: null, checksum: null }], imported });
}

async function authorizeRead({ buckets }: ObjectModel): Promise<typeof AUTHZ> {
  return Object.assign(authorizeOwner(BUCKET, 'a'), { bucketId: (await buckets.get(BUCKET)).id });
}

async function hasVersion(model: ObjectModel, { versionId, modifiedMs }: SourceVersion): Promise<boolean> {
  const found = await model.reader.find(await authorizeRead(model), versionId);
  return ((found.kind === 'found' ? found.version : found.marker)?.modifiedMs ?? 0) >= modifiedMs;
}

/** Returns the labels of the key's versions, oldest first. An imported object's ETag and data must equal its label. */
async function readHistory(model: ObjectModel): Promise<string[]> {
  const { listings, reader } = model;
  const page = { prefix: '', delimiter: null, limit: 100, after: null };
  const { versions } = await listings.listVersions(authorizeOwner(BUCKET, ''), page);
  const authz = await authorizeRead(model);
  const labels: string[] = [];
  for (const { version } of versions.toReversed()) {
    const options = { wantBody: true, versionId: version.id, customerKey: null } as const;
    const found = await reader.get(authz, options);
    const label = `${version.id}-${version.modifiedMs}`;
    if (found.kind === 'absent') {
      labels.push(label);
      continue;
    }
    const { size, etag } = found.version.content;
    const data = String(await readAllBytes(found.open({ offset: 0, length: size })));
    labels.push(data === 'client' || (data === label && etag === label) ? data : `damaged ${label}`);
  }
  return labels;
}

class ImportRun {
  readonly sim: ComponentSimulation;
  readonly random: SimRandom;
  readonly registers: FaultyRegisters;
  /** The number of versions of HISTORY that an importer knows to be stored. */
  confirmedCount = 0;
  readonly #workload: S3Workload;

  constructor(seed: number) {
    this.sim = new ComponentSimulation(seed, { durationMsMax: 3_600_000, eventsMax: 500_000 });
    this.random = this.sim.random.fork('faults');
    this.registers = new FaultyRegisters(this.sim.clock, this.random, () => undefined);
    this.#workload = new S3Workload(this.sim, () => []);
  }

  /** Runs a request on a new process, which may crash at any step. Returns null unless the request succeeds. */
  async call<T>(request: (model: ObjectModel) => Promise<T>): Promise<T | null> {
    const { sim, registers, random } = this;
    const gate = new ProcessGate(sim.clock);
    const { promise: exited, resolve } = Promise.withResolvers<null>();
    const { model } = this.#workload.createEndpoint({
      registers: registers.connect(gate, pick(random, [0, MAX_CLOCK_LAG_MS])),
      localReplica: new MemoryReplica(registers.memory),
      gate,
      exited: exited.then(() => undefined),
    });
    if (registers.rates !== NO_FAULTS && chance(random, 0.2))
      sim.clock.after(between(random, 0, 100), () => {
        gate.kill();
        resolve(null);
      });
    return await Promise.race([request(model).catch((error: unknown) => (describeError(error), null)), exited]);
  }

  /** Like `dht import`, it continues only once it knows that a version is stored. */
  async runImporter(): Promise<void> {
    for (let index = 0, failures = 0; failures < 12;) {
      const version = HISTORY[index];
      if (version === undefined) return;
      const isStored =
        (await this.call((model) => importVersion(model, version))) !== null ||
        (await this.call((model) => hasVersion(model, version))) === true;
      if (isStored) this.confirmedCount = Math.max(this.confirmedCount, ++index);
      else failures++;
    }
  }
}

/** Returns what the key holds after the first `count` versions were imported. */
function expectHistory(count: number): string[] {
  return HISTORY.slice(count > 1 ? 1 : 0, count).map(getLabel);
}

test.each(Array.from({ length: SEEDS }, (_, i) => i + 1))(
  "seed %i: a key holds a prefix of the source's history, below anything that a client wrote",
  async (seed) => {
    const run = new ImportRun(seed);
    const { sim, registers, random } = run;
    const hasClient = seed % 2 === 0;
    const after = <T>(maxMs: number, work: () => Promise<T>): Promise<T> =>
      sim.clock.sleep(between(random, 0, maxMs)).then(work);
    let history: string[] = [];
    let isClientAcknowledged = false;
    const { violations } = await sim.run(async () => {
      await run.call(({ buckets }) => buckets.create(BUCKET, { owner: 'anna', versioning: 'enabled' }, true));
      registers.rates = { rejection: 0.02, unknownOutcome: 0.15, pause: 0.03, tombstonePurge: 0.05 };
      const put = (): Promise<unknown> => run.call(({ objects }) => objects.put(AUTHZ, buildPut('client')));
      const importers = Array.from({ length: IMPORTERS }, () => after(500, () => run.runImporter()));
      const [written] = await Promise.all([hasClient ? after(1_000, put) : null, ...importers]);
      isClientAcknowledged = written !== null;
      registers.rates = NO_FAULTS;
      await sim.clock.sleep(60_000);
      if (!hasClient) await run.runImporter();
      history = (await run.call(readHistory)) ?? ['unreadable'];
    });
    expect(violations).toEqual([]);
    const clientWrites = isClientAcknowledged || history.includes('client') ? ['client'] : [];
    const counts = [0, ...HISTORY.map((_, i) => i + 1)].slice(hasClient ? run.confirmedCount : HISTORY.length);
    expect(counts.map((count) => [...expectHistory(count), ...clientWrites])).toContainEqual(history);
  },
);
