/**
 * Writes the lines of a log to the standard error output, or where else they go. Whatever that is, it never holds up
 * the node:
 *
 * - a file on a full volume: lines are lost, and one may be written in part; the next one begins on a new line;
 * - a terminal or pipe whose reader stands still (Ctrl-S, an ssh connection that hangs): lines wait in memory, up to
 *   WAITING_BYTES_MAX, and further ones are lost.
 *
 * Whoever reads the log is told how many lines it lacks.
 */
import { constants, fstatSync, openSync, writeSync } from 'node:fs';
import { codeOf } from './error-code.ts';

export interface LineWriterDeps {
  /** Returns how many bytes were written; throws when it can't write any. */
  readonly write: (bytes: Buffer) => number;
  /** Lines can be written again, after so many that couldn't. May write lines. */
  readonly onLost: (count: number) => void;
}

const STDERR = 2;
const WAITING_BYTES_MAX = 1024 * 1024;
/** Milliseconds until a reader that stands still is tried again. */
const TRY_AGAIN_MS = 100;

/** `fd`: of the standard error or standard output, or of an open file. */
export function logOutput(onLost: (count: number) => void, fd = STDERR): (line: string) => void {
  if (fstatSync(fd).isFile()) return lineWriter({ write: (bytes) => writeSync(fd, bytes), onLost });
  const output = openWithoutBlocking(fd);
  if (output !== null) return waitingWriter({ write: (bytes) => writeSync(output, bytes), onLost });
  const stream = fd === STDERR ? process.stderr : process.stdout;
  return lineWriter({
    write: (bytes) => {
      if (stream.writableLength > WAITING_BYTES_MAX) return 0;
      stream.write(bytes);
      return bytes.length;
    },
    onLost,
  });
}

/** The same output once more, for writes that fail instead of waiting; null where the system can't do that. */
export function openWithoutBlocking(fd: number): number | null {
  try {
    return process.platform === 'linux'
      ? openSync(`/proc/self/fd/${fd}`, constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY)
      : null;
  } catch {
    return null;
  }
}

/** Takes a line with its newline. Never throws. What `write` can't take now (EAGAIN) waits. */
export function waitingWriter({ write, onLost }: LineWriterDeps): (line: string) => void {
  let waiting: Buffer[] = [];
  let waitingBytes = 0;
  let lost = 0;
  const writeWaiting = (): void => {
    while (waiting[0] !== undefined) {
      const bytes = waiting[0];
      try {
        const written = write(bytes);
        waitingBytes -= written;
        if (written < bytes.length) waiting[0] = bytes.subarray(written);
        else waiting.shift();
      } catch (error) {
        if (codeOf(error) === 'EAGAIN') return void setTimeout(writeWaiting, TRY_AGAIN_MS).unref();
        lost += waiting.length;
        waiting = [];
        waitingBytes = 0;
      }
    }
    const count = lost;
    lost = 0;
    if (count > 0) onLost(count);
  };
  return (line) => {
    const bytes = Buffer.from(line);
    if (waitingBytes + bytes.length > WAITING_BYTES_MAX) {
      lost++;
      return;
    }
    waiting.push(bytes);
    waitingBytes += bytes.length;
    if (waiting.length === 1) writeWaiting();
  };
}

/** Takes a line with its newline. Never throws. */
export function lineWriter({ write, onLost }: LineWriterDeps): (line: string) => void {
  let lost = 0;
  const isWritten = (bytes: Buffer): boolean => {
    try {
      return write(bytes) === bytes.length;
    } catch {
      return false;
    }
  };
  return (line) => {
    if (!isWritten(Buffer.from(lost === 0 ? line : `\n${line}`))) {
      lost++;
      return;
    }
    const count = lost;
    lost = 0;
    if (count > 0) onLost(count);
  };
}
