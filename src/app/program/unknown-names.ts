/** Tells who mistyped the name of a node, or has no DNS for it, that the node can't be reached by it. */
import type { NodeSettings } from '../config/node-settings.ts';
import { advertised } from '../config/parse-settings.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';

/** Milliseconds until the names of nodes that are started together are known. */
const NAMES_TIMEOUT_MS = 2_000;
/** DNS has the name of a pod only some time after its start. */
const POD_NAMES_TIMEOUT_MS = 60_000;

/**
 * Warns of names that don't resolve some time after the start. The node goes on: it has to be able to restart while DNS
 * is away.
 */
export function warnOfUnknownNames(
  settings: NodeSettings,
  {
    clock,
    log,
    resolve,
  }: { readonly clock: Clock; readonly log: Log; readonly resolve: (host: string) => Promise<unknown> },
): void {
  const own = { flag: settings.advertise === null ? '--host' : '--advertise', host: advertised(settings).host };
  const warn = ({ flag, host }: typeof own, effect: string): void => {
    log.warn('The name of a node is unknown', {
      detail:
        `${flag} has "${host}", which doesn't resolve: ${effect}. Correct it, add it to DNS, or give an IP ` +
        'address',
    });
  };
  clock.after(settings.kubernetesStatefulSet === null ? NAMES_TIMEOUT_MS : POD_NAMES_TIMEOUT_MS, () => {
    resolve(own.host).catch(() => warn(own, 'other nodes cannot reach this one'));
    for (const host of new Set(settings.join.map((address) => address.host)))
      if (host !== own.host)
        resolve(host).catch(() => warn({ flag: '--join', host }, 'this node cannot reach that one'));
  });
}
