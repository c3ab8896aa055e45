/**
 * The disk writes of `dht salvage`. Nothing is deleted, and each step can be repeated after a crash.
 *
 *   salvaged/ID/     the report of one run, and copies of the files that it corrected
 *   salvaged/files/  body files that the rewritten log does not explain
 *   log-ID/          the rewritten log, which counts only once the identity file names it
 *
 * Source: protocol#salvage.
 */
import { ZERO_BALLOT } from '../../common/domain/ballot.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { getBodyDirectory, getStagingDirectory } from '../bodies/body-format.ts';
import { scanBodyFiles, type VisitReferencedBodies } from '../bodies/body-inventory.ts';
import { BUCKET_COUNT } from '../index/bucket-table.ts';
import type { WatermarkMap } from '../index/watermark-map.ts';
import type { Correction } from '../log/damaged-batch.ts';
import type { LogRecord } from '../log/log-record.ts';
import { LogSegments } from '../log/log-segments.ts';
import { WindowedReader, WINDOW_BYTES } from '../log/windowed-reader.ts';
import { WriteAheadLog } from '../log/write-ahead-log.ts';
import type { Identity } from '../volume/identity-file.ts';

const SEGMENT_BYTES = 64 * 1024 * 1024;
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
    const source = new WindowedReader(file, await file.size(), () => Promise.resolve());
    const copy = await disk.open(`${keepDirectory}${path.slice(path.lastIndexOf('/'))}.damaged`, 'create');
    try {
      for (let at = 0; at < source.size; at += WINDOW_BYTES)
        await copy.write(at, [await source.read(at, WINDOW_BYTES)]);
      await copy.sync();
    } finally {
      await copy.close();
    }
    await disk.syncDirectory(keepDirectory);
    for (const { offset, byte } of corrections) await file.writeDurably(offset, [Buffer.of(byte)]);
  } finally {
    await file.close();
  }
}

/** Returns the bodies that have a file but are not referenced. */
export async function findUnexplainedBodies(
  disk: Disk,
  directory: string,
  visitReferenced: VisitReferencedBodies,
): Promise<readonly BodyId[]> {
  return (await scanBodyFiles({ ...disk, makeDirectory: () => Promise.resolve() }, directory, visitReferenced))
    .unreferenced;
}

/** Moves the files out of the reach of garbage collection. */
export async function setBodiesAside(disk: Disk, directory: string, bodyIds: readonly BodyId[]): Promise<void> {
  const target = `${getSalvagedDirectory(directory)}/files`;
  await disk.makeDirectory(target);
  const groups = [
    ...[...Map.groupBy(bodyIds, (id) => getBodyDirectory(directory, id))].map(([from, ids]) => ({
      from,
      ids,
      suffix: '',
    })),
    { from: getStagingDirectory(directory), ids: bodyIds, suffix: '.staged' },
  ];
  for (const { from, ids, suffix } of groups) {
    const names = new Set(await disk.list(from));
    const present = ids.filter((id) => names.has(id));
    if (present.length === 0) continue;
    for (const id of present) await disk.rename(`${from}/${id}`, `${target}/${id}${suffix}`);
    await disk.syncDirectory(target);
    await disk.syncDirectory(from);
  }
}

/** Writes the log that `identity` names, from scratch. */
export class LogRewriter {
  readonly #log: WriteAheadLog;

  static async create(disk: Disk, directory: string, identity: Identity): Promise<LogRewriter> {
    await disk.makeDirectory(`${directory}/${identity.logName}`);
    return new LogRewriter(disk, directory, identity);
  }

  private constructor(disk: Disk, directory: string, { logName, nodeId, keyBits, logSalt }: Identity) {
    const ignore = (): void => undefined;
    this.#log = new WriteAheadLog(
      {
        disk,
        onSeal: ignore,
        onDurable: ignore,
        onFailure: ignore,
        retryUntilSpace: (write) => write(),
        verifyOwnership: () => Promise.resolve(),
      },
      {
        directory: `${directory}/${logName}`,
        nodeId,
        keyBits,
        salt: Buffer.from(logSalt, 'hex'),
        segmentBytes: SEGMENT_BYTES,
      },
      new LogSegments([]),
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
