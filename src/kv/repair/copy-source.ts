/**
 * The giving side of every copy: pages of registers, whole records, and confirmations. Nothing is pushed: who lacks
 * something asks for it, in its own epoch, and nobody ever sends what it once owned by itself (that is how deleted
 * files come back). A reply shows many registers, so it follows the fsync of everything applied before it (rule R1).
 *
 * Source: protocol#release, R1, R3, R15; [Dynamo07] "Adding/Removing Storage Nodes".
 */
import { compareBallots, maxBallot, ZERO_BALLOT } from '../../common/domain/ballot.ts';
import { FRAME_BODY_BYTES_MAX } from '../../common/domain/limits.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { RECORDS_HEAD_BYTES_MAX, transferredRecordBytes } from '../../rpc/protocol/copy-messages.ts';
import type {
  PageReply,
  PageRequest,
  ReceiptsReply,
  ReceiptsRequest,
  RecordsReply,
  RecordsRequest,
  StaleEpochReply,
  TransferredRecord,
} from '../../rpc/protocol/message.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import type { RegisterStore } from '../../storage/register-store.ts';
import { epochMismatch } from './epoch-mismatch.ts';

export interface CopySourceDeps {
  /** Resolves when more than these bytes may be sent. */
  readonly pace: (bytes: number) => Promise<void>;
  /** Bytes of inline bodies that leave this node. */
  readonly onSent: (bytes: number) => void;
  readonly store: RegisterStore;
  readonly views: ViewSource;
  readonly rules: Rules;
}

export interface CopySourceOptions {
  /** Entries of one page at most: 84 bytes each, so 512 stay below a frame's head. */
  readonly pageEntriesMax: number;
}

interface FoundRecord extends Omit<TransferredRecord, 'bodyOffset' | 'bodyLength'> {
  readonly bytes: Buffer;
}

/** Records read side by side: one after the other, each would wait twice for the disk. */
const READS_MAX = 32;
const NO_BYTES = Buffer.alloc(0);

export class CopySource {
  readonly #deps: CopySourceDeps;
  readonly #options: CopySourceOptions;

  constructor(deps: CopySourceDeps, options: CopySourceOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Registers of an arc in key order. Stale when the epochs differ. */
  async page(request: PageRequest): Promise<PageReply | StaleEpochReply> {
    const { store, views, rules } = this.#deps;
    for (let gate = views.gate(); gate !== null; gate = views.gate()) await gate;
    const stale = epochMismatch(views, request.epoch, rules);
    if (stale !== null) return stale;
    const arc = { from: request.from, to: request.to };
    const { entries, isLast } = store.scan(
      arc,
      request.after,
      Math.min(Math.max(request.limit, 1), this.#options.pageEntriesMax),
    );
    const isMoving = views.current()?.layout.phase === 'moving';
    const reply: PageReply = {
      kind: 'page-reply',
      epoch: request.epoch,
      entries: entries.map((e) => ({ key: e.key, promised: e.promised, accepted: e.accepted, size: e.size })),
      isLast,
      // New replicas take over promises too, also those that were forgotten here (rule R11).
      watermark: maxBallot(store.watermarkOf(arc), isMoving ? store.promiseFloor : ZERO_BALLOT),
    };
    await store.flushed();
    return reply;
  }

  /** Whole records with their inline bodies, as many of the asked keys as fit one frame. */
  async records(request: RecordsRequest): Promise<RecordsReply | StaleEpochReply> {
    const { store, views, rules } = this.#deps;
    for (let gate = views.gate(); gate !== null; gate = views.gate()) await gate;
    const stale = epochMismatch(views, request.epoch, rules);
    if (stale !== null) return stale;
    const records: TransferredRecord[] = [];
    const bodies: Buffer[] = [];
    let answered = 0;
    let headBytes = 0;
    let bodyBytes = 0;
    let isFull = false;
    while (!isFull && answered < request.keys.length) {
      const some = request.keys.slice(answered, answered + READS_MAX);
      for (const found of await Promise.all(some.map((key) => this.#read(key)))) {
        if (found !== null) {
          const { bytes, ...record } = found;
          const item: TransferredRecord = { ...record, bodyOffset: bodyBytes, bodyLength: bytes.length };
          headBytes += transferredRecordBytes(item);
          isFull =
            headBytes > RECORDS_HEAD_BYTES_MAX ||
            (bodyBytes + bytes.length > FRAME_BODY_BYTES_MAX && records.length > 0);
          if (isFull) break;
          records.push(item);
          if (bytes.length > 0) bodies.push(bytes);
          bodyBytes += bytes.length;
        }
        answered += 1;
      }
    }
    await this.#deps.pace(bodyBytes + headBytes);
    await store.flushed();
    const left = epochMismatch(views, request.epoch, rules);
    if (left !== null) return left;
    if (bodyBytes > 0) this.#deps.onSent(bodyBytes);
    return {
      kind: 'records-reply',
      epoch: request.epoch,
      records,
      answered,
      body: bodies.length === 0 ? null : Buffer.concat(bodies),
    };
  }

  /** Whether each record, or a later one of its key, is durable here with its body, or was erased. */
  async confirm(request: ReceiptsRequest): Promise<ReceiptsReply | StaleEpochReply> {
    const { store, views, rules } = this.#deps;
    for (let gate = views.gate(); gate !== null; gate = views.gate()) await gate;
    const stale = epochMismatch(views, request.epoch, rules);
    if (stale !== null) return stale;
    const states = request.entries.map(({ key, accepted }): ReceiptsReply['states'][number] => {
      const head = store.head(key);
      if (head !== null && head.kind !== 'none') {
        const hasBody = head.bodyId === null || store.holdsBody(key, head.bodyId);
        return hasBody && compareBallots(head.accepted, accepted) >= 0 ? 'held' : 'lacking';
      }
      return compareBallots(store.watermark(key), accepted) >= 0 ? 'erased' : 'lacking';
    });
    await store.flushed();
    return { kind: 'receipts-reply', epoch: request.epoch, states };
  }

  /** The accepted record with its inline body; null: there is none. */
  async #read(key: ObjectKey): Promise<FoundRecord | null> {
    const { store } = this.#deps;
    const head = store.head(key);
    const loaded = head === null || head.kind === 'none' ? null : await store.load(key, head);
    if (head === null || loaded === null) return null;
    const { name, record } = loaded;
    const isInline = record.kind === 'object' && record.body.where === 'inline';
    const found = isInline ? await store.readBody(key, record.body.bodyId, 0, record.body.size) : null;
    return { key, name, ballot: head.accepted, record, bytes: found?.bytes ?? NO_BYTES };
  }
}
