/**
 * Resolves an output path as shell redirection does. Symlinks are followed, pipes and devices are written as streams,
 * and `/dev/stdout` and `/dev/fd/N` use the inherited descriptor at its current offset.
 */
import { constants, write } from 'node:fs';
import * as fs from 'node:fs/promises';
import * as path from 'node:path';
import { promisify } from 'node:util';
import type { Destination, OutputStream } from '../../../common/ports/local-files.ts';
import { NodeFileTarget } from './part-file.ts';

/** Matches the Linux kernel's limit. */
const MAX_SYMLINKS = 40;
const STDOUT_FD = 1;

export async function resolveDestination(file: string): Promise<Destination> {
  const target = await followLinks(file);
  const descriptor = parseDescriptorPath(target);
  if (descriptor === STDOUT_FD) return { kind: 'standard-output' };
  if (descriptor !== null)
    return { kind: 'stream', open: () => Promise.resolve(createOutputStream(descriptor, () => Promise.resolve())) };
  const stat = await fs.stat(target).catch(nullIfAbsent);
  if (stat?.isDirectory() === true || file.endsWith(path.sep))
    throw new Error(`${file} is a directory; specify a file name`);
  if (stat === null || stat.isFile())
    return { kind: 'file', target: new NodeFileTarget(file, () => Promise.resolve(target)) };
  return {
    kind: 'stream',
    open: async () => {
      const handle = await fs.open(target, constants.O_WRONLY);
      return createOutputStream(handle.fd, () => handle.close());
    },
  };
}

/** Returns the absolute path of the final symlink target, which need not exist. */
export async function followLinks(file: string): Promise<string> {
  let current = path.resolve(file);
  for (let links = 0; links < MAX_SYMLINKS; links++) {
    const directory = await fs.realpath(path.dirname(current));
    current = path.join(directory, path.basename(current));
    if (parseDescriptorPath(current) !== null) return current;
    const stat = await fs.lstat(current).catch(nullIfAbsent);
    if (stat?.isSymbolicLink() !== true) return current;
    current = path.resolve(directory, await fs.readlink(current));
  }
  throw new Error(`${file}: too many levels of symbolic links`);
}

/** Returns N if the path is `/dev/fd/N` or its /proc equivalent for this process, otherwise null. */
function parseDescriptorPath(file: string): number | null {
  const [, pid, descriptor] = /^\/(?:dev|proc\/(\d+))\/fd\/(\d+)$/.exec(file) ?? [];
  return descriptor === undefined || (pid !== undefined && Number(pid) !== process.pid) ? null : Number(descriptor);
}

const writeAsync = promisify(write);

function createOutputStream(descriptor: number, close: () => Promise<void>): OutputStream {
  return {
    append: async (bytes) => {
      for (let offset = 0; offset < bytes.length;)
        offset += (await writeAsync(descriptor, bytes, offset, bytes.length - offset, null)).bytesWritten;
    },
    close,
  };
}

function nullIfAbsent(error: NodeJS.ErrnoException): null {
  if (error.code === 'ENOENT') return null;
  throw error;
}
