/**
 * Checks that acknowledged writes survive (I14, I17). A key's final value must come from a write that was not
 * superseded. A write is superseded if an acknowledged write started after it completed. This check is weaker than the
 * linearizability check, but it identifies the lost write.
 */
import type { ObjectEntry } from '../history.ts';

/** Whether the operation may have changed the object, based on what its client observed. */
function isWrite({ op, result }: ObjectEntry): boolean {
  if (op.kind === 'get' || result?.kind === 'precondition-failed') return false;
  return !(result?.kind === 'deleted' && !result.wasPresent);
}

/**
 * @param entries - All operations on the key.
 * @param finalWriteId - ID of the put that wrote the key's final value, or null if the key is absent.
 * @returns The violation, or null.
 */
export function checkDurability(
  name: string,
  entries: readonly ObjectEntry[],
  finalWriteId: string | null,
): string | null {
  const writes = entries.filter((entry) => entry.key === name && isWrite(entry));
  const acknowledgedWrites = writes.filter(({ returnAt }) => returnAt !== null);
  const unsupersededWrites = writes.filter(
    ({ returnAt }) => !acknowledgedWrites.some(({ invokeAt }) => invokeAt > (returnAt ?? Infinity)),
  );
  const isPossible =
    finalWriteId === null
      ? acknowledgedWrites.length === 0 || unsupersededWrites.some(({ op }) => op.kind === 'delete')
      : unsupersededWrites.some(({ op }) => op.kind === 'put' && op.writeId === finalWriteId);
  if (isPossible) return null;
  const expected = unsupersededWrites.map(
    ({ op, returnAt }) =>
      `${op.kind}${op.kind === 'put' ? ` ${op.writeId.slice(0, 8)}` : ''} ` +
      `(${returnAt === null ? 'unknown' : 'acknowledged'})`,
  );
  return (
    `"${name}" holds ${finalWriteId === null ? 'nothing' : finalWriteId.slice(0, 8)} at the end, expected one of: ` +
    `${expected.join(', ') || 'nothing'}`
  );
}
