/**
 * The file `durable-position`: a position up to which the log is known to be durable. Without it, a log that has lost
 * its end after a crash looks like one whose last write was interrupted. Only a single node updates it, because peers
 * track the position of any other (R16).
 *
 * It is overwritten after each batch and never fsynced, so no write waits for it. It is current after a killed process.
 * After a power failure it may be outdated or invalid, but it is never ahead of the log.
 *
 *   position 8 | crc 4 (salted like the log's headers, so that it applies to no other log)
 *
 * Source: protocol#log-recovery.
 */
import { getU64 } from '../../common/encoding/bytes.ts';
import { crc32 } from '../../common/encoding/crc32.ts';
import { SerialQueue } from '../../common/pacing/serial-queue.ts';
import type { Disk, DiskFile } from '../../common/ports/disk.ts';
import { openIfExists, withFile } from '../io/disk-errors.ts';
import type { Identity } from './identity-file.ts';

const POSITION_BYTES = 8;
const FILE_BYTES = 12;

/** Returns the position that the log is known to have reached, according to this file and the last clean shutdown. */
export async function readMinLogEnd(disk: Disk, directory: string, identity: Identity): Promise<number> {
  const bytes = await withFile(disk, getLogEndPath(directory), (file) => file.read(0, FILE_BYTES)).catch(() => null);
  const isValid = bytes?.length === FILE_BYTES && bytes.readUInt32BE(POSITION_BYTES) === computeCrc(bytes, identity);
  return Math.max(identity.logEnd ?? 0, isValid ? getU64(bytes, 0) : 0);
}

export class LogEndFile {
  readonly #disk: Disk;
  readonly #path: string;
  readonly #identity: Identity;
  #file: DiskFile | null = null;
  #pendingPosition: number | null = null;
  readonly #writes = new SerialQueue();

  constructor(disk: Disk, directory: string, identity: Identity) {
    this.#disk = disk;
    this.#path = getLogEndPath(directory);
    this.#identity = identity;
  }

  /** Stores the position in the background. A failure only leaves an older one. */
  update(durablePosition: number): void {
    if (this.#pendingPosition === null) this.#writes.run(() => this.#write()).catch(() => undefined);
    this.#pendingPosition = durablePosition;
  }

  async close(): Promise<void> {
    await this.#writes.drain();
    await this.#file?.close().catch(() => undefined);
  }

  async #write(): Promise<void> {
    const bytes = Buffer.alloc(FILE_BYTES);
    bytes.writeBigUInt64BE(BigInt(this.#pendingPosition ?? 0));
    bytes.writeUInt32BE(computeCrc(bytes, this.#identity), POSITION_BYTES);
    this.#pendingPosition = null;
    this.#file ??=
      (await openIfExists(this.#disk, this.#path, 'update')) ?? (await this.#disk.open(this.#path, 'create'));
    await this.#file.write(0, [bytes]);
  }
}

export function getLogEndPath(directory: string): string {
  return `${directory}/durable-position`;
}

function computeCrc(bytes: Buffer, { logSalt }: Identity): number {
  return crc32(bytes.subarray(0, POSITION_BYTES), crc32(Buffer.from(logSalt, 'hex')));
}
