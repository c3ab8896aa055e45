/**
 * Handles a start on a complete plain copy that has not been salvaged. If this host has the copies of all members, it
 * is restored like a backup, which holds bucket replication. Source: protocol#plain-copies.
 */
import { formatCopyRestoreId } from '../../../common/domain/cluster/restore.ts';
import { quoteArgument } from '../../../common/domain/formatting/shell-command.ts';
import { MAX_RECOVERIES } from '../../../common/domain/limits.ts';
import { findDirectories } from '../../../kv/offline/stopped-nodes.ts';
import { isPlainCopy } from '../../../storage/directory/copy-check.ts';
import { readIdentity } from '../../../storage/directory/identity-file.ts';
import type { LocalStore } from '../../../storage/local-store.ts';
import type { NodeDeps, NodeOptions } from '../node-options.ts';

export interface CopyStartContext {
  readonly deps: Pick<NodeDeps, 'disk' | 'log'>;
  readonly options: Pick<NodeOptions, 'hostVolumes'>;
  readonly directory: string;
}

const SEE_DOCS = 'See docs/operations/backup.md#plain-copies';

/** No other restore may be pending. */
export async function startOnCopy(context: CopyStartContext, store: LocalStore): Promise<void> {
  const { deps, directory } = context;
  const layout = store.node.layout();
  const restoreId = formatCopyRestoreId(layout);
  const peers = layout?.members.filter(({ nodeId }) => nodeId !== store.node.nodeId) ?? [];
  const copied = peers.length === 0 ? new Set() : await listCopiedNodes(context, restoreId);
  // A restore waits for every member, and the others may be originals.
  const isWhole = peers.every(({ nodeId }) => copied.has(nodeId));
  const mayRestore = layout !== null && layout.recoveries.length < MAX_RECOVERIES && isWhole;
  if (mayRestore) await store.identity.update({ restoreId });
  const restore = 'It is restored like a backup, which holds bucket replication. Run "dht fsck".';
  const detail = mayRestore ? `${introduceCopy(directory)} ${restore} ${SEE_DOCS}` : describeCopy(context, !isWhole);
  deps.log.warn('Starting on a copy of a running node', { detail });
}

export function describeCopy({ directory, options }: CopyStartContext, mayHaveOtherHosts = false): string {
  const { hostVolumes = [] } = options;
  const paths = (hostVolumes.length > 0 ? hostVolumes : [directory]).map(quoteArgument).join(' ');
  const restore = mayHaveOtherHosts
    ? ' If the other members are copies too, do the same for them, and start all with --restore and a new ID. ' +
      'Otherwise bucket replication can overwrite newer off-site data.'
    : '';
  const repair = `To repair it, stop dht and run "dht salvage --data-dir ${paths}".`;
  return `${introduceCopy(directory)} ${repair}${restore} ${SEE_DOCS}`;
}

function introduceCopy(directory: string): string {
  return `${directory} is a file copy of a running or crashed node, made without "dht backup".`;
}

/** Returns the IDs of this host's nodes that are copies, or already await this restore. */
async function listCopiedNodes({ deps: { disk }, options }: CopyStartContext, restoreId: string): Promise<Set<string>> {
  const nodeIds = new Set<string>();
  for (const volume of options.hostVolumes ?? [])
    for (const directory of await findDirectories(disk, volume).catch(() => [])) {
      const found = await readIdentity(disk, directory).catch(() => null);
      if (found?.kind !== 'identity') continue;
      const { identity } = found;
      if (identity.restoreId === restoreId || (await isPlainCopy(disk, directory, identity)))
        nodeIds.add(identity.nodeId);
    }
  return nodeIds;
}
