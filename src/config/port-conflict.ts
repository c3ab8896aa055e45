import { isWildcardHost } from '../common/domain/cluster/node-address.ts';

interface PortSetting {
  readonly flag: string;
  /** The interface to bind. */
  readonly host: string;
  /** 0 for an ephemeral port, null if disabled. */
  readonly port: number | null;
}

/** Returns an error message if two listeners would bind the same port on the same interface, otherwise null. */
export function findPortConflict(settings: readonly PortSetting[]): string | null {
  for (const [index, listener] of settings.entries()) {
    const other = settings
      .slice(index + 1)
      .find(
        ({ host, port }) =>
          port === listener.port && (host === listener.host || isWildcardHost(host) || isWildcardHost(listener.host)),
      );
    if (other !== undefined && listener.port !== null && listener.port !== 0)
      return `${listener.flag} and ${other.flag} are both set to ${listener.port}; use different ports`;
  }
  return null;
}
