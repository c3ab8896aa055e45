/**
 * Kills nodes, replaces disks, flips bits and changes the code, all concurrently. The damage stays within what every
 * code of the soak tolerates, which is two losses per body, so any data loss is a bug:
 *
 * - A disk is replaced only while the cluster is healthy.
 * - A bit flip may go unnoticed indefinitely, so all flips hit one disk until that disk is replaced.
 * - A new body may have only one spare shard, so flips hit only files from before the cluster was last healthy.
 */
import { execFile } from 'node:child_process';
import { stat } from 'node:fs/promises';
import path from 'node:path';
import { getBodiesDirectory } from '../../../src/storage/bodies/body-format.ts';
import { between, chance, pick, shuffled, type SimRandom } from '../../simulation/harness/sim-random.ts';
import { FaultLoops } from '../../support/fault-loops.ts';
import type { LocalCluster } from '../chaos/local-cluster.ts';
import { flipBit, listFiles } from '../chaos/local-volumes.ts';

export const SOAK_CODE = '4+2';
export const SOAK_FAULTS = ['SIGKILL', 'disk replacement', 'bit flips', 'conversion'] as const;

/** "none" is three copies. */
const OTHER_CODES = ['3+2', 'none', '3+3', '2+2'];
const DHT = path.resolve(import.meta.dirname, '../../../bin/dht.js');
/** The replacement is skipped if the cluster is not healthy within this time. */
const HEALTHY_TIMEOUT_MS = 120_000;
const CONVERSION_RETRY_MS = 1_000;
const FLIPS_PER_ROUND = 5;
/** Covers a body file's checksums and footer, which a uniform choice would hardly ever hit. */
const TAIL_BYTES = 128;
/** Longer than the slowest replica takes to finish an upload. */
const MIN_FILE_AGE_MS = 5_000;

/** Runs `dht topology code`. Its exit code is 0 only if the conversion finished within `waitSeconds`, or that is 0. */
export function convert(
  adminUrl: string,
  code: string,
  waitSeconds: number,
): Promise<{ readonly isOk: boolean; readonly output: string }> {
  const args = ['topology', 'code', code, '--accept-fewer-replicas', '--wait', String(waitSeconds)];
  return new Promise((resolve) => {
    execFile(process.execPath, [DHT, ...args, '--admin-url', adminUrl], (error, stdout, stderr) => {
      resolve({ isOk: error === null, output: (error === null ? stdout : stderr).trim() });
    });
  });
}

export class SoakNemesis extends FaultLoops {
  readonly #cluster: LocalCluster;
  #failingOrdinal = 0;
  /** Unix time in milliseconds. */
  #lastHealthyAt = 0;
  #code = SOAK_CODE;

  constructor(cluster: LocalCluster, random: SimRandom, logEvent: (event: string) => void) {
    super(random, logEvent);
    this.#cluster = cluster;
  }

  async run(): Promise<void> {
    await Promise.all([
      this.runFaultLoop('kills', 25_000, (random) => this.#kill(random), true),
      this.runFaultLoop('disks', 60_000, (random) => this.#replaceDisk(random), false),
      this.runFaultLoop('bits', 6_000, (random) => this.#flipBits(random), true),
      this.runFaultLoop('codes', 90_000, (random) => this.#convert(random), false),
    ]);
  }

  async #kill(random: SimRandom): Promise<void> {
    const roll = random.float();
    const running = this.#cluster.nodes.filter(({ isRunning }) => isRunning).map(({ ordinal }) => ordinal);
    const victims = shuffled(random, running).slice(0, roll < 0.7 ? 1 : roll < 0.95 ? 2 : running.length);
    const downMs = between(random, 0, 6_000);
    this.recordFault('SIGKILL', `of nodes ${victims.join(', ')}, down for ${downMs.toFixed(0)} ms`);
    await this.#cluster.kill(victims, downMs);
    await this.sleep(downMs);
  }

  async #replaceDisk(random: SimRandom): Promise<void> {
    const cluster = this.#cluster;
    await this.runWhenHealthy(
      'disk replacement skipped',
      () => cluster.waitUntilHealthy(HEALTHY_TIMEOUT_MS),
      async () => {
        this.#lastHealthyAt = Date.now();
        const victim = random.intBelow(cluster.replicas);
        this.recordFault('disk replacement', `on node ${victim}`);
        await cluster.wipeVolumes([victim], between(random, 0, 3_000));
        if (victim === this.#failingOrdinal) this.#failingOrdinal = random.intBelow(cluster.replicas);
      },
    );
  }

  async #flipBits(random: SimRandom): Promise<void> {
    const files = await listFiles(getBodiesDirectory(this.#cluster.getDataDirectory(this.#failingOrdinal)));
    let count = 0;
    for (const file of shuffled(random, files)) {
      if (count === FLIPS_PER_ROUND) break;
      try {
        const { size, mtimeMs } = await stat(file);
        if (size === 0 || mtimeMs > this.#lastHealthyAt - MIN_FILE_AGE_MS) continue;
        await flipBit(file, size - 1 - random.intBelow(chance(random, 0.2) ? Math.min(size, TAIL_BYTES) : size));
        count += 1;
      } catch (error) {
        // The node keeps running, and may have deleted the file.
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
      }
    }
    if (count > 0) this.recordFault('bit flips', `in ${count} files of node ${this.#failingOrdinal}`);
  }

  /** Does not wait for the previous conversion. A change is refused while a node is down or data is moving. */
  async #convert(random: SimRandom): Promise<void> {
    const code = this.#code === SOAK_CODE ? pick(random, OTHER_CODES) : SOAK_CODE;
    while (!this.isStopped) {
      if (this.#cluster.nodes.every(({ isReady }) => isReady) && (await this.#isSettled())) {
        const { isOk, output } = await convert(pick(random, this.#cluster.nodes).adminUrl, code, 0);
        if (isOk) {
          this.#code = code;
          return this.recordFault('conversion', `to ${code}`);
        }
        this.logEvent(`no conversion to ${code}: ${output}`);
      }
      await this.sleep(CONVERSION_RETRY_MS);
    }
  }

  async #isSettled(): Promise<boolean> {
    return (await this.#cluster.nodes[0]?.ring().catch(() => null))?.isSettled === true;
  }
}
