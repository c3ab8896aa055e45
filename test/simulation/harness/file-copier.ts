/** Copies the files of a running node as rsync, tar or restic would: each directory and chunk at a different time. */
import type { Random } from '../../../src/common/ports/random.ts';
import type { SimClock } from './sim-clock.ts';
import type { DiskSnapshot, SimDisk } from './sim-disk.ts';
import { shuffled } from './sim-random.ts';

export interface FileCopierDeps {
  readonly clock: SimClock;
  readonly random: Random;
  readonly disk: SimDisk;
}

export interface FileCopierOptions {
  /** `list-first` lists all directories before it reads a file, like rsync. `depth-first` is the order of tar. */
  readonly order: 'list-first' | 'depth-first';
  /** The copy takes at most this long. */
  readonly durationMs: number;
  /** An earlier copy in the same place. Its files are overwritten, and never deleted. */
  readonly previous?: DiskSnapshot | undefined;
}

const ROOT = '/data';
const MAX_CHUNKS = 3;

/** Hard links become separate files. Files that vanish are skipped. */
export function copyFiles(deps: FileCopierDeps, options: FileCopierOptions): Promise<DiskSnapshot> {
  return new FileCopier(deps, options).run();
}

class FileCopier {
  readonly #deps: FileCopierDeps;
  readonly #options: FileCopierOptions;
  readonly #directories: Set<string>;
  readonly #files: Map<string, Buffer>;
  readonly #deadlineMs: number;
  readonly #meanPauseMs: number;

  constructor(deps: FileCopierDeps, options: FileCopierOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#directories = new Set(options.previous?.directories);
    this.#files = new Map(options.previous?.files);
    this.#deadlineMs = deps.clock.nowMs() + options.durationMs;
    this.#meanPauseMs = options.durationMs / (MAX_CHUNKS * (deps.disk.files().length + 1));
  }

  async run(): Promise<DiskSnapshot> {
    const deferred = await this.#visit(ROOT);
    for (const path of shuffled(this.#deps.random, deferred)) await this.#copyFile(path);
    return { directories: [...this.#directories], files: [...this.#files] };
  }

  /** Returns the files that are still to be copied. */
  async #visit(directory: string): Promise<string[]> {
    const { disk, random } = this.#deps;
    const deferred: string[] = [];
    await this.#pause();
    this.#directories.add(directory);
    const paths = disk.list(directory).map((name) => `${directory}/${name}`);
    const files = new Set(paths.filter((path) => this.#isFile(path)));
    for (const path of shuffled(random, paths)) {
      if (!files.has(path)) deferred.push(...(await this.#visit(path)));
      else if (this.#options.order === 'list-first') deferred.push(path);
      else await this.#copyFile(path);
    }
    return deferred;
  }

  /** Like tar, it takes the size when it opens the file, and pads a file that shrinks with zeros. */
  async #copyFile(path: string): Promise<void> {
    const { disk, random } = this.#deps;
    await this.#pause();
    if (!this.#isFile(path)) return;
    const file = disk.open(path, 'read');
    const content = Buffer.alloc(file.size);
    const chunkBytes = Math.ceil(content.length / (1 + random.intBelow(MAX_CHUNKS)));
    for (let position = 0; position < content.length; position += chunkBytes) {
      await this.#pause();
      file.read(position, chunkBytes).copy(content, position);
    }
    this.#files.set(path, content);
  }

  #isFile(path: string): boolean {
    return this.#deps.disk.peek(path, 0, 0) !== null;
  }

  /** Most pauses are short, and a few are long. */
  async #pause(): Promise<void> {
    const { clock, random } = this.#deps;
    const pauseMs = Math.min(8 * random.float() ** 7 * this.#meanPauseMs, this.#deadlineMs - clock.nowMs());
    if (pauseMs > 0) await clock.sleep(pauseMs);
  }
}
