/**
 * Unfinished files: `.NAME.TAG.dht-part` beside the place, renamed onto it when whole. A file that is there keeps its
 * owner and its permissions; where a new one couldn't have them, or the old one has further names, it is written over
 * instead. The tag, which names the version of what is fetched, is in the file's name: so parts of two versions are
 * never mixed, and nothing has to be kept in step with the bytes. Two commands that fetch the same version write the
 * same bytes to the same places.
 *
 * A part whose tag can't be in a file name gets a random one, and is never found again.
 *
 * Parts are gone on with and removed by their names alone. So no object is saved under such a name, and a walk hands
 * out no part.
 */
import { hash, randomBytes } from 'node:crypto';
import type { Stats } from 'node:fs';
import * as fs from 'node:fs/promises';
import * as path from 'node:path';
import type { FilePlace, OpenFile, PartFile } from '../../common/ports/local-files.ts';
import { openForReading, PIECE_BYTES, readPiece } from './open-file.ts';
import { SavedFiles } from './saved-files.ts';

const TAG = /^[0-9A-Za-z-]{1,80}$/;
const UNTAGGED = 'untagged~';
const PART = '.dht-part';
/**
 * Characters of the file's name in its part's name: at most 255 bytes are allowed with the tag. Of longer names a hash
 * stays.
 */
const BASE_LENGTH_MAX = 40;
const HASH_DIGITS = 8;
const PERMISSIONS = 0o777;

/**
 * The absolute path of the file; `make` makes its directories, `look` gives null when one is missing. Rejects when it
 * can't be there.
 */
export type Locate = (how: 'look' | 'make') => Promise<string | null>;

export function isPartName(name: string): boolean {
  return name.startsWith('.') && name.endsWith(PART);
}

export class NodeFilePlace implements FilePlace {
  readonly path: string;
  readonly #locate: Locate;
  readonly #saved: SavedFiles;
  /** What the names of its parts begin with. */
  readonly #start: string;

  /** `shown`: the path as people know it; `saved`: of the same command. */
  constructor(shown: string, locate: Locate, saved = new SavedFiles()) {
    this.path = shown;
    this.#locate = locate;
    this.#saved = saved;
    const base = path.basename(shown);
    const short =
      base.length <= BASE_LENGTH_MAX
        ? base
        : [
            base.slice(0, BASE_LENGTH_MAX - HASH_DIGITS).toWellFormed(),
            hash('sha256', base, 'hex').slice(0, HASH_DIGITS),
          ].join('~');
    this.#start = `.${short}.`;
  }

