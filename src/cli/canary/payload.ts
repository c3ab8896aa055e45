/**
 * Self-verifying object bodies. A header line holds the seed, key, version and size, and the remaining bytes are
 * derived from that line. A reader regenerates the body to detect bit flips, torn writes and misdirected reads without
 * a stored checksum.
 */
import { createHash, hash } from 'node:crypto';

export interface PayloadId {
  /** Identifies the canary (the test client) that wrote the body. */
  readonly seed: string;
  /** The object key. */
  readonly object: string;
  readonly version: number;
}

const HEADER_PATTERN = /^dht-canary ([0-9a-f]{1,64}) (\S{1,200}) (\d{1,15}) (\d{1,9})\n/;
const MAX_HEADER_BYTES = 320;

/** Generates a body of `size` bytes. The header line is never truncated, so a very small body may exceed `size`. */
export function generatePayload({ seed, object, version }: PayloadId, size: number): Buffer {
  const line = Buffer.from(`dht-canary ${seed} ${object} ${version} ${size}\n`);
  const fillerBytes = Math.max(0, size - line.length);
  if (fillerBytes === 0) return line;
  return Buffer.concat([line, createHash('shake256', { outputLength: fillerBytes }).update(line).digest()]);
}

/** Verifies a body and returns its version, or null if it is corrupt or belongs to another object. */
export function verifyPayload(body: Buffer, seed: string, object: string): number | null {
  const [, foundSeed, foundObject, version, size] =
    HEADER_PATTERN.exec(body.toString('latin1', 0, MAX_HEADER_BYTES)) ?? [];
  if (foundSeed !== seed || foundObject !== object) return null;
  const id = { seed, object, version: Number(version) };
  // The size field may itself be corrupt, so never generate more bytes than were read.
  return Number(size) <= body.length && generatePayload(id, Number(size)).equals(body) ? id.version : null;
}

/**
 * Returns a deterministic body size. Seven in eight bodies are small, and the rest are up to `sizeMax` bytes, so that
 * both inline and streamed storage are tested.
 */
export function choosePayloadSize({ seed, object, version }: PayloadId, sizeMax: number): number {
  const sample = Number.parseInt(hash('sha256', `${seed} ${object} ${version}`, 'hex').slice(0, 8), 16);
  const limit = sample % 8 === 0 ? sizeMax : Math.min(sizeMax, MAX_SMALL_BODY_BYTES);
  return 1 + (Math.floor(sample / 8) % limit);
}

const MAX_SMALL_BODY_BYTES = 16 * 1024;
