/** Estimates how long the copy of all objects takes, by timing that of a random sample. Does no I/O of its own. */
import pMap from 'p-map';
import type { MinioKey, MinioVersion, MinioVolume } from '../../sources/minio-volume/minio-volume.ts';
import { getWork } from '../progress.ts';

/** Keys are grouped by the mean size of their versions, because each range takes another write path. */
const SIZE_LIMITS = [32 * 2 ** 10, 2 ** 20, Infinity];
const MAX_SAMPLED_KEYS = 30_000;
const MAX_SAMPLED_VERSIONS = 50;
/** A round fills the import's concurrency, and ends before the next begins. */
const ROUND_KEYS = { first: 16, max: 1_024 };
/** The JIT compilers need thousands of requests, more than the budget holds of larger objects. */
const WARM_UP = { keys: 2_000, bytesPerKey: 4_096 };
/** A slow machine gets more than the minimum time to copy this much. */
const MIN_WORK = getWork({ versions: 3_000, bytes: 0 });
const GROUP_MS = { min: 12_000, max: 120_000 };
/** The bytes of a group are spent in no fewer rounds. */
const MIN_ROUNDS = 3;
const READ_CONCURRENCY = 16;

interface Group {
  keyCount: number;
  /** Of all its keys, as `getWork` counts it. */
  work: number;
  /** A uniform sample, in random order. */
  readonly names: (readonly [bucket: string, key: string])[];
}

interface Round {
  readonly ms: number;
  readonly work: number;
}

export interface SampleRun {
  readonly clock: { monotonicNow(): number };
  readonly volume: Pick<MinioVolume, 'readKey'>;
  /** Limits the data of all rounds together. */
  readonly budgetBytes: number;
  /** Copies these keys under new names. Returns the milliseconds that it took. */
  readonly copy: (keys: readonly MinioKey[]) => Promise<number>;
}

export class CopySample {
  readonly #groups: readonly Group[] = SIZE_LIMITS.map(() => ({ keyCount: 0, work: 0, names: [] }));
  readonly #pick: (count: number) => number;

  /** @param pick - Returns a random integer from 0 to `count` - 1. */
  constructor(pick: (count: number) => number) {
    this.#pick = pick;
  }

  /** Uses reservoir sampling, so the number of keys need not be known. */
  add(bucket: string, key: MinioKey): void {
    const amount = measure([key]);
    if (amount.versions === 0) return;
    const group = this.#groups[SIZE_LIMITS.findIndex((limit) => amount.bytes / amount.versions < limit)] as Group;
    const { names } = group;
    group.work += getWork(amount);
    const index = this.#pick(++group.keyCount);
    if (index >= MAX_SAMPLED_KEYS) return;
    const displaced = names[index];
    if (displaced !== undefined && names.length < MAX_SAMPLED_KEYS) names.push(displaced);
    names[index] = [bucket, key.key];
  }

  /** Returns the milliseconds for all keys, without the time to read their metadata. */
  async estimate(run: SampleRun): Promise<number> {
    const groups = this.#groups.filter(({ keyCount }) => keyCount > 0);
    const numerous = groups.find(({ keyCount }) => keyCount >= 2 * WARM_UP.keys);
    if (numerous) await run.copy(await readKeys(run, numerous.names.slice(-WARM_UP.keys), WARM_UP.bytesPerKey, 0));
    const budgetBytes = (run.budgetBytes - WARM_UP.keys * WARM_UP.bytesPerKey) / groups.length;
    let totalMs = 0;
    for (const group of groups) totalMs += await estimateGroup({ ...run, budgetBytes }, group);
    return totalMs;
  }
}

async function estimateGroup(run: SampleRun, group: Group): Promise<number> {
  const { clock, budgetBytes, copy } = run;
  const rounds: Round[] = [];
  const beganMs = clock.monotonicNow();
  const isOver = (): boolean =>
    clock.monotonicNow() - beganMs >= (sum(rounds, 'work') >= MIN_WORK ? GROUP_MS.min : GROUP_MS.max);
  const roundBytes = Math.floor(budgetBytes / MIN_ROUNDS);
  let [offset, count, spentBytes] = [0, ROUND_KEYS.first, 0];
  for (let round = 0; spentBytes + roundBytes <= budgetBytes; round++) {
    const isExhausted = offset >= group.names.length;
    if (round >= MIN_ROUNDS && (isExhausted || isOver())) break;
    if (sum(rounds, 'work') >= group.work) break;
    // A few huge keys provide several rounds.
    if (isExhausted) offset = 0;
    const names = group.names.slice(offset, (offset += count));
    const keys = await readKeys(run, names, roundBytes / names.length, round);
    const amount = measure(keys);
    if (amount.versions === 0) continue;
    rounds.push({ ms: await copy(keys), work: getWork(amount) });
    spentBytes += amount.bytes;
    // More keys would each be shortened more, which overstates the cost of a request.
    count = Math.max(count, Math.min(4 * count, ROUND_KEYS.max, Math.floor((count * roundBytes) / (2 * amount.bytes))));
  }
  // The real copy also warms up only once.
  const warm = rounds.slice(Math.floor(rounds.length / 2));
  const msPerWork = sum(warm, 'ms') / Math.max(1, sum(warm, 'work'));
  return sum(rounds, 'ms') + Math.max(0, group.work - sum(rounds, 'work')) * msPerWork;
}

/** Omits the keys that have been deleted since the scan. */
async function readKeys(
  { volume }: SampleRun,
  names: Group['names'],
  maxBytes: number,
  round: number,
): Promise<readonly MinioKey[]> {
  const found = await pMap(names, (name) => volume.readKey(...name), { concurrency: READ_CONCURRENCY });
  return found.flatMap((key) => (key === null ? [] : shortenKey(key, maxBytes, round)));
}

function sum(rounds: readonly Round[], field: keyof Round): number {
  return rounds.reduce((total, round) => total + round[field], 0);
}

function measure(keys: readonly MinioKey[]): { readonly versions: number; readonly bytes: number } {
  const versions = keys.flatMap((key) => key.versions).filter(({ problem }) => problem === null);
  return { versions: versions.length, bytes: versions.reduce((sum, { size }) => sum + size, 0) };
}

/** Keeps the newest readable versions, and of the oldest among them only a range, so that they fit in `maxBytes`. */
function shortenKey(key: MinioKey, maxBytes: number, round: number): MinioKey {
  const versions: MinioVersion[] = [];
  let remaining = Math.floor(maxBytes);
  for (const version of key.versions.filter(({ problem }) => problem === null).slice(0, MAX_SAMPLED_VERSIONS)) {
    if (remaining <= 0) break;
    versions.push(version.size <= remaining ? version : truncate(version, remaining, round));
    remaining -= version.size;
  }
  return { ...key, versions };
}

/** Each round takes another range, which the page cache does not have yet. */
function truncate({ verifyEtag, ...version }: MinioVersion, size: number, round: number): MinioVersion {
  const start = Math.min(round * size, version.size - size);
  const whole = { offset: 0, size };
  const read: MinioVersion['read'] = (range = whole) => version.read({ ...range, offset: start + range.offset });
  const excerpt = { ...version, size, parts: [{ number: 1, ...whole }], etag: 'excerpt', checksums: {}, read };
  // It stands in for the pass that computes the ETag.
  const readThrough = async (): Promise<MinioVersion & { isStale: false }> => {
    for await (const _chunk of read());
    return { ...excerpt, isStale: false };
  };
  return verifyEtag === undefined ? excerpt : { ...excerpt, verifyEtag: readThrough };
}
