/**
 * The disk writes of `dht salvage`, and others that keep damaged bytes. Nothing old is deleted, and each step can be
 * repeated after a crash.
 *
 *   salvaged/ID/       the report of one run, and copies of the files that it corrected.
 *                      Its file `unfinished` proves that the identity file has never named log-ID/.
 *   salvaged/files/    body files that the rewritten log does not explain
 *   salvaged/torn-*    a torn write that was truncated from the log of a single node
 *   salvaged/record-*  a corrupt record of a key that this node no longer replicates
 *   log-ID/            the rewritten log, which counts only once the identity file names it
 *
 * Source: protocol#salvage.
 */
import { assertDefined } from '../../../common/domain/errors/assert.ts';
import { ZERO_BALLOT } from '../../../common/domain/registers/ballot.ts';
import type { BodyId } from '../../../common/domain/ids.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import type { Disk, DiskFile } from '../../../common/ports/disk.ts';
import { getBodyPath } from '../../bodies/body-format.ts';
import { setBodiesAside } from '../../bodies/set-aside.ts';
import { removeIfExists } from '../../io/disk-errors.ts';
import { BUCKET_COUNT } from '../../index/bucket-table.ts';
import type { WatermarkMap } from '../../index/watermark-map.ts';
import type { Correction } from '../../log/damaged-batch.ts';
import type { LogRecord } from '../../log/log-record.ts';
import { LogSegments } from '../../log/log-segments.ts';
import { WindowedReader, WINDOW_BYTES } from '../../log/windowed-reader.ts';
import { WriteAheadLog } from '../../log/write-ahead-log.ts';
import { fitSizeToVolume } from '../../space/space-guard.ts';
import type { RecoveredStore } from '../store-recovery.ts';
import type { Identity } from '../identity-file.ts';
import { removeScratch } from './scratch-space.ts';

const MAX_SEGMENT_BYTES = 64 * 1024 * 1024;
/** Small, so that later damage to one batch loses little. */
const BATCH_BYTES = 256 * 1024;

export function getSalvagedDirectory(directory: string): string {
  return `${directory}/salvaged`;
}

/** Copies the file into `keepDirectory`, and only then corrects it. */
export async function correctFile(
  disk: Disk,
  path: string,
  corrections: readonly Correction[],
  keepDirectory: string,
): Promise<void> {
  const file = await disk.open(path, 'update');
  try {
    await copyFile(disk, file, 0, keepDirectory, `${path.slice(path.lastIndexOf('/') + 1)}.damaged`);
    for (const { offset, byte } of corrections) await file.writeDurably(offset, [Buffer.of(byte)]);
  } finally {
    await file.close();
  }
}

/** Durably copies the file from `offset` on. */
async function copyFile(disk: Disk, file: DiskFile, offset: number, directory: string, name: string): Promise<void> {
  const source = new WindowedReader(file, await file.size(), () => Promise.resolve(), Infinity);
  await createFile(disk, directory, name, async (copy) => {
    for (let at = offset; at < source.size; at += WINDOW_BYTES)
      await copy.write(at - offset, [await source.read(at, WINDOW_BYTES)]);
  });
}

/** Durably stores the bytes of a corrupt record. */
export async function setRecordAside(disk: Disk, directory: string, id: string, bytes: Buffer): Promise<void> {
  const target = getSalvagedDirectory(directory);
  await disk.makeDirectory(target);
  await createFile(disk, target, `record-${id}`, (file) => file.write(0, [bytes]));
}

/** Leaves no partial file after a failure, which may be a full disk. */
async function createFile(
  disk: Disk,
  directory: string,
  name: string,
  write: (file: DiskFile) => Promise<void>,
): Promise<void> {
  const path = `${directory}/${name}`;
  await removeIfExists(disk, path);
  const copy = await disk.open(path, 'create');
  try {
    await write(copy);
    await copy.sync();
  } catch (error) {
    await disk.remove(path).catch(() => undefined);
    throw error;
  } finally {
    await copy.close();
  }
  await disk.syncDirectory(directory);
}

