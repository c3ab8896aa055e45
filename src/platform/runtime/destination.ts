/**
 * What a path leads to that is to be written, as a shell's `>` has it: links are followed, pipes and devices take the
 * bytes as they come, and `/dev/stdout` and `/dev/fd/N` are what this process was given, with the position it has.
 */
import { constants, write } from 'node:fs';
import * as fs from 'node:fs/promises';
import * as path from 'node:path';
import { promisify } from 'node:util';
import type { Destination, OutputStream } from '../../common/ports/local-files.ts';
import { NodeFilePlace } from './part-file.ts';

/** As the kernel has it. */
const LINKS_MAX = 40;
const STANDARD_OUTPUT = 1;

export async function destinationOf(file: string): Promise<Destination> {
  const target = await followLinks(file);
  const descriptor = ownDescriptor(target);
  if (descriptor === STANDARD_OUTPUT) return { kind: 'standard-output' };
  if (descriptor !== null)
    return { kind: 'stream', open: () => Promise.resolve(streamTo(descriptor, () => Promise.resolve())) };
  const stat = await fs.stat(target).catch(nullIfAbsent);
  if (stat?.isDirectory() === true || file.endsWith(path.sep))
    throw new Error(`${file} is a directory: name a file in it`);
  if (stat === null || stat.isFile())
    return { kind: 'file', place: new NodeFilePlace(file, () => Promise.resolve(target)) };
  return {
    kind: 'stream',
    open: async () => {
      const handle = await fs.open(target, constants.O_WRONLY);
      return streamTo(handle.fd, () => handle.close());
    },
  };
}

/** The absolute path of what the last link names, whether it is there or not. */
export async function followLinks(file: string): Promise<string> {
  let at = path.resolve(file);
  for (let links = 0; links < LINKS_MAX; links++) {
    const directory = await fs.realpath(path.dirname(at));
    at = path.join(directory, path.basename(at));
    if (ownDescriptor(at) !== null) return at;
    const stat = await fs.lstat(at).catch(nullIfAbsent);
    if (stat?.isSymbolicLink() !== true) return at;
    at = path.resolve(directory, await fs.readlink(at));
  }
  throw new Error(`${file} leads through too many links`);
}

/** N of `/dev/fd/N`, wherever that leads on this system. */
function ownDescriptor(file: string): number | null {
  const [, pid, descriptor] = /^\/(?:dev|proc\/(\d+))\/fd\/(\d+)$/.exec(file) ?? [];
  return descriptor === undefined || (pid !== undefined && Number(pid) !== process.pid) ? null : Number(descriptor);
}

const writeTo = promisify(write);

function streamTo(descriptor: number, close: () => Promise<void>): OutputStream {
  return {
    append: async (bytes) => {
      for (let at = 0; at < bytes.length;)
        at += (await writeTo(descriptor, bytes, at, bytes.length - at, null)).bytesWritten;
    },
    close,
  };
}

function nullIfAbsent(error: NodeJS.ErrnoException): null {
  if (error.code === 'ENOENT') return null;
  throw error;
}
