/** Damages the index of a compacted log at random, and compares the salvaged store with a model. */
import { expect, test } from '@jest/globals';
import { assert } from '../../../../../src/common/domain/errors/assert.ts';
import type { Random } from '../../../../../src/common/ports/random.ts';
import { readIdentity } from '../../../../../src/storage/directory/identity-file.ts';
import { LogRewriter } from '../../../../../src/storage/directory/salvage/salvage-writer.ts';
import { BATCH_HEADER_BYTES } from '../../../../../src/storage/log/log-format.ts';
import type { LocalStore } from '../../../../../src/storage/local-store.ts';
import { getTwinPath, INDEX_PATH } from '../../../../simulation/harness/index-damage.ts';
import type { SimDisk } from '../../../../simulation/harness/sim-disk.ts';
import { pick } from '../../../../simulation/harness/sim-random.ts';
import { scaled } from '../../../../support/long-run.ts';
import { ballot, bodyId, buildLiveRecord, DIRECTORY, openStore, storeOptions, tombstone } from '../../store-fixture.ts';
import { createTestRandom, tick } from '../../test-disk.ts';
import { createFiles, LARGE, mount, put, readValues, salvage, toKey, type Files } from './salvage-fixture.ts';

type Copies = Map<string, Buffer>;
type Part =
  | 'manifests'
  | 'checkpoint'
  | 'runs'
  | 'some runs'
  | 'some blocks'
  | 'one copy'
  | 'segment'
  | 'batch'
  | 'old batches'
  | 'last delete';

const BLOCK_BYTES = 4096;
const OPTIONS = {
  maintenance: { ...storeOptions.maintenance, checkpointBytes: 16_384 },
  tables: { blockBytes: BLOCK_BYTES, fileBytes: 2 ** 20, mergeWidth: 3 },
};
const KEYS = Array.from({ length: 30 }, (_, i) => `key ${i}`);
/** They share a hash bucket, and are too many to be solved from its digest alone. */
const VERSIONS = Array.from({ length: 60 }, (_, i) => `\0\0vversioned\0${i}`);
const LAST_DELETED = 'last deleted';
const LAST_CREATED = 'last created';
const STABLE = Array.from({ length: 20 }, (_, i) => `stable ${i}`);
const CHANGING = [...KEYS, ...VERSIONS];
const NAMES = [LAST_DELETED, LAST_CREATED, ...CHANGING, ...STABLE];

