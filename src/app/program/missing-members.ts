/** Tells who started one node in the directory of a whole ring that the others are missing. */
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';

/** Milliseconds until other members should have answered. */
const OTHERS_TIMEOUT_MS = 5_000;
/** Members that are named. */
const NAMES_SHOWN = 10;

interface RingNode {
  view(): { readonly nodeId: string };
  ring(): {
    readonly members: readonly { readonly nodeId: string; readonly name: string; readonly liveness: string }[];
  };
}

/**
 * Warns once when too few members of the node's ring run some seconds after its start. That happens to who starts one
 * node in the directory of a whole ring.
 */
export function warnWhenAlone(
  node: RingNode,
  { clock, log }: { readonly clock: Clock; readonly log: Log },
  dataDirectory: string,
): void {
  clock.after(OTHERS_TIMEOUT_MS, () => {
    const { members } = node.ring();
    const { nodeId } = node.view();
    const silent = members.filter((member) => member.nodeId !== nodeId && member.liveness !== 'alive');
    if (silent.length * 2 < members.length || silent.length === 0) return;
    const names = silent
      .map(({ name }) => name)
      .sort()
      .slice(0, NAMES_SHOWN);
    const more = silent.length > names.length ? ` and ${silent.length - names.length} more` : '';
    const running = silent.length === members.length - 1 ? 'only this one runs' : `${silent.length} do not answer`;
    log.warn('The other nodes of the ring are missing', {
      detail:
        `the data in ${dataDirectory} belongs to a ring of ${members.length} nodes, of which ${running}. Start the ` +
        `others too: ${names.join(', ')}${more}. For a new ring choose another --data-dir`,
    });
  });
}
