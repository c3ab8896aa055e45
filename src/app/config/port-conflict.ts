/** Whether two ports of one node are the same. */
interface PortSetting {
  readonly flag: string;
  /** The interface. */
  readonly host: string;
  /** 0: any free one; null: not in use. */
  readonly port: number | null;
}

/** What is wrong when two ports of one node are the same; null: nothing. */
export function portConflict(settings: readonly PortSetting[]): string | null {
  const isEverywhere = (host: string): boolean => host === '::' || host === '0.0.0.0';
  for (const [index, one] of settings.entries()) {
    const other = settings
      .slice(index + 1)
      .find(
        ({ host, port }) => port === one.port && (host === one.host || isEverywhere(host) || isEverywhere(one.host)),
      );
    if (other !== undefined && one.port !== null && one.port !== 0)
      return `${one.flag} and ${other.flag} are both ${one.port}: give each a port of its own`;
  }
  return null;
}
