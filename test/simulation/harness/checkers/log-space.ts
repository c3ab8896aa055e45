/** Checks that the log of a quiescent node has returned its deleted bytes, and that maintenance has stopped (I40). */
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import type { SimNode } from '../sim-node.ts';

/** Returns one violation per running node that still has a shrink round ahead of it. */
export function findUnsettledLogs(nodes: readonly SimNode[]): readonly string[] {
  return nodes
    .filter((node) => (node.instance()?.store as Partial<LocalStore> | undefined)?.maintenance?.report?.().isShrinking)
    .map(({ name }) => `the log of ${name} never finishes shrinking`);
}
