/**
 * Checks that acknowledged writes survive (I14, I17). The write that produced a key's final value must not have
 * completed before another acknowledged write started. This is weaker than the linearizability check, but it identifies
 * the lost write. Each put has a unique tag that identifies its value.
 */
import type { ObjectEntry } from '../history.ts';

/** Whether the operation may have changed the register, based on what its client observed. */
function isWrite({ op, result }: ObjectEntry): boolean {
  if (op.kind === 'get' || result?.kind === 'precondition-failed') return false;
  return !(result?.kind === 'deleted' && !result.wasPresent);
}

/**
 * @param entries - All operations on the key.
 * @param finalTag - Tag of the key's final value, or null if absent.
 * @returns The violation, or null.
 */
export function checkDurability(name: string, entries: readonly ObjectEntry[], finalTag: string | null): string | null {
  const writes = entries.filter((entry) => entry.key === name && isWrite(entry));
  const acknowledged = writes.filter(({ returnAt }) => returnAt !== null);
  const last = writes.filter(({ returnAt }) => !acknowledged.some(({ invokeAt }) => invokeAt > (returnAt ?? Infinity)));
  const isPossible =
    finalTag === null
      ? acknowledged.length === 0 || last.some(({ op }) => op.kind === 'delete')
      : last.some(({ op }) => op.kind === 'put' && op.tag === finalTag);
  if (isPossible) return null;
  const expected = last.map(
    ({ op, returnAt }) =>
      `${op.kind}${op.kind === 'put' ? ` ${op.tag.slice(0, 8)}` : ''} ` +
      `(${returnAt === null ? 'unknown' : 'acknowledged'})`,
  );
  return (
    `"${name}" holds ${finalTag === null ? 'nothing' : finalTag.slice(0, 8)} at the end, expected one of: ` +
    `${expected.join(', ') || 'nothing'}`
  );
}
