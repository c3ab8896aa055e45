/** What md5-lanes.ts and the generator of its kernel must agree on. */
import { MD5_SCRATCH_ADDRESS } from '../domain/bodies/body-memory.ts';

/** Addresses in the chunk pool. */
export const MD5_SCRATCH = {
  maxLanes: 8,
  /** The address of each lane's input. */
  addresses: MD5_SCRATCH_ADDRESS,
  /** The first state word of every lane, then the second of every lane, and so on. */
  states: MD5_SCRATCH_ADDRESS + 128,
  /** The kernel's copy of the current blocks. */
  words: MD5_SCRATCH_ADDRESS + 512,
  /** Each of `MD5_SINES`, four times. */
  sines: MD5_SCRATCH_ADDRESS + 1024,
  /** For input that is not in the pool. */
  input: MD5_SCRATCH_ADDRESS + 2048,
  inputBytes: 32 * 1024,
} as const;

/** The constant of each step. Source: RFC 1321, section 3.4. */
export const MD5_SINES = Int32Array.from({ length: 64 }, (_, step) => 2 ** 32 * Math.abs(Math.sin(step + 1)));