  async unfinished(): Promise<string | null> {
    const file = await this.#find('look');
    return file === null ? null : ((await this.#tags(path.dirname(file)))[0] ?? null);
  }

  async begin(tag: string): Promise<PartFile> {
    const file = (await this.#find('make')) ?? this.path;
    const directory = path.dirname(file);
    return await this.#saved.inTurn(async () => {
      for (const other of await this.#tags(directory)) {
        if (other !== tag) await fs.rm(path.join(directory, this.#partName(other)), { force: true });
      }
      let part = path.join(directory, this.#partName(tag));
      if (!TAG.test(tag) || (await this.#saved.pathOf(part)) !== null)
        part = path.join(directory, this.#partName(UNTAGGED + randomBytes(6).toString('hex')));
      return await NodePartFile.open(part, { file, shown: this.path, saved: this.#saved });
    });
  }

  async #find(how: 'look' | 'make'): Promise<string | null> {
    const file = await this.#locate(how);
    const name = path.basename(file ?? '');
    if (isPartName(name)) throw new Error(`${name} is a name of unfinished files; use -o with another one`);
    return file;
  }

  #partName(tag: string): string {
    return this.#start + tag + PART;
  }

  /** Of the parts that are there, but for those that this command writes for other objects. */
  async #tags(directory: string): Promise<readonly string[]> {
    const tags: string[] = [];
    for (const name of await fs.readdir(directory)) {
      if (!name.startsWith(this.#start) || !name.endsWith(PART)) continue;
      const tag = name.slice(this.#start.length, -PART.length);
      if (TAG.test(tag) && (await this.#saved.pathOf(path.join(directory, name))) === null) tags.push(tag);
    }
    return tags;
  }
}

/** What a part becomes. */
interface Target {
  readonly file: string;
  /** The path as people know it. */
  readonly shown: string;
  readonly saved: SavedFiles;
}

class NodePartFile implements PartFile {
  readonly size: number;
  readonly #part: string;
  readonly #file: string;
  readonly #shown: string;
  readonly #saved: SavedFiles;
  readonly #handle: fs.FileHandle;
  #at: number;

  private constructor(part: string, { file, shown, saved }: Target, handle: fs.FileHandle, size: number) {
    this.#part = part;
    this.#file = file;
    this.#shown = shown;
    this.#saved = saved;
    this.#handle = handle;
    this.size = size;
    this.#at = size;
  }

  static async open(part: string, target: Target): Promise<NodePartFile> {
    // A link in its place would be followed: then it isn't ours.
    const before = await fs.lstat(part).catch(() => null);
    if (before?.isFile() === false) throw new Error(`${part} is in the way`);
    const there = await statOf(target.file);
    if (there !== null) await fs.access(target.file, fs.constants.W_OK);
    // Nobody may read more of the new content than of the old.
    const handle = await fs.open(part, before === null ? 'wx+' : 'r+', (there?.mode ?? 0o666) & PERMISSIONS);
    await target.saved.add(part, target.shown);
    return new NodePartFile(part, target, handle, (await handle.stat()).size);
  }

  kept(): Promise<OpenFile> {
    return openForReading(this.#part, this.size);
  }

  async append(bytes: Uint8Array): Promise<void> {
    await writePiece(this.#handle, this.#at, bytes);
    this.#at += bytes.length;
  }

  async finish(): Promise<void> {
    try {
      await this.#saved.inTurn(() => this.#replace());
    } finally {
      await this.#handle.close();
    }
  }

  async #replace(): Promise<void> {
    const other = await this.#saved.pathOf(this.#file);
    if (other !== null) {
      await this.#drop();
      throw new Error(`${this.#shown} would replace ${other}: both are one file here; use -o FILE`);
    }
    const there = await statOf(this.#file);
    if ((there === null || (await this.#takeAttributes(there))) && (await this.#takePlace())) return;
    await this.#writeOver();
    await this.#saved.add(this.#file, this.#shown);
    await this.#drop();
  }

  /** False: it can't have all of them. */
  async #takeAttributes({ nlink, uid, gid, mode }: Stats): Promise<boolean> {
    if (nlink > 1) return false;
    try {
      const own = await this.#handle.stat();
      if (own.uid !== uid || own.gid !== gid) await this.#handle.chown(uid, gid);
      await this.#handle.chmod(mode & PERMISSIONS);
      return true;
    } catch {
      return false;
    }
  }

  /** False: the file is mounted by itself, as into a container, and can't be replaced. */
  async #takePlace(): Promise<boolean> {
    try {
      await fs.rename(this.#part, this.#file);
      return true;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EBUSY') return false;
      throw error;
    }
  }

  async #writeOver(): Promise<void> {
    const target = await fs.open(this.#file, 'r+');
    try {
      for (let at = 0; at < this.#at;) {
        const piece = await readPiece(this.#handle, at, Math.min(PIECE_BYTES, this.#at - at));
        if (piece.length === 0) throw new Error(`${this.#part} was cut short`);
        await writePiece(target, at, piece);
        at += piece.length;
      }
      await target.truncate(this.#at);
    } catch (error) {
      throw new Error(`${(error as Error).message}; ${this.#part} has the whole`, { cause: error });
    } finally {
      await target.close();
    }
  }

  async abandon(how: 'keep' | 'drop'): Promise<void> {
    await this.#handle.close();
    if (how === 'drop') await this.#drop();
    else await this.#saved.remove(this.#part);
  }

  /** Its inode may be another file's next. */
  async #drop(): Promise<void> {
    await this.#saved.remove(this.#part);
    await fs.rm(this.#part, { force: true });
  }
}

async function writePiece(handle: fs.FileHandle, position: number, bytes: Uint8Array): Promise<void> {
  for (let done = 0; done < bytes.length;) {
    done += (await handle.write(bytes, done, bytes.length - done, position + done)).bytesWritten;
  }
}

/** Null: there is nothing. */
async function statOf(file: string): Promise<Stats | null> {
  return await fs.stat(file).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return null;
    throw error;
  });
}
