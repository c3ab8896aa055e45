/** The LocalFiles port on Node. Unfinished files are in part-file.ts. */
import * as fs from 'node:fs/promises';
import * as path from 'node:path';
import type {
  Destination,
  FilePlace,
  FoundFile,
  LocalFiles,
  OpenFile,
  SkippedFile,
} from '../../common/ports/local-files.ts';
import { destinationOf, followLinks } from './destination.ts';
import { isBelow, walkFiles } from './file-walk.ts';
import { makeDirectory } from './make-directory.ts';
import { readPiece } from './open-file.ts';
import { NodeFilePlace } from './part-file.ts';
import { readPipe } from './pipe.ts';
import { SavedFiles } from './saved-files.ts';
import { openSteadyFile } from './steady-file.ts';

export class NodeLocalFiles implements LocalFiles {
  readonly #saved = new SavedFiles();

  async read(file: string, bytesMax: number): Promise<Buffer> {
    const stat = await fs.stat(file);
    if (stat.isDirectory()) throw fileError('EISDIR', `${file} is a directory`);
    // Neither the size that a file says it has nor its end can be relied on.
    const bytes = stat.isFIFO() ? await readPipe(file, bytesMax + 1) : await readStart(file, bytesMax + 1);
    if (bytes.length > bytesMax) throw fileError('EFBIG', `${file} is longer than ${bytesMax} bytes`);
    return bytes;
  }

  async open(file: string): Promise<OpenFile> {
    // Looked at before it is opened: opening a pipe waits for its other end.
    const stat = await fs.stat(file);
    if (stat.isDirectory()) throw new Error(`${file} is a directory; with -r all files below it are meant`);
    if (!stat.isFile()) throw new Error(`${file} is no regular file`);
    return await openSteadyFile(file);
  }

  async isDirectory(file: string): Promise<boolean> {
    return (await fs.stat(file)).isDirectory();
  }

  walk(directory: string): AsyncIterable<FoundFile | SkippedFile> {
    return walkFiles(directory);
  }

  destination(file: string): Promise<Destination> {
    return destinationOf(file);
  }

  async placeBelow(segments: readonly string[]): Promise<FilePlace> {
    for (const segment of segments) {
      if (segment === '' || segment === '.' || segment === '..' || path.basename(segment) !== segment)
        throw new Error(`"${segment}" can't be a file name here; use -o FILE`);
    }
    const root = await fs.realpath('.');
    return new NodeFilePlace(segments.join('/'), (how) => locateBelow(root, segments, how), this.#saved);
  }

  async makeDirectory(directory: string): Promise<void> {
    await makeDirectory(directory);
  }

  async createSecret(file: string, text: string): Promise<void> {
    // Whoever finds it finds all of it.
    const part = `${file}.${process.pid}.part`;
    await fs.writeFile(part, text, { mode: 0o600, flush: true });
    try {
      await fs.link(part, file);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EEXIST') return;
      // A file system without links.
      await fs.writeFile(file, text, { flag: 'wx', mode: 0o600, flush: true });
    } finally {
      await fs.rm(part, { force: true });
    }
  }
}

async function readStart(file: string, length: number): Promise<Buffer> {
  const handle = await fs.open(file, 'r');
  try {
    return await readPiece(handle, null, length);
  } finally {
    await handle.close();
  }
}

/** Looks at every directory on the way, each time: any of them may be a link that leads elsewhere. */
async function locateBelow(root: string, segments: readonly string[], how: 'look' | 'make'): Promise<string | null> {
  let directory = root;
  for (const segment of segments.slice(0, -1)) {
    const next = path.join(directory, segment);
    if (how === 'make') {
      await fs.mkdir(next).catch((error: NodeJS.ErrnoException) => {
        if (error.code !== 'EEXIST') throw error;
      });
    }
    const real = await fs.realpath(next).catch((error: NodeJS.ErrnoException) => {
      if (how === 'look' && error.code === 'ENOENT') return null;
      throw error;
    });
    if (real === null) return null;
    if (!isBelow(real, root))
      throw new Error(`${path.relative(root, next)} is a link out of the current directory; use -o FILE`);
    directory = real;
  }
  const file = await followLinks(path.join(directory, segments.at(-1) ?? ''));
  const shown = segments.join('/');
  if (!isBelow(file, root)) throw new Error(`${shown} is a link out of the current directory; use -o FILE`);
  const stat = await fs.lstat(file).catch(() => null);
  if (stat?.isDirectory() === true) throw new Error(`${shown} is a directory; use -o FILE`);
  if (stat?.isFile() === false) throw new Error(`${shown} is no regular file; use -o FILE`);
  return file;
}

/** An error as the platform's own, so that it counts as one of the file and not as one of the program. */
function fileError(code: string, message: string): Error {
  return Object.assign(new Error(message), { code });
}
