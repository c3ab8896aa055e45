/** Readers that find lost data in their first `next`, before a response has started. Source: protocol#lost-bodies. */
import type { BodyReader, ByteRange } from '../../common/domain/registers/object-operation.ts';

/** Runs `check` before the first chunk. It should end early once `isCanceled` returns true. */
export function checkFirst(reader: BodyReader, check: (isCanceled: () => boolean) => Promise<void>): BodyReader {
  let [isChecked, isCanceled] = [false, false];
  return {
    next: async () => {
      if (!isChecked) await check(() => isCanceled);
      isChecked = true;
      return await reader.next();
    },
    free: (chunk) => reader.free?.(chunk),
    cancel: () => {
      isCanceled = true;
      reader.cancel();
    },
  };
}

/** Reads the range twice. Use it only for a body that is known to be damaged. */
export function openVerified(open: (range: ByteRange) => BodyReader, range: ByteRange): BodyReader {
  return checkFirst(open(range), (isCanceled) => verifyRange(open(range), isCanceled));
}

/** Reads and drops all chunks. */
export async function verifyRange(reader: BodyReader, isCanceled: () => boolean): Promise<void> {
  try {
    for (let chunk = await reader.next(); chunk !== null && !isCanceled(); chunk = await reader.next())
      reader.free?.(chunk);
  } finally {
    reader.cancel();
  }
}
