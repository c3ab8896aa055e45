/**
 * Rejects a repair request whose epoch (layout version) differs from the local one.
 *
 * The layout can change during any await. Callers must first await `views.layoutBarrier()`, which is pending while a
 * new layout is being persisted. They must then call this function and read the store with no await in between. A scan
 * needs a second call when it ends, because a new layout may have discarded its keys. Source: protocol R3, R14.
 *
 * @returns Null if the epochs match. Otherwise a `stale-epoch` reply, which includes the local layout if it is newer.
 */
import type { Epoch } from '../../common/domain/ids.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { StaleEpochReply } from '../../rpc/protocol/message.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';

export function checkEpochMismatch(views: ViewSource, epoch: Epoch, rules: Rules): StaleEpochReply | null {
  const layout = views.current()?.layout ?? null;
  if (!rules.epochFence && layout !== null) return null;
  if (layout !== null && layout.epoch === epoch && views.layoutBarrier() === null) return null;
  const isNewer = layout !== null && layout.epoch > epoch;
  return { kind: 'stale-epoch', epoch: layout?.epoch ?? 0, layout: isNewer ? layout : null };
}
