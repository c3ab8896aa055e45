/** Dumps a store's observable state, for comparison across restarts. */
import type { BodyId } from '../../../src/common/domain/ids.ts';
import type { ObjectKey } from '../../../src/common/domain/cluster/ring-position.ts';
import type { LocalStore } from '../../../src/storage/local-store.ts';
import type { NamedEntry } from '../../../src/storage/io/store.ts';
import { buildKeyAt, node } from './store-fixture.ts';
import { peek } from '../../support/peek.ts';

export interface StagedBody {
  readonly key: ObjectKey;
  readonly bodyId: BodyId;
}

/**
 * Dumps the state, omitting log positions. `staged` lists unreferenced bodies to include. In the result, `registers` is
 * the per-key Paxos state, and `slot` is the Paxos state for the next cluster layout.
 */
export async function dumpStore(store: LocalStore, staged: readonly StagedBody[] = []): Promise<unknown> {
  const registers: unknown[] = [];
  for (const { recordLocation: _recordAt, ...entry } of peek(store).listRegisters()) {
    const summary = peek(store).getSummary(entry.key);
    const loaded = summary === null ? null : await store.registers.load(entry.key, summary);
    const body = entry.bodyId === null ? null : await store.bodies.readBody(entry.key, entry.bodyId, 0, 1e9);
    registers.push({ ...entry, loaded, body: body === null ? null : body.bytes.toString('hex') });
  }
  const bodies: unknown[] = [];
  for (const { key, bodyId } of staged)
    bodies.push((await store.bodies.readBody(key, bodyId, 0, 1e9))?.bytes.toString('hex') ?? null);
  const { logBytes: _logBytes, ...totals } = store.totals();
  return {
    registers,
    bodies,
    totals,
    names: (await store.scanner.scanNames('', null, 1e6)).entries.map(omitLocation),
    work: (await store.scanner.scanWork(null, 1e6)).entries.map(omitLocation),
    watermarks: Array.from({ length: 64 }, (_, i) => store.registers.watermark(buildKeyAt(i * 2 ** 42))),
    layout: store.node.layout(),
    slot: store.node.getLayoutSlot(),
    caughtUpRanges: [...store.node.caughtUpRanges()],
    bootstrapNode: store.node.promisedBootstrapNode(),
    peers: [1, 2, 3].map((n) => store.node.getPeerPosition(node(n))),
    nodeId: store.node.nodeId,
  };
}

function omitLocation({ recordAt: _recordAt, recordBytes: _recordBytes, ...entry }: NamedEntry): object {
  return entry;
}
