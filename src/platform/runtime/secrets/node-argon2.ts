import crypto from 'node:crypto';
import { promisify } from 'node:util';
import type { DeriveArgon2Key } from '../../../common/ports/argon2.ts';

/** Runs on the libuv thread pool. Null before Node.js 24.7, which added Argon2. */
export const deriveArgon2Key: DeriveArgon2Key | null =
  'argon2' in crypto
    ? ({ password, salt, memoryKiB, passes, lanes, keyBytes }) =>
        promisify(crypto.argon2)('argon2id', {
          message: password,
          nonce: salt,
          memory: memoryKiB,
          passes,
          parallelism: lanes,
          tagLength: keyBytes,
        })
    : null;
