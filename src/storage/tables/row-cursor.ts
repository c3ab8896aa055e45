/** The interface between merged-cursor.ts and its inputs. */
import type { ValueSlice } from './block-format.ts';
import type { KeyBuffer } from './key-buffer.ts';
import type { KeyInterval } from './run.ts';

export type CursorStep = 'ready' | 'blocked' | 'end';

/** Starts before its first item, which is a row or a gap. */
export interface RowCursor {
  /** The key of the row, or the start of the gap. */
  readonly key: KeyBuffer;
  readonly gap: KeyInterval | null;
  next(): CursorStep;
  /** Makes `next` continue at `key`, which must not be below the current one. */
  seek(key: Buffer): void;
  readValue?(target: ValueSlice): void;
}
