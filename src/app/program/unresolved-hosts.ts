import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { getAdvertisedAddress } from '../../config/parse-settings.ts';
import type { Log } from '../../common/ports/log.ts';

/** Allows time for the DNS records of nodes that start together to appear. */
const DNS_GRACE_MS = 2_000;
/** A pod's DNS record appears only some time after the pod starts. */
const POD_DNS_GRACE_MS = 60_000;

/**
 * Warns about configured host names that still do not resolve shortly after startup. This is not fatal, because a node
 * must be able to restart during a DNS outage.
 */
export function warnIfHostsUnresolved(
  settings: NodeSettings,
  {
    scope,
    log,
    resolve,
  }: { readonly scope: TaskScope; readonly log: Log; readonly resolve: (host: string) => Promise<unknown> },
): void {
  const local = {
    flag: settings.advertise === null ? '--host' : '--advertise',
    host: getAdvertisedAddress(settings).host,
  };
  const warn = ({ flag, host }: typeof local, effect: string): void => {
    log.warn('Cannot resolve a node host name', {
      detail: `${flag} "${host}" does not resolve, so ${effect}. Correct the name, add it to DNS, or use an IP address`,
    });
  };
  scope.after(settings.kubernetesStatefulSet === null ? DNS_GRACE_MS : POD_DNS_GRACE_MS, 'dns-check', () => {
    resolve(local.host).catch(() => warn(local, 'other nodes cannot reach this node'));
    for (const host of new Set(settings.join.map((address) => address.host)))
      if (host !== local.host)
        resolve(host).catch(() => warn({ flag: '--join', host }, 'this node cannot reach that host'));
  });
}
