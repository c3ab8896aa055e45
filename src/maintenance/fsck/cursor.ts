/** The position of a check between two requests. It can lie within a version, which may hold terabytes. */
import * as z from 'zod';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { isReservedName } from '../../common/domain/registers/reserved-name.ts';
import { CAUSES } from './problems.ts';

const positionSchema = z.object({
  name: z.string().refine((name) => name !== '' && name.isWellFormed() && !isReservedName(name)),
  /** The last version that was started. Null if all of the key's versions are done. */
  seq: z
    .string()
    .regex(/^[0-9a-f]{22}$/)
    .nullable(),
  /** How many of that version's checks are done. Null if all are. */
  checksDone: z.int().min(0).nullable(),
  /** The worst result of those checks. */
  problem: z.object({ cause: z.enum(CAUSES), detail: z.string() }).nullable(),
});

export type CursorPosition = Readonly<z.infer<typeof positionSchema>>;

export function toPositionAfterKey(name: string): CursorPosition {
  return { name, seq: null, checksDone: null, problem: null };
}

export function encodePosition(position: CursorPosition): string {
  return Buffer.from(JSON.stringify(position)).toString('base64url');
}

/** @throws DhtError DHT_ERR_REQUEST_INVALID */
export function parsePosition(cursor: string): CursorPosition {
  try {
    return positionSchema.parse(JSON.parse(Buffer.from(cursor, 'base64url').toString()));
  } catch {
    throw new DhtError('DHT_ERR_REQUEST_INVALID', 'cursor: Expected the cursor of a previous page.');
  }
}
