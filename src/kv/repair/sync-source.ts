/**
 * Serves the requests of replicas that are repairing their data: pages of keys and ballots, full records, and
 * acknowledgments. Repair is pull-only and confined to one layout epoch, because a previous replica that pushed its
 * data could resurrect deleted objects. Each reply waits until all earlier changes are durable.
 *
 * Source: protocol#cleanup, R1, R3, R15; [Dynamo07] "Adding/Removing Storage Nodes".
 */
import { compareBallots, maxBallot, ZERO_BALLOT } from '../../common/domain/registers/ballot.ts';
import { MAX_FRAME_BODY_BYTES } from '../../common/domain/limits.ts';
import { getKeyPosition, MAX_KEY_BITS, type ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { MAX_RECORDS_METADATA_BYTES, measureTransferredRecord } from '../../rpc/protocol/transfer-messages.ts';
import type {
  PageReply,
  PageRequest,
  AcknowledgmentsReply,
  AcknowledgmentsRequest,
  RecordsReply,
  RecordsRequest,
  ReplyOf,
  RequestOf,
  StaleEpochReply,
  TransferredRecord,
} from '../../rpc/protocol/message.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { confirmAcceptedBodies, type LoadedRecord, type RegisterSummary, type Store } from '../../storage/io/store.ts';
import { checkEpochMismatch } from './epoch-mismatch.ts';
import { describeCorruptRecord, loadUnlessCorrupt } from '../../storage/io/corrupt-copy.ts';

export interface SyncSourceDeps {
  /** Charges outgoing bytes to the background rate limit. Resolves when they may be sent. */
  readonly throttle: (bytes: number) => Promise<void>;
  readonly onSent: (bytes: number) => void;
  readonly store: Pick<Store, 'registers' | 'scanner' | 'bodies' | 'bodyRepair' | 'pins'>;
  readonly views: ViewSource;
  readonly rules: Rules;
}

export interface SyncSourceOptions {
  /** Maximum entries per page, at 92 bytes each. */
  readonly pageEntriesMax: number;
}

interface StoredRecord extends Omit<TransferredRecord, 'bodyOffset' | 'bodyLength'> {
  readonly bytes: Buffer;
}

/** Records are read concurrently because each needs two sequential disk reads. */
const READ_CONCURRENCY = 32;
const NO_BYTES = Buffer.alloc(0);

export class SyncSource {
  readonly #deps: SyncSourceDeps;
  readonly #options: SyncSourceOptions;

  constructor(deps: SyncSourceDeps, options: SyncSourceOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Returns a page of a token range's keys and their Paxos ballots, or `stale-epoch` if the layout epochs differ. */
  async servePage(request: PageRequest): Promise<PageReply | StaleEpochReply> {
    const { store, views, rules } = this.#deps;
    for (let barrier = views.layoutBarrier(); barrier !== null; barrier = views.layoutBarrier()) await barrier;
    const staleEpochReply = checkEpochMismatch(views, request.epoch, rules);
    if (staleEpochReply !== null) return staleEpochReply;
    const range = { from: request.from, to: request.to };
    const { entries, isLast } = await store.scanner.scan(
      range,
      request.after,
      Math.min(Math.max(request.limit, 1), this.#options.pageEntriesMax),
    );
    const staleAfterScan = checkEpochMismatch(views, request.epoch, rules);
    if (staleAfterScan !== null) return staleAfterScan;
    // The watermark is read after the scan, so that it covers every key that was purged meanwhile (R13).
    const isRebalancing = views.current()?.layout.phase === 'moving';
    const reply: PageReply = {
      kind: 'page-reply',
      epoch: request.epoch,
      entries: entries.map((e) => ({ key: e.key, promised: e.promised, accepted: e.accepted, size: e.size })),
      isLast,
      // New replicas must also honor any Paxos promises that this node lost in a crash. `recoveredPromiseCeiling` is an
      // upper bound on the ballots of those promises (R11).
      watermark: maxBallot(
        store.registers.getRangeWatermark(range),
        isRebalancing ? store.registers.recoveredPromiseCeiling : ZERO_BALLOT,
      ),
    };
    await store.registers.waitForFlush();
    return reply;
  }

  /** Returns records with their inline bodies for as many of the requested keys as fit in one frame. */
  async serveRecords(request: RecordsRequest): Promise<RecordsReply | StaleEpochReply> {
    const { store, views, rules } = this.#deps;
    for (let barrier = views.layoutBarrier(); barrier !== null; barrier = views.layoutBarrier()) await barrier;
    const staleEpochReply = checkEpochMismatch(views, request.epoch, rules);
    if (staleEpochReply !== null) return staleEpochReply;
    const records: TransferredRecord[] = [];
    const bodies: Buffer[] = [];
    let processedCount = 0;
    let headerBytes = 0;
    let bodyBytes = 0;
    let isFull = false;
    while (!isFull && processedCount < request.keys.length) {
      const batch = request.keys.slice(processedCount, processedCount + READ_CONCURRENCY);
      for (const stored of await Promise.all(batch.map((key) => store.registers.hold(key, () => this.#read(key))))) {
        if (stored !== null) {
          const { bytes, ...record } = stored;
          const item: TransferredRecord = { ...record, bodyOffset: bodyBytes, bodyLength: bytes.length };
          headerBytes += measureTransferredRecord(item);
          isFull =
            headerBytes > MAX_RECORDS_METADATA_BYTES ||
            (bodyBytes + bytes.length > MAX_FRAME_BODY_BYTES && records.length > 0);
          if (isFull) break;
          records.push(item);
          if (bytes.length > 0) bodies.push(bytes);
          bodyBytes += bytes.length;
        }
        processedCount += 1;
      }
    }
    await this.#deps.throttle(bodyBytes + headerBytes);
    await store.registers.waitForFlush();
    const staleAfterRead = checkEpochMismatch(views, request.epoch, rules);
    if (staleAfterRead !== null) return staleAfterRead;
    if (bodyBytes > 0) this.#deps.onSent(bodyBytes);
    return {
      kind: 'records-reply',
      epoch: request.epoch,
      records,
      coveredKeys: processedCount,
      body: bodies.length === 0 ? null : Buffer.concat(bodies),
    };
  }

  /** Returns the name of each key that has a record or a pinned shard. The index has no name for a mere promise. */
  async serveNames({ keys }: RequestOf<'key-names'>): Promise<ReplyOf<'key-names'>> {
    const { store } = this.#deps;
    const names = await Promise.all(
      keys.map(async (key) => store.pins.getPinnedName(key) ?? (await store.registers.findName(key))),
    );
    return { kind: 'key-names-reply', names };
  }

  /**
   * Reports for each key whether this node durably stores the given record or a newer one with its body (`stored`), or
   * has purged its tombstone. `receipts` is the protocol's name for these acknowledgments.
   *
   * The body of a replaced record may complete a damaged version, so that record is `missing` too. The sender then
   * asks for claims before it deletes the body.
   */
  serveAcknowledgments(request: AcknowledgmentsRequest): Promise<AcknowledgmentsReply | StaleEpochReply> {
    const keys = request.entries.map(({ key }) => key);
    return this.#deps.store.registers.hold(keys, () => this.#acknowledge(request));
  }

  async #acknowledge(request: AcknowledgmentsRequest): Promise<AcknowledgmentsReply | StaleEpochReply> {
    const { store, views, rules } = this.#deps;
    await confirmAcceptedBodies(store, request.entries);
    for (let barrier = views.layoutBarrier(); barrier !== null; barrier = views.layoutBarrier()) await barrier;
    const staleEpochReply = checkEpochMismatch(views, request.epoch, rules);
    if (staleEpochReply !== null) return staleEpochReply;
    const replaced = new Map<number, ObjectKey>();
    const states = request.entries.map(({ key, accepted }, i): AcknowledgmentsReply['states'][number] => {
      const indexEntry = store.registers.getSummary(key);
      if (compareBallots(indexEntry?.accepted ?? ZERO_BALLOT, accepted) !== 0) replaced.set(i, key);
      if (indexEntry !== null && indexEntry.kind !== 'none') {
        const hasBody = indexEntry.bodyId === null || store.bodies.hasBody(key, indexEntry.bodyId);
        return hasBody && compareBallots(indexEntry.accepted, accepted) >= 0 ? 'stored' : 'missing';
      }
      return compareBallots(store.registers.watermark(key), accepted) >= 0 ? 'purged' : 'missing';
    });
    // The versions are scanned last, or a record could be replaced after the scan has missed its new version.
    const isDamagedAt = new Map<number, boolean>();
    for (const [i, key] of replaced) {
      const position = getKeyPosition(key, MAX_KEY_BITS);
      if (!isDamagedAt.has(position)) isDamagedAt.set(position, await store.bodyRepair.hasDamagedVersion(key));
      if (isDamagedAt.get(position) === true) states[i] = 'missing';
    }
    const staleAfterVersions = checkEpochMismatch(views, request.epoch, rules);
    if (staleAfterVersions !== null) return staleAfterVersions;
    await store.registers.waitForFlush();
    return { kind: 'receipts-reply', epoch: request.epoch, states };
  }

  /** Describes a corrupt record instead of failing, which would also block every other key of the request. */
  async #load(key: ObjectKey, summary: RegisterSummary): Promise<LoadedRecord | null> {
    const { store } = this.#deps;
    // The receiver only starts a write-back, so mistaking a transient error for corruption is harmless.
    const loaded = await loadUnlessCorrupt(store.registers, key, summary, () => Promise.resolve());
    if (loaded !== 'corrupt') return loaded;
    const name = await store.registers.findName(key);
    return name === null ? null : { name, record: await describeCorruptRecord(store.bodyRepair, key, summary) };
  }

  /** Reads the accepted record and its inline body. Resolves to null if there is none. */
  async #read(key: ObjectKey): Promise<StoredRecord | null> {
    const { store } = this.#deps;
    const indexEntry = store.registers.getSummary(key);
    const loaded = indexEntry === null || indexEntry.kind === 'none' ? null : await this.#load(key, indexEntry);
    if (indexEntry === null || loaded === null) return null;
    const { name, record } = loaded;
    const isInline = record.kind === 'object' && record.body.where === 'inline';
    // The receiver downloads a body that is left out.
    const stored = isInline
      ? await store.bodies.readBody(key, record.body.bodyId, 0, record.body.size).catch(() => null)
      : null;
    return { key, name, ballot: indexEntry.accepted, record, bytes: stored?.bytes ?? NO_BYTES };
  }
}
