/** Reads what `dht export` would find if every node lost power now. The nodes themselves are unaffected. */
import { BODY_LIMITS } from '../../../src/common/domain/bodies/body-limits.ts';
import { DhtError } from '../../../src/common/domain/errors/error-catalog.ts';
import { isLostRecord } from '../../../src/common/domain/registers/lost-record.ts';
import { createOfflineRegisters } from '../../../src/kv/offline/offline-registers.ts';
import { StoppedNodes } from '../../../src/kv/offline/stopped-nodes.ts';
import { readAllBytes } from '../../../src/model/uploads/upload-data.ts';
import { silentLog } from '../../support/silent-log.ts';
import { SimDisk } from './sim-disk.ts';
import type { SimNode } from './sim-node.ts';
import type { Simulation } from './simulation.ts';

export interface ExportResult {
  /** By name, for each listed register: its verified body, or null if the export reports it as damaged. */
  readonly bodies: ReadonlyMap<string, Buffer | null>;
  /** By name, why a body could not be read. */
  readonly reasons: ReadonlyMap<string, string>;
  /** Whether the export warns that the register may have had a later change. */
  /** Knows the exported and the expected names. */
  readonly mayBeOutdated: (name: string) => boolean;
  /** Whether the export reports a range of a log that it could not interpret. */
  readonly hasGap: boolean;
}

const NO_LATENCY = { minMs: 0, maxMs: 0 };

/** Exports every register with this prefix, up to 1,000. */
export async function exportCopy(
  sim: Simulation,
  nodes: readonly SimNode[],
  prefix: string,
  chunkBytes: number = BODY_LIMITS.chunkBytes,
  expectedNames: readonly string[] = [],
): Promise<ExportResult> {
  const { clock } = sim;
  const snapshots = nodes.map(({ disk }) => disk.takeSnapshot());
  const copy = new SimDisk(
    { clock, random: sim.random.fork('export') },
    { capacityBytes: 2 ** 30, syncLatency: NO_LATENCY, otherLatency: NO_LATENCY },
  );
  copy.restore({
    directories: snapshots.flatMap(({ directories }) => directories),
    files: snapshots.flatMap(({ files }) => files),
  });
  const deps = { disk: copy.boot(), clock, log: silentLog, chunkBytes, isLocked: () => Promise.resolve(false) };
  const stopped = await StoppedNodes.open(deps, ['/data']);
  const registers = createOfflineRegisters(stopped, silentLog);
  const page = await registers.list({ prefix, delimiter: null, limit: 1000, cursor: null });
  if (page.kind !== 'page') throw new Error(`The export cannot list: ${page.detail}`);
  const bodies = new Map<string, Buffer | null>();
  const reasons = new Map<string, string>();
  for (const { name } of page.objects) {
    const recordDamage = (error: unknown): null => {
      if (!(error instanceof DhtError) || error.code !== 'DHT_ERR_DATA_DAMAGED') throw error;
      reasons.set(name, error.message);
      return null;
    };
    const found = await registers.get({ name, wantBody: false });
    const reader =
      found.kind === 'found' && !isLostRecord(found.record)
        ? found.open({ offset: 0, length: found.record.body.size })
        : null;
    bodies.set(name, reader && (await readAllBytes(reader).catch(recordDamage)));
  }
  const outdatedNames = new Set<string>();
  for (const name of [...bodies.keys(), ...expectedNames])
    if (await stopped.mayBeOutdated(name)) outdatedNames.add(name);
  await stopped.close();
  return {
    bodies,
    reasons,
    mayBeOutdated: (name) => outdatedNames.has(name),
    hasGap: stopped.stores.some(({ skipped }) => skipped.some(({ isGap }) => isGap)),
  };
}
