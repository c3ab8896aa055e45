/** Decides from the traces of the drives whether MinIO has run. Does no I/O. Source: docs/internals/conversion.md. */
import type { ConversionState } from './conversion-state.ts';

export interface DriveTrace {
  /** From `readActivityTrace`. */
  readonly text: string;
  /** When the file system created format.json and .minio.sys/tmp, in Unix milliseconds, or 0 if that is unknown. */
  readonly formatCreatedMs: number;
  readonly tmpCreatedMs: number;
  readonly isTrashEmpty: boolean;
  readonly isFileSystemMode: boolean;
}

/** The modification times in a trace, in Unix milliseconds. NaN stands for a missing or unreadable file. */
type Times = Readonly<Record<'format' | 'tmp' | 'trash', number>>;

/** A copy writes format.json and tmp within this time, and MinIO needs about as long to start. */
const COPY_WINDOW_MS = 1_000;
/** File systems take their times from a coarse clock. */
const TICK_MS = 10;

/** MinIO writes to several drives if it has them, so an accident on one is no evidence. */
export function hasMinioRun(recorded: readonly string[], traces: readonly DriveTrace[]): boolean {
  const known = recorded.map(parseTimes);
  const witnesses = traces.filter((trace) => showsActivity(known, trace));
  return witnesses.length >= (traces.length > 1 ? 2 : 1);
}

/** Returns the latest write of MinIO that these traces show, in Unix milliseconds, or 0. */
export function getLastActivity(traces: readonly string[]): number {
  return Math.max(0, ...traces.map(parseTimes).flatMap(({ tmp, trash }) => [tmp || 0, trash || 0]));
}

/** Returns a time up to which all that MinIO wrote is converted or on the list, in Unix milliseconds, or 0. */
export function getConvertedUntil({ convertedUntilMs, hasDiverged, traces }: ConversionState): number {
  return convertedUntilMs ?? (hasDiverged ? 0 : getLastActivity(traces));
}

/** Inodes do not count, because a restore changes them. */
function showsActivity(known: readonly Times[], trace: DriveTrace): boolean {
  const times = parseTimes(trace.text);
  // MinIO creates both directories when it starts, although old releases have no trash.
  if (Number.isNaN(times.tmp) || (Number.isNaN(times.trash) && known.some(({ trash }) => trash > 0))) return false;
  // MinIO's deletions fill the trash, whereas operators empty it.
  const isKnown = known.some(
    ({ tmp, trash }) => isSameTime(tmp, times.tmp) && (trace.isTrashEmpty || isSameTime(trash, times.trash)),
  );
  return !isKnown && !hasTimesOfCopy(times, trace) && !hasCopiedTmp(known, times, trace);
}

/**
 * In file system mode, a copy may write every fs.json between format.json and tmp. But MinIO never replaces tmp there,
 * so one that has not changed since its creation came with the copy.
 */
function hasCopiedTmp(known: readonly Times[], { tmp }: Times, trace: DriveTrace): boolean {
  const isCopy = trace.isFileSystemMode && known.every((times) => trace.formatCreatedMs > times.tmp);
  return isCopy && tmp >= trace.tmpCreatedMs - TICK_MS && tmp <= trace.tmpCreatedMs + COPY_WINDOW_MS;
}

/** Archives round times to seconds. */
function isSameTime(recordedMs: number, foundMs: number): boolean {
  return Object.is(recordedMs, foundMs) || (foundMs % 1000 === 0 && Math.abs(foundMs - recordedMs) < 1000);
}

/**
 * Recognizes a copy that has not preserved the times. It writes tmp together with format.json, and is done with tmp
 * once it has created the trash. MinIO leaves format.json alone, and changes tmp with every upload.
 */
function hasTimesOfCopy({ format, tmp, trash }: Times, { formatCreatedMs, tmpCreatedMs }: DriveTrace): boolean {
  const isPreserved = tmp < tmpCreatedMs - TICK_MS;
  const hasUpload = tmp > trash + TICK_MS;
  const distanceMs = Math.abs(Math.max(tmp, trash || 0) - Math.max(format, formatCreatedMs));
  return !isPreserved && !hasUpload && distanceMs <= COPY_WINDOW_MS;
}

/** A trace has INODE:NANOSECONDS:SIZE for each file. */
function parseTimes(text: string): Times {
  const [format = NaN, tmp = NaN, trash = NaN] = text
    .split(',')
    .map((stamp) => Number(/^\d+:(\d+)\d{6}:/.exec(stamp)?.[1]));
  return { format, tmp, trash };
}
