/**
 * A log sink that never blocks the node.
 *
 * If the output is a file on a full volume, lines are dropped. After a truncated line, output resumes on a new line.
 * If it is a terminal or pipe with a stalled reader (Ctrl-S, a hung SSH session), lines are buffered up to
 * MAX_BUFFER_BYTES and then dropped. The number of dropped lines is reported once the output recovers.
 */
import { constants, fstatSync, openSync, writeSync } from 'node:fs';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';

export interface LineWriterDeps {
  /** Returns the number of bytes written. Throws if none could be written. */
  readonly write: (bytes: Buffer) => number;
  /** Called with the number of dropped lines once the output recovers. May itself write lines. */
  readonly onLinesDropped: (count: number) => void;
}

const STDERR = 2;
const MAX_BUFFER_BYTES = 1024 * 1024;
const RETRY_MS = 100;

/** Writes to standard error. */
export function createLogSink(onLinesDropped: (count: number) => void): (line: string) => void {
  if (fstatSync(STDERR).isFile())
    return createLineWriter({ write: (bytes) => writeSync(STDERR, bytes), onLinesDropped });
  const output = openWithoutBlocking(STDERR);
  if (output !== null) return createBufferedLineWriter({ write: (bytes) => writeSync(output, bytes), onLinesDropped });
  return createLineWriter({
    write: (bytes) => {
      if (process.stderr.writableLength > MAX_BUFFER_BYTES) return 0;
      process.stderr.write(bytes);
      return bytes.length;
    },
    onLinesDropped,
  });
}

/** Reopens the descriptor in non-blocking mode. Returns null if the platform does not support that. */
export function openWithoutBlocking(fd: number): number | null {
  try {
    return process.platform === 'linux'
      ? openSync(`/proc/self/fd/${fd}`, constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY)
      : null;
  } catch {
    return null;
  }
}

/** Returns a line writer that buffers on EAGAIN and never throws. Lines must include their newline. */
export function createBufferedLineWriter({ write, onLinesDropped }: LineWriterDeps): (line: string) => void {
  let pending: Buffer[] = [];
  let pendingBytes = 0;
  let droppedCount = 0;
  const flush = (): void => {
    while (pending[0] !== undefined) {
      const bytes = pending[0];
      try {
        const written = write(bytes);
        pendingBytes -= written;
        if (written < bytes.length) pending[0] = bytes.subarray(written);
        else pending.shift();
      } catch (error) {
        if (getErrnoCode(error) === 'EAGAIN') return void setTimeout(flush, RETRY_MS).unref();
        droppedCount += pending.length;
        pending = [];
        pendingBytes = 0;
      }
    }
    const count = droppedCount;
    droppedCount = 0;
    if (count > 0) onLinesDropped(count);
  };
  return (line) => {
    const bytes = Buffer.from(line);
    if (pendingBytes + bytes.length > MAX_BUFFER_BYTES) {
      droppedCount++;
      return;
    }
    pending.push(bytes);
    pendingBytes += bytes.length;
    if (pending.length === 1) flush();
  };
}

/** Returns a line writer that drops lines on failure and never throws. Lines must include their newline. */
export function createLineWriter({ write, onLinesDropped }: LineWriterDeps): (line: string) => void {
  let droppedCount = 0;
  const tryWrite = (bytes: Buffer): boolean => {
    try {
      return write(bytes) === bytes.length;
    } catch {
      return false;
    }
  };
  return (line) => {
    if (!tryWrite(Buffer.from(droppedCount === 0 ? line : `\n${line}`))) {
      droppedCount++;
      return;
    }
    const count = droppedCount;
    droppedCount = 0;
    if (count > 0) onLinesDropped(count);
  };
}