/** Sets aside the torn tail of the log, and the staged uploads whose records it may contain. */
export async function keepTornWrite(
  disk: Disk,
  directory: string,
  { state, segments, end, truncateTo }: RecoveredStore,
): Promise<{ readonly file: string; readonly bodyFiles: number }> {
  const candidates = state.staged.listFiles().filter((id) => state.staged.getPin(id) === null);
  const bodyIds: BodyId[] = [];
  for (const bodyId of candidates)
    if ((await disk.getFileId(getBodyPath(directory, bodyId)).catch(() => null)) !== null) bodyIds.push(bodyId);
  await setBodiesAside(disk, directory, bodyIds);
  const [target, name] = [getSalvagedDirectory(directory), `torn-${end.position}`];
  await copyFile(disk, assertDefined(segments.last(), 'torn segment').file, truncateTo ?? 0, target, name);
  return { file: `${target}/${name}`, bodyFiles: bodyIds.length };
}

export function getUnfinishedMarker(directory: string, id: string): string {
  return `${getSalvagedDirectory(directory)}/${id}/unfinished`;
}

/** Frees the space of the rewritten logs that the identity file has never named. */
export async function removeUnfinishedLogs(disk: Disk, directory: string, { logName }: Identity): Promise<void> {
  for (const name of await disk.list(directory)) {
    if (!name.startsWith('log-') || name === logName) continue;
    const marker = await disk.getFileId(getUnfinishedMarker(directory, name.slice('log-'.length))).catch(() => null);
    if (marker !== null) await removeScratch({ disk, directory: `${directory}/${name}` });
  }
}

/** Writes the log that `identity` names, from scratch. */
export class LogRewriter {
  readonly #log: WriteAheadLog;

  static async create(disk: Disk, directory: string, identity: Identity): Promise<LogRewriter> {
    await disk.makeDirectory(`${directory}/${identity.logName}`);
    const { totalBytes } = await disk.getSpace(directory);
    return new LogRewriter(disk, directory, identity, fitSizeToVolume('segment', MAX_SEGMENT_BYTES, totalBytes));
  }

  private constructor(disk: Disk, directory: string, identity: Identity, segmentBytes: number) {
    const { logName, nodeId, keyBits, logSalt } = identity;
    const ignore = (): void => undefined;
    const files = { disk, directory: `${directory}/${logName}`, salt: Buffer.from(logSalt, 'hex') };
    this.#log = new WriteAheadLog(
      {
        disk,
        onSeal: ignore,
        onDurable: ignore,
        onFailure: ignore,
        retryUntilSpace: (write) => write(),
        verifyOwnership: () => Promise.resolve(),
      },
      { ...files, nodeId, keyBits, segmentBytes },
      new LogSegments(files),
      { position: 0, sequence: 1, fileBytes: 0 },
    );
  }

  /** Returns the log position of the body, or 0 if there is none. */
  async append(record: LogRecord, body: Buffer | null = null): Promise<number> {
    const { bodyAt } = this.#log.append(record, body, 'none');
    if (this.#log.appendedPosition - this.#log.durablePosition >= BATCH_BYTES) await this.#log.commit();
    return bodyAt;
  }

  /** Must precede the registers. A purge is the only record that addresses one bucket. */
  async appendWatermarks(watermarks: WatermarkMap): Promise<void> {
    const entries = Array.from({ length: BUCKET_COUNT }, (_, bucket) => ({
      key: bucket.toString(16).padStart(4, '0').padEnd(40, '0') as ObjectKey,
      ballot: watermarks.get(bucket),
    }));
    await this.append({ kind: 'purge', entries: entries.filter(({ ballot }) => ballot.epoch > ZERO_BALLOT.epoch) });
  }

  /** Makes the log durable and returns its end position. */
  async commit(): Promise<number> {
    await this.#log.commit();
    return this.#log.durablePosition;
  }

  close(): Promise<void> {
    return this.#log.close();
  }
}