class History {
  readonly model: Record<string, string | null> = Object.fromEntries(NAMES.map((name) => [name, null]));
  /** The model after each change of `age`. */
  readonly past: History['model'][] = [];
  /** When each name was last written. Large values are all equal, so the model cannot tell. */
  readonly writtenAt = new Map<string, number>();
  readonly #random: Random;
  #hlc = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  async write(store: LocalStore): Promise<void> {
    const random = this.#random;
    // Lets compaction drop the layout.
    await put(store, ++this.#hlc, 'garbage', 'x'.repeat(4000));
    for (const name of [LAST_DELETED, ...CHANGING]) await this.#put(store, name);
    for (let i = 0; i < 150; i++) await this.#step(store, pick(random, CHANGING));
    for (let i = 0; i < 30; i++) await put(store, ++this.#hlc, 'garbage', 'x'.repeat(1500)).then(tick);
    const version = { ...ballot(++this.#hlc), nodeId: store.node.nodeId };
    await store.registers.accept(toKey(LAST_DELETED), LAST_DELETED, version, tombstone(version));
    this.model[LAST_DELETED] = null;
    await this.#put(store, LAST_CREATED);
    if (random.intBelow(2) === 0) await store.close();
  }

  /** Changes some keys, and then causes checkpoints and compaction. */
  async age(store: LocalStore): Promise<void> {
    const isFirst = this.past.length === 0;
    if (isFirst) for (const name of [...STABLE, ...KEYS]) await this.#put(store, name);
    for (let i = 0; i < 30; i++) {
      await this.#step(store, pick(this.#random, KEYS));
      this.past.push({ ...this.model });
    }
    for (let i = 0; i < 60; i++) await put(store, ++this.#hlc, 'garbage', 'x'.repeat(1500)).then(tick);
  }

  async #step(store: LocalStore, name: string): Promise<void> {
    const [key, version] = [toKey(name), { ...ballot(++this.#hlc), nodeId: store.node.nodeId }];
    const action = pick(this.#random, ['put', 'put', 'delete', 'purge', 'purge', 'promise', 'garbage', 'garbage']);
    if (action === 'put') await this.#put(store, name);
    else if (action === 'promise') await store.registers.promise(key, name, version, null);
    else if (action === 'garbage') await put(store, this.#hlc, 'garbage', 'x'.repeat(3000));
    else {
      await store.registers.accept(key, name, version, tombstone(version));
      if (action === 'purge') await store.registers.purgeTombstones([{ key, ballot: version }]);
      this.model[name] = null;
    }
    await tick();
  }

  async #put(store: LocalStore, name: string): Promise<void> {
    const hlc = ++this.#hlc;
    const value = this.#random.intBelow(8) === 0 ? LARGE : `value ${hlc} `.repeat(pick(this.#random, [1, 1, 30, 250]));
    await put(store, hlc, name, value);
    this.model[name] = String(value);
    this.writtenAt.set(name, hlc);
  }
}

function damage(copies: Copies, part: Part, random: Random): void {
  const paths = [...copies.keys()];
  const numbered = paths.filter((path) => /\d\.[ab]$/.test(path));
  const isCheckpoint = (path: string): boolean => copies.get(path)?.toString('latin1', 0, 7) === 'dhtckpt';
  const runs = numbered.filter((path) => !isCheckpoint(path));
  const someRuns = runs.filter(() => random.intBelow(5) === 0).flatMap((path) => [path, getTwinPath(path)]);
  const copy = pick(random, ['.a', '.b']);
  const segments = paths.filter((path) => path.endsWith('.seg'));
  const segment = pick(random, segments);
  const lost: Partial<Record<Part, string[]>> = {
    manifests: paths.filter((path) => path.includes('manifest')),
    checkpoint: numbered.filter(isCheckpoint),
    runs,
    'some runs': someRuns,
    'one copy': paths.filter((path) => INDEX_PATH.test(path) && path.endsWith(copy)),
    segment: [segment],
  };
  for (const path of lost[part] ?? []) copies.delete(path);
  if (part === 'some blocks') for (const path of someRuns) copies.get(path)?.subarray(0, BLOCK_BYTES).fill(0);
  const read = (path: string): Buffer => copies.get(path) as Buffer;
  if (part === 'batch') eraseBatchHeader(read(segment), random.intBelow(read(segment).length));
  if (part === 'old batches') for (const path of segments.slice(0, 5)) eraseBatchHeader(read(path), 1000);
  if (part !== 'last delete') return;
  const bytes = segments.map(read).findLast((each) => each.includes(LAST_DELETED)) as Buffer;
  eraseBatchHeader(bytes, bytes.lastIndexOf(LAST_DELETED));
}

/** The records of the batch stay readable for an index that points to them. */
function eraseBatchHeader(segment: Buffer, at: number): void {
  const start = segment.lastIndexOf('d417ba7c', at, 'hex');
  if (start > 0) segment.fill(0, start, start + BATCH_HEADER_BYTES);
}

/** Returns the names whose values differ from the model, by how they were reported. */
async function compare(files: Files, model: History['model'], parts: readonly Part[], random: Random) {
  const disk = mount(files, (copies) => parts.forEach((part) => damage(copies, part, random)));
  const { findings, values, isReported } = await salvageAndRead(disk);
  const wrong = NAMES.filter((name) => values[name] !== model[name]);
  return {
    findings: findings.filter(({ status }) => status !== 'set-aside'),
    unreported: wrong.filter((name) => !isReported(name)),
    lost: wrong.filter((name) => model[name] !== null),
    returned: wrong.filter((name) => model[name] === null),
  };
}

async function salvageAndRead(disk: SimDisk) {
  const { findings, list, needsPeers } = await salvage(disk);
  expect(needsPeers).toBe(false);
  const values = await readValues(disk, NAMES);
  const hasGap = findings.some((finding) => finding.status === 'skipped' && finding.isGap);
  const isReported = (name: string): boolean => {
    if (values[name] === null) return hasGap;
    return (values[name] === 'lost' ? ['lost', 'body-lost'] : ['may-be-outdated']).flatMap(list).includes(name);
  };
  return { findings, values, isReported };
}

const EXACT = { findings: [], unreported: [], lost: [], returned: [] };
const CORRECT = { unreported: [], lost: [], returned: [] };
const COMPLETE = { unreported: [], lost: [] };
const HONEST = { unreported: [] };
const CASES: readonly (readonly [readonly Part[], Record<string, unknown>])[] = [
  [['one copy'], EXACT],
  [['manifests'], EXACT],
  [['manifests', 'one copy'], EXACT],
  [['manifests', 'old batches'], EXACT],
  [['checkpoint'], CORRECT],
  [['some blocks'], COMPLETE],
  [['some runs'], COMPLETE],
  [['runs'], COMPLETE],
  [['manifests', 'some runs'], COMPLETE],
  [['manifests', 'checkpoint'], COMPLETE],
  [['checkpoint', 'some runs'], COMPLETE],
  [['manifests', 'checkpoint', 'some blocks'], COMPLETE],
  [['manifests', 'checkpoint', 'runs'], COMPLETE],
  [['manifests', 'segment'], HONEST],
  [['manifests', 'batch'], HONEST],
  [['manifests', 'last delete'], HONEST],
  [['some runs', 'batch'], HONEST],
  [['checkpoint', 'segment'], HONEST],
  [['manifests', 'checkpoint', 'some runs', 'segment'], HONEST],
  [['manifests', 'checkpoint', 'runs', 'batch'], HONEST],
];

async function createHistory(seed: number) {
  const random = createTestRandom(`history ${seed}`);
  const history = new History(random);
  const files = await createFiles((store) => history.write(store), false, OPTIONS);
  return { random, files, model: history.model };
}

test.each(Array.from({ length: scaled(3, 30) }, (_, seed) => seed))('random damage, seed %i', async (seed) => {
  const { random, files, model } = await createHistory(seed);
  for (const [parts, expected] of CASES)
    expect({ parts, ...(await compare(files, model, parts, random)) }).toMatchObject({ parts, ...expected });
});

type Kind = 'segments' | 'runs' | 'manifests' | 'checkpoints' | 'bodies' | 'other';
/** The ages from which each kind of file is copied, in this order. A later copy replaces one of the same name. */
type Mix = Record<Exclude<Kind, 'bodies'>, readonly number[]>;

function copyFiles(disk: SimDisk): Files {
  return new Map([...disk.snapshot()].map(([path, bytes]) => [path, Buffer.from(bytes)]));
}

function classify(path: string, bytes: Buffer): Kind {
  if (path.endsWith('.seg')) return 'segments';
  if (!INDEX_PATH.test(path)) return bytes.includes('largelarge') ? 'bodies' : 'other';
  if (path.includes('manifest')) return 'manifests';
  return bytes.toString('latin1', 0, 7) === 'dhtckpt' ? 'checkpoints' : 'runs';
}

function mixFiles(ages: readonly Files[], mix: Mix): Files {
  const select = (kind: string, age: number) => [...(ages[age] ?? [])].filter((file) => classify(...file) === kind);
  const kinds = Object.entries({ ...mix, bodies: [0, 1, 2] });
  return new Map(kinds.flatMap(([kind, list]) => list.flatMap((age) => select(kind, age))));
}

function listMixes(random: Random): Mix[] {
  const withIndex = (segments: number[], index: number[]): Mix => ({
    segments,
    runs: index,
    manifests: index,
    checkpoints: index,
    other: [0],
  });
  const choose = (min: number): number[] => Array.from({ length: min + random.intBelow(3) }, () => random.intBelow(3));
  return [
    withIndex([0], [1]),
    withIndex([0], [2]),
    withIndex([2], [0]),
    // The segment that was being written at age 0 is short.
    withIndex([1, 0], [1]),
    { ...withIndex([0], []), runs: [2] },
    ...Array.from({ length: 10 }, () => ({
      segments: choose(1),
      runs: choose(0),
      manifests: choose(0),
      checkpoints: choose(0),
      other: [random.intBelow(3)],
    })),
  ];
}

test.each(Array.from({ length: scaled(3, 30) }, (_, seed) => seed))('files of mixed ages, seed %i', async (seed) => {
  const random = createTestRandom(`ages ${seed}`);
  const history = new History(random);
  const ages: Files[] = [];
  let firstWrites = history.writtenAt;
  const write = async (store: LocalStore, disk: SimDisk): Promise<void> => {
    while (ages.length < 3) {
      await history.age(store);
      ages.push(copyFiles(disk));
      if (ages.length === 1) firstWrites = new Map(history.writtenAt);
    }
  };
  await createFiles(write, false, OPTIONS);
  for (const mix of listMixes(random)) {
    const { values, isReported } = await salvageAndRead(mount(mixFiles(ages, mix), () => undefined));
    // Like a snapshot, the result may be an earlier state, but not one before the log or a complete index.
    const indexAge = mix.manifests.at(-1) ?? 0;
    const hasIndex = mix.runs.includes(indexAge) && mix.checkpoints.includes(indexAge) && mix.manifests.length > 0;
    const minAge = Math.max(...mix.segments, hasIndex ? indexAge : 0);
    const [unreported] = history.past
      .slice((history.past.length / ages.length) * (minAge + 1) - 1)
      .map((model) => NAMES.filter((name) => values[name] !== model[name] && !isReported(name)))
      .sort((a, b) => a.length - b.length);
    const isUnchanged = (name: string): boolean => firstWrites.get(name) === history.writtenAt.get(name);
    const lost = NAMES.filter((name) => history.model[name] !== null && isUnchanged(name)).filter(
      (name) => values[name] !== history.model[name],
    );
    expect({ mix, unreported, lost }).toEqual({ mix, unreported: [], lost: [] });
  }
});

test('runs that are newer than the log reveal that its end is missing', async () => {
  let old: Files = new Map();
  const files = await createFiles(
    async (store, disk) => {
      const history = new History(createTestRandom('newer runs'));
      await history.age(store);
      await put(store, 10_000, LAST_CREATED, 'old');
      old = copyFiles(disk);
      await put(store, 10_001, LAST_CREATED, 'new');
      await history.age(store);
    },
    false,
    OPTIONS,
  );
  const mix = { segments: [0], runs: [1], manifests: [], checkpoints: [], other: [0] };
  const disk = mount(mixFiles([old, files], mix), () => undefined);
  expect((await salvage(disk)).list('lost')).toContain(LAST_CREATED);
});

test('a body is found in its original place if the segment to which it was moved is lost', async () => {
  const [key, version, bytes] = [toKey('moved'), ballot(1), Buffer.from('moved body')];
  const record = buildLiveRecord(version, bodyId(1), bytes.length);
  const segment = `${DIRECTORY}/log/000001.seg`;
  const disk = mount(await createFiles(() => Promise.resolve()), (copies) => copies.delete(segment));
  const handle = disk.boot();
  const found = await readIdentity(handle, DIRECTORY);
  assert(found.kind === 'identity', 'the identity is intact');
  const log = await LogRewriter.create(handle, DIRECTORY, found.identity);
  const from = await log.append({ kind: 'stage', key, bodyId: bodyId(1) }, bytes);
  await log.commit();
  const bodyAt = await log.append({ kind: 'move-body', key: null, bodyId: bodyId(1), from }, bytes);
  await log.commit();
  await log.append({ kind: 'accept', key, name: 'moved', ballot: version, bodyAt, record });
  await log.commit().then(() => log.close());
  const damaged = mount(disk.snapshot(), (copies) => {
    const file = copies.get(segment) as Buffer;
    const at = file.lastIndexOf(bytes);
    eraseBatchHeader(file.fill(0, at, at + bytes.length), at);
  });
  await salvage(damaged);
  expect(await readValues(damaged, ['moved'])).toEqual({ moved: 'moved body' });
});

test('a run removes the log that a killed one has left, and no log that was ever used', async () => {
  const { random, files } = await createHistory(0);
  const listLogs = (disk: SimDisk): Set<string> =>
    new Set([...disk.snapshot().keys()].flatMap((path) => /\/(log[^/]*)\/\d+\.seg$/.exec(path)?.[1] ?? []));
  const loseManifests = (copies: Copies): void => damage(copies, 'manifests', random);
  let killed: Files | undefined;
  const disk: SimDisk = mount(files, loseManifests, () => {
    if (killed === undefined && listLogs(disk).size === 2) killed = copyFiles(disk);
  });
  await salvage(disk);
  assert(killed !== undefined, 'the run has written a log');
  const retried = mount(killed, () => undefined);
  await salvage(retried, true);
  expect(listLogs(retried).size).toBe(2);
  await salvage(retried);
  expect(listLogs(retried).size).toBe(2);
  const again = mount(retried.snapshot(), (copies) => {
    for (const [path, bytes] of copies) if (/log-.*seg$/.test(path)) eraseBatchHeader(bytes, 100);
  });
  await salvage(again);
  await salvage(again);
  expect(listLogs(again).size).toBe(3);
});

test('each kind of evidence removes deleted keys that the log alone brings back', async () => {
  // In this history, merges have left a removal marker.
  const { random, files, model } = await createHistory(2);
  const listReturned = async (...parts: Part[]) => (await compare(files, model, parts, random)).returned;
  const fromLog = await listReturned('manifests', 'checkpoint', 'runs');
  expect((await openStore(mount(files, (copies) => damage(copies, 'manifests', random)).boot())).kind).toBe('corrupt');
  expect(fromLog.filter((name) => KEYS.includes(name))).not.toEqual([]);
  expect((await listReturned('manifests', 'runs')).filter((name) => KEYS.includes(name))).toEqual([]);
  expect((await listReturned('manifests', 'checkpoint')).length).toBeLessThan(fromLog.length);
});

test('a body that was moved before its record was accepted is found without any index', async () => {
  const [key, version, bytes] = [toKey('slow'), ballot(1), Buffer.from('slow upload')];
  const record = buildLiveRecord(version, bodyId(1), bytes.length);
  const disk = mount(await createFiles(() => Promise.resolve()), (copies) =>
    copies.delete(`${DIRECTORY}/log/000001.seg`),
  );
  const handle = disk.boot();
  const found = await readIdentity(handle, DIRECTORY);
  assert(found.kind === 'identity', 'the identity is intact');
  const log = await LogRewriter.create(handle, DIRECTORY, found.identity);
  await log.append({ kind: 'stage', key, bodyId: bodyId(1) }, Buffer.from('compacted'));
  await log.commit();
  await log.append({ kind: 'move-body', key: null, bodyId: bodyId(1), from: 100 }, bytes);
  await log.append({ kind: 'move-record', key, name: 'slow', ballot: version, from: 200, record });
  await log.commit().then(() => log.close());
  const files = disk.snapshot();
  const compacted = mount(files, (copies) =>
    eraseBatchHeader(copies.get(`${DIRECTORY}/log/000001.seg`) as Buffer, 100),
  );
  expect((await salvage(compacted)).list('body-lost')).toEqual([]);
  expect(await readValues(compacted, ['slow'])).toEqual({ slow: 'slow upload' });
});
