/**
 * Lists the objects stored on this node, under the public field names of the Chord API: `files` are the objects for
 * which this node is the primary (the first replica that is up), and `backUpFiles` are those for which it is a
 * secondary. Pages follow index order. Object names are read from the log, because the index stores only their hashes.
 *
 * Source: protocol#liveness.
 */
import { isReservedName } from '../../../common/domain/registers/reserved-name.ts';
import { getKeyPosition, type ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import { findOwner } from '../../../cluster/ring/owner.ts';
import { findOrdinaryReplicas } from '../../../cluster/ring/placement.ts';
import { findRangesReplicatedBy } from '../../../cluster/ring/replicated-ranges.ts';
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import type { Store, ScanEntry } from '../../../storage/io/store.ts';
import type { FilesPage } from '../node-service.ts';

const RECORD_LOAD_CONCURRENCY = 64;

/** Returns the page after `cursor`, which is null or the cursor of the previous page. */
export async function listFilesPage(
  store: Pick<Store, 'registers' | 'scanner'>,
  view: ClusterView,
  cursor: string | null,
  limit: number,
): Promise<FilesPage> {
  const { layout, self } = view;
  // The cursor holds an index into this node's token ranges, which are always visited in the same order.
  const entries: ScanEntry[] = [];
  let lastKey: ObjectKey | null = null;
  let resumePoint = parseCursor(cursor);
  for (const [i, range] of findRangesReplicatedBy(layout, self).entries()) {
    if (i < resumePoint.rangeIndex) continue;
    let after = i === resumePoint.rangeIndex ? resumePoint.after : null;
    for (;;) {
      const page = await store.scanner.scan(range, after, limit - entries.length);
      entries.push(...page.entries);
      after = page.entries.at(-1)?.key ?? after;
      if (page.isLast) break;
      if (entries.length >= limit) {
        lastKey = after;
        break;
      }
    }
    resumePoint = { rangeIndex: i, after: lastKey };
    if (lastKey !== null) break;
    if (entries.length >= limit) {
      resumePoint = { rangeIndex: i + 1, after: null };
      break;
    }
  }
  const hasMore =
    lastKey !== null ||
    (entries.length >= limit && resumePoint.rangeIndex < findRangesReplicatedBy(layout, self).length);
  const files: string[] = [];
  const backUpFiles: string[] = [];
  for (let offset = 0; offset < entries.length; offset += RECORD_LOAD_CONCURRENCY) {
    const objects = await Promise.all(
      entries.slice(offset, offset + RECORD_LOAD_CONCURRENCY).map(async (entry) => {
        const name = entry.kind === 'object' && !entry.isHidden ? await store.registers.findName(entry.key) : null;
        return name === null ? null : { name, key: entry.key };
      }),
    );
    for (const object of objects) {
      if (object === null || isReservedName(object.name)) continue;
      const position = getKeyPosition(object.key, layout.keyBits);
      if (findOwner(view, position) === self) files.push(object.name);
      else if (findOrdinaryReplicas(layout, position).all.includes(self)) backUpFiles.push(object.name);
    }
  }
  return { files, backUpFiles, cursor: hasMore ? `${resumePoint.rangeIndex}.${resumePoint.after ?? ''}` : null };
}

function parseCursor(cursor: string | null): { rangeIndex: number; after: ObjectKey | null } {
  const match = /^(\d{1,6})\.([0-9a-f]{40})?$/.exec(cursor ?? '0.');
  if (match === null) return { rangeIndex: 0, after: null };
  return { rangeIndex: Number(match[1]), after: (match[2] ?? null) as ObjectKey | null };
}
