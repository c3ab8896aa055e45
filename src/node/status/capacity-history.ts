/**
 * How full this node was: a sample every five minutes, of which fewer are kept the older they are, for a year in all.
 * They are in memory, and each hour in a small file beside the log, so a restart costs an hour at most. The file is
 * first read when somebody wants to know, or before it is written. Whatever goes wrong with it costs only the past.
 */
import type { Clock } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { CapacitySample } from '../../rpc/protocol/message.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;

/** Up to which age one sample of each step is kept. Each step is a multiple of the one before. */
const TIERS = [
  { ageMs: 3 * HOUR_MS, stepMs: 5 * MINUTE_MS },
  { ageMs: 4 * DAY_MS, stepMs: HOUR_MS },
  { ageMs: 365 * DAY_MS, stepMs: DAY_MS },
] as const;
const SAMPLE_MS = TIERS[0].stepMs;

const FILE_NAME = 'capacity.json';
/** Bytes: many times what is ever written. */
const FILE_BYTES_MAX = 256 * 1024;

/** Oldest first in, oldest first out: of each step the first sample. What is yet to come had a wrong clock. */
export function thinned(samples: readonly CapacitySample[], nowMs: number): readonly CapacitySample[] {
  let last = '';
  return samples.filter(({ atMs }) => {
    const tier = atMs > nowMs ? undefined : TIERS.find(({ ageMs }) => nowMs - atMs < ageMs);
    if (tier === undefined) return false;
    const step = `${tier.stepMs} ${Math.floor(atMs / tier.stepMs)}`;
    const isFirst = step !== last;
    last = step;
    return isFirst;
  });
}

export interface CapacityHistoryDeps {
  readonly clock: Clock;
  readonly disk: Disk;
  /** Of the node. */
  readonly directory: string;
  readonly measure: () => Omit<CapacitySample, 'atMs'>;
}

export class CapacityHistory {
  readonly #deps: CapacityHistoryDeps;
  #samples: readonly CapacitySample[] = [];
  #loaded: Promise<void> | null = null;
  #savedAtMs: number;
  #saving: Promise<void> = Promise.resolve();

  constructor(deps: CapacityHistoryDeps) {
    this.#deps = deps;
    this.#savedAtMs = deps.clock.wallNow();
  }

  /** To be called often: takes a sample when one is due. */
  look(): void {
    const nowMs = Math.floor(this.#deps.clock.wallNow());
    const last = this.#samples.findLast(({ atMs }) => atMs <= nowMs)?.atMs ?? -Infinity;
    if (Math.floor(nowMs / SAMPLE_MS) <= Math.floor(last / SAMPLE_MS)) return;
    this.#samples = thinned([...this.#samples, { atMs: nowMs, ...this.#deps.measure() }], nowMs);
    if (Math.abs(nowMs - this.#savedAtMs) < HOUR_MS) return;
    this.#savedAtMs = nowMs;
    this.#saving = this.#saving
      .then(() => this.samples())
      .then((samples) => this.#save(samples))
      .catch(() => undefined);
  }

  /** Nothing is being written any more. */
  close(): Promise<void> {
    return this.#saving;
  }

  /** Oldest first. */
  async samples(): Promise<readonly CapacitySample[]> {
    await (this.#loaded ??= this.#load());
    return this.#samples;
  }

  async #load(): Promise<void> {
    const earlier = await this.#read().catch(() => []);
    const first = this.#samples[0]?.atMs ?? Infinity;
    const nowMs = this.#deps.clock.wallNow();
    this.#samples = thinned([...earlier.filter(({ atMs }) => atMs < first), ...this.#samples], nowMs);
  }

  async #read(): Promise<readonly CapacitySample[]> {
    const file = await this.#deps.disk.open(`${this.#deps.directory}/${FILE_NAME}`, 'read');
    try {
      return parseSamples((await file.read(0, FILE_BYTES_MAX)).toString('utf8'));
    } finally {
      await file.close();
    }
  }

  async #save(samples: readonly CapacitySample[]): Promise<void> {
    const { disk, directory } = this.#deps;
    const temporary = `${directory}/${FILE_NAME}.tmp`;
    await disk.remove(temporary).catch(() => undefined);
    const file = await disk.open(temporary, 'create');
    try {
      const rows = samples.map(({ atMs, usedBytes, bodyBytes }) => [atMs, usedBytes, bodyBytes]);
      await file.writeDurably(0, [Buffer.from(JSON.stringify(rows))]);
    } finally {
      await file.close();
    }
    await disk.rename(temporary, `${directory}/${FILE_NAME}`);
  }
}

/** Throws where the text is no list of samples. */
function parseSamples(text: string): readonly CapacitySample[] {
  const isCount = (value: unknown): value is number => Number.isSafeInteger(value) && Number(value) >= 0;
  return (JSON.parse(text) as readonly unknown[]).map((row) => {
    const [atMs, usedBytes, bodyBytes] = row as readonly unknown[];
    if (!isCount(atMs) || !isCount(usedBytes) || !isCount(bodyBytes)) throw new Error('no sample');
    return { atMs, usedBytes, bodyBytes };
  });
}
