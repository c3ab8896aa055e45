/** Copies a store's volumes with real backup programs while clients write, restores the copies, and compares. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import * as fs from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { requireProgram, run } from '../clients/installed.ts';
import {
  completeUpload,
  connect,
  describeDataset,
  getCustomerKey,
  writeDataset,
  type Gateway,
  type OpenUpload,
} from '../upgrade/dataset.ts';
import { Load, type Mark } from './load.ts';
import { countPhases, type Phase } from './small-sizes.ts';
import { RESTIC, RSYNC, runCopy, TAR, type Tool } from './tools.ts';

/** A running store with the root key of upgrade/dataset.ts and the sizes of small-sizes.ts. */
export interface Deployment extends Gateway {
  /** Directories on this machine. */
  readonly volumes: readonly string[];
  /** Runs a `dht` command, and rejects if it fails. */
  runCommand(...args: readonly string[]): Promise<string>;
  /** Runs one copy command per volume, within a backup. */
  backUp(commands: readonly (readonly string[])[], acceptedExit?: number): Promise<void>;
  /** Returns the output of all nodes since their start. */
  readLog(): Promise<string>;
  stop(): Promise<void>;
  /** @throws AssertionError if a node rejects its directory. */
  restore(id: string): Promise<void>;
}

interface Backup {
  readonly name: string;
  readonly tool: Tool;
  readonly mark: Mark;
}

/** The errors with which a node rejects a directory. */
export const REJECTION = /.*DHT_ERR_(DATA_DAMAGED|ROLLED_BACK).*/;
/** Of the keys, during a plain copy. */
const CHANGING_FRACTION = 1 / 2;
const MAX_INCREMENT_FRACTION = 0.05;
/** For the deletions and the compaction that follow the load. */
const SETTLE_MS = 8_000;
const PHASE_TIMEOUT_MS = 120_000;
const POLL_MS = 250;

export class Drill {
  readonly #store: Deployment;
  readonly #directory: string;
  readonly #load: Load;
  readonly #copySeconds: number;
  #dataset: { readonly uploads: readonly OpenUpload[]; readonly description: Map<string, unknown> } | null = null;

  /** @param directory - Receives the copies. */
  constructor(store: Deployment, directory: string, size: { readonly keys: number; readonly copySeconds: number }) {
    this.#store = store;
    this.#directory = directory;
    this.#load = new Load(size.keys);
    this.#copySeconds = size.copySeconds;
  }

