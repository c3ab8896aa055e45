import { formatCode, getCodeWidth } from '../../common/domain/erasure-code.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { NodeSettings } from '../config/settings.ts';

/** The settings forbid the node to bootstrap or serve a cluster. Starting it again would not help. */
export class RefusalError extends DhtError {
  constructor(message: string) {
    super('DHT_ERR_SETTING_INVALID', message);
  }
}

/** Returns the error to exit with if the node is about to bootstrap a cluster. Joining one is always allowed. */
export function checkInitialNodes({ code, join, bootstrapExpect }: NodeSettings): RefusalError | null {
  const count = Math.max(1, Math.min(join.length, bootstrapExpect));
  if (code === null || count >= getCodeWidth(code)) return null;
  const width = getCodeWidth(code);
  return new RefusalError(
    `--code ${formatCode(code)} needs ${width} nodes, but the cluster would start with ${count}. List at least ` +
      `${width} nodes in --join and set --bootstrap-expect ${width}, or give --data-dir that many drives. To start ` +
      `smaller, omit --code, add nodes, and run "dht topology code ${formatCode(code)}"`,
  );
}
