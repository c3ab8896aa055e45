/** Log damage on a stopped node, and an operator who responds as docs/operations/salvage.md says. */
import { DhtError } from '../../../src/common/domain/errors/error-catalog.ts';
import type { SalvageFinding, SalvageResult } from '../../../src/common/ports/offline-salvage.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import { salvageNode } from '../../../src/kv/offline/salvage.ts';
import { getNodeDirectory } from '../../../src/node/lifecycle/node-storage.ts';
import { SEGMENT_SUFFIX } from './sim-disk.ts';
import type { SimNode, StartInstance } from './sim-node.ts';
import { pick } from './sim-random.ts';

export type SalvageListener = (nodeName: string, result: SalvageResult, findings: readonly SalvageFinding[]) => void;

/** Flips one bit in each of `byteCount` consecutive bytes of a log segment. */
export function damageLog(random: Random, { disk }: SimNode, byteCount: number): void {
  const segments = [...disk.snapshot()].filter(
    ([path]) => path.endsWith(SEGMENT_SUFFIX) && !path.includes('/salvaged/'),
  );
  if (segments.length === 0) return;
  const [path, bytes] = pick(random, segments);
  const end = bytes.findLastIndex((byte) => byte !== 0) - byteCount;
  if (end <= 0) return;
  const position = random.intBelow(end);
  for (let i = 0; i < byteCount; i++) disk.flipBit(path, position + i, random.intBelow(8));
}

/** Salvages a node that refuses to start. The salvage is part of the process, so it suffers the same faults. */
export function salvageOnFailure(startInstance: StartInstance, onSalvaged: SalvageListener): StartInstance {
  return async (adapters, config) => {
    try {
      return await startInstance(adapters, config);
    } catch (error) {
      if (!(error instanceof DhtError) || error.code !== 'DHT_ERR_DATA_DAMAGED') throw error;
    }
    const findings: SalvageFinding[] = [];
    const result = await salvageNode(adapters, getNodeDirectory('/data', config), {
      isDryRun: false,
      onFinding: (found) => findings.push(found),
    });
    onSalvaged(`${config.host}:${config.port}`, result, findings);
    return await startInstance(adapters, config);
  };
}