  /** @param hasDataset - Adds data of every kind, users and settings, none of which the load changes. */
  async fill(hasDataset: boolean): Promise<void> {
    await this.#load.fill(connect(this.#store));
    if (!hasDataset) return;
    const uploads = await writeDataset(this.#store);
    this.#dataset = { uploads, description: await describeDataset(this.#store) };
  }

  /** Begins as the store starts to compact, because a backup postpones later rounds. */
  async copyUnderLoad(tool: Tool, how: 'with the command' | 'without the command'): Promise<Backup> {
    const name = `${tool.name} ${how}`;
    const commands = await mapVolumes(this.#store, async (volume, i) => {
      const copy = this.#getCopyPath(name, i);
      await tool.prepare?.(copy);
      const kib = (this.#store.volumes.length * (await measureBytes(volume))) / 1024;
      return [requireProgram(tool.name), ...tool.buildCopyArguments(volume, copy, Math.ceil(kib / this.#copySeconds))];
    });
    const copy = async (): Promise<Backup> => {
      await this.#waitForPhase('compaction');
      const [merges, changes, startMs] = [await this.#count('merge'), this.#load.changes, performance.now()];
      const mark = this.#load.mark();
      if (how === 'with the command') await this.#store.backUp(commands, tool.acceptedExit);
      else for (const command of commands) await runCopy(command, tool.acceptedExit);
      const newMerges = (await this.#count('merge')) - merges;
      const seconds = Math.round((performance.now() - startMs) / 1000);
      printResult(`${name}: ${seconds} s, under ${this.#load.changes - changes} changes and ${newMerges} merge steps`);
      assert(newMerges > 0, 'No index merge overlapped the copy.');
      return { name, tool, mark };
    };
    if (how === 'with the command') return await this.#load.runDuring(connect(this.#store), copy);
    // Mixes the keys in the log, so that compaction moves those that stay unchanged during the copy.
    await this.#load.runDuring(connect(this.#store), () => this.#waitForPhase('compaction'));
    return await this.#load.runDuring(connect(this.#store), copy, CHANGING_FRACTION);
  }

  /** Brings a duplicate of a copy up to date in one backup, and checks that the next one transfers little. */
  async copyIncrementally(base: Backup): Promise<Backup> {
    const { tool } = base;
    const name = `${tool.name} incrementally`;
    await mapVolumes(this.#store, (_, i) =>
      run('cp', ['-a', this.#getCopyPath(base.name, i), this.#getCopyPath(name, i)]),
    );
    const update = async (): Promise<number> => {
      await this.#store.runCommand('backup', 'begin', '--duration', '10m');
      const bytes = await mapVolumes(
        this.#store,
        async (volume, i) => (await tool.update?.(volume, this.#getCopyPath(name, i))) ?? NaN,
      );
      await this.#store.runCommand('backup', 'end');
      return sum(bytes);
    };
    const [first, second] = [await update(), await update()];
    const total = sum(await mapVolumes(this.#store, measureBytes));
    printResult(`${name}: transferred ${first} and then ${second} of ${total} bytes`);
    assert(second < MAX_INCREMENT_FRACTION * total, 'The backup of unchanged data is not incremental.');
    return { name, tool, mark: this.#load.mark() };
  }

  /** Destroys the store, and replaces it with the copy. */
  async restore(backup: Backup): Promise<void> {
    await this.unpack(backup);
    await this.#store.restore(backup.name.replaceAll(' ', '-'));
  }

  /** Like `restore`, but leaves the store stopped. */
  async unpack({ name, tool }: Backup): Promise<void> {
    await this.#store.stop();
    await mapVolumes(this.#store, (volume, i) => {
      for (const entry of fs.readdirSync(volume)) fs.rmSync(path.join(volume, entry), { recursive: true });
      return tool.restore(this.#getCopyPath(name, i), volume);
    });
  }

  /** @throws AssertionError if the store lacks something that was acknowledged before the backup. */
  async verify({ name, mark }: Backup, report?: string): Promise<void> {
    const s3 = connect(this.#store);
    printResult(`${name}: restored ${await this.#load.verify(s3, mark, report)}`);
    if (this.#dataset === null) return;
    const { description, uploads } = this.#dataset;
    assert.deepEqual(await describeDataset(this.#store), description);
    for (const upload of uploads) {
      const { Bucket, Key } = upload.target;
      await completeUpload(s3, upload);
      const { Body } = await s3.getObject({ Bucket, Key, ...getCustomerKey(Key) });
      assert.equal(hash('sha256', (await Body?.transformToByteArray()) ?? ''), hash('sha256', upload.data));
    }
    const { Versions = [] } = await s3.listObjectVersions({ Bucket: 'locked-030' });
    for (const { Key, VersionId } of Versions)
      await assert.rejects(s3.deleteObject({ Bucket: 'locked-030', Key, VersionId }), { name: 'AccessDenied' });
    printResult(`${name}: ${description.size} responses are unchanged, open uploads complete, and locks hold`);
  }

  async #waitForPhase(phase: Phase): Promise<void> {
    const [count, deadline] = [await this.#count(phase), performance.now() + PHASE_TIMEOUT_MS];
    for (; (await this.#count(phase)) === count; await sleep(POLL_MS))
      assert(performance.now() < deadline, `Timed out waiting for a ${phase}.`);
  }

  async #count(phase: Phase): Promise<number> {
    return countPhases(await this.#store.readLog(), phase);
  }

  #getCopyPath(name: string, volume: number): string {
    return path.join(this.#directory, `${name.replaceAll(' ', '-')}-${volume}`);
  }
}

export async function runFullDrill(store: Deployment, directory: string): Promise<void> {
  const drill = new Drill(store, directory, { keys: 200, copySeconds: 8 });
  await drill.fill(true);
  const rsync = await drill.copyUnderLoad(RSYNC, 'with the command');
  const tar = await drill.copyUnderLoad(TAR, 'with the command');
  const restic = await drill.copyUnderLoad(RESTIC, 'with the command');
  const control = await drill.copyUnderLoad(RSYNC, 'without the command');
  await sleep(SETTLE_MS);
  await drill.copyIncrementally(restic);
  // Unlike a later snapshot of restic, a mirror is updated in place.
  const mirror = await drill.copyIncrementally(rsync);
  for (const backup of [rsync, tar, restic, mirror]) {
    await drill.restore(backup);
    await drill.verify(backup);
  }
  await assert.rejects(
    drill.restore(control).then(() => drill.verify(control)),
    (error: Error) => {
      printResult(`${control.name}: ${error.message.slice(0, 600)}`);
      return error instanceof assert.AssertionError;
    },
    'A plain copy has passed without a salvage, so the drill proves nothing.',
  );
}

function mapVolumes<T>({ volumes }: Deployment, map: (volume: string, i: number) => Promise<T>): Promise<T[]> {
  return Promise.all(volumes.map(map));
}

async function measureBytes(directory: string): Promise<number> {
  // du fails if a file vanishes, but still prints the total.
  return Number.parseInt(await run('sh', ['-c', 'du --bytes --summarize "$0" || true', directory]));
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

export function printResult(line: string): void {
  process.stderr.write(`  ${line}\n`);
}
