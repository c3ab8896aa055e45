/**
 * The audit log's output. Each entry is written synchronously, without fsync, so it survives a crash of the process. A
 * full or slow output never blocks the node: entries are buffered in memory, and dropped if the buffer is full.
 */
import { closeSync, fstatSync, openSync, statSync, writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';
import { openWithoutBlocking } from './log-output.ts';

export interface AuditOutputEvents {
  /** A write failed or the buffer is full. Called once per outage. */
  readonly onFailure: (detail: string) => void;
  /** Reports the number of dropped entries. Called when the buffer has drained, or at shutdown. */
  readonly onLost: (count: number) => void;
}

export interface AuditOutput {
  /** Writes one line, which must end in a newline. Never throws. */
  readonly write: (line: string) => void;
  /** Waits up to FLUSH_TIMEOUT_MS for the buffer to drain, and reports any remaining entries as lost. */
  readonly flush: () => Promise<void>;
}

const STDOUT = 1;
/** About 30,000 typical entries. */
const MAX_BUFFER_BYTES = 16 * 2 ** 20;
const RETRY_INTERVAL_MS = 50;
const FLUSH_TIMEOUT_MS = 2_000;
const ROTATION_CHECK_MS = 1_000;

/**
 * Appends to a file, or writes to standard output for "-".
 *
 * @throws Error if the file cannot be opened.
 */
export function openAuditOutput(file: string, events: AuditOutputEvents): AuditOutput {
  const fd = file === '-' ? STDOUT : openSync(file, 'a', 0o600);
  const isFile = fstatSync(fd).isFile();
  if (isFile && file !== '-') return createBufferedOutput(createRotatingWriter(file, fd), events);
  const target = (isFile ? null : openWithoutBlocking(fd)) ?? (file === '-' ? process.stdout.fd : fd);
  return createBufferedOutput((bytes) => writeSync(target, bytes), events);
}

/** @param write - Returns the number of bytes written, or throws. Unwritten bytes are retried. */
export function createBufferedOutput(
  write: (bytes: Buffer) => number,
  { onFailure, onLost }: AuditOutputEvents,
  bufferBytesMax = MAX_BUFFER_BYTES,
): AuditOutput {
  const pending: Buffer[] = [];
  let pendingBytes = 0;
  let lostCount = 0;
  let isFailing = false;

  const reportFailure = (detail: string): void => {
    if (!isFailing) onFailure(detail);
    isFailing = true;
  };
  const reportLoss = (): void => {
    if (lostCount > 0) onLost(lostCount);
    lostCount = 0;
    isFailing = false;
  };
  const drain = (): void => {
    let doneCount = 0;
    try {
      for (const bytes of pending) {
        const written = write(bytes);
        pendingBytes -= written;
        pending[doneCount] = bytes.subarray(written);
        if (written < bytes.length) break;
        doneCount++;
      }
    } catch (error) {
      if (getErrnoCode(error) !== 'EAGAIN') reportFailure(String(error));
    }
    pending.splice(0, doneCount);
    if (pending.length > 0) setTimeout(drain, RETRY_INTERVAL_MS).unref();
    else reportLoss();
  };
  return {
    write: (line) => {
      const bytes = Buffer.from(line);
      if (pendingBytes + bytes.length > bufferBytesMax) {
        lostCount++;
        return reportFailure('the output is too slow');
      }
      pendingBytes += bytes.length;
      if (pending.push(bytes) === 1) drain();
    },
    flush: async () => {
      for (let waitedMs = 0; pending.length > 0 && waitedMs < FLUSH_TIMEOUT_MS; waitedMs += RETRY_INTERVAL_MS)
        await sleep(RETRY_INTERVAL_MS);
      lostCount += pending.length;
      reportLoss();
    },
  };
}

/** Reopens the file after it was renamed or deleted, so that log rotation needs no signal. */
function createRotatingWriter(file: string, initialFd: number): (bytes: Buffer) => number {
  let fd = initialFd;
  let checkedAt = -Infinity;
  return (bytes) => {
    if (performance.now() - checkedAt >= ROTATION_CHECK_MS) {
      checkedAt = performance.now();
      try {
        if (statSync(file, { throwIfNoEntry: false })?.ino !== fstatSync(fd).ino) {
          const previous = fd;
          fd = openSync(file, 'a', 0o600);
          closeSync(previous);
        }
      } catch {
        // Keep writing to the old file rather than lose entries.
      }
    }
    return writeSync(fd, bytes);
  };
}
