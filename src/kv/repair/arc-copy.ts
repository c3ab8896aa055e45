/**
 * Copies one arc: merges the registers of a quorum of sources into the local store, page by page in key order.
 *
 * Each step asks every reachable source for its next page, waits for enough of them, and handles the keys that all of
 * these pages cover. A key whose highest accepted ballot among the sources is above ours is copied with its body (rule
 * R10: same epoch, above our accepted, not below a promise of ours or, while the layout moves, of the sources), or,
 * when a promise stands in the way, settled by a re-accept round on that key. In a stable layout the watermark of an
 * absent key stands in the way too (register/copy-decision.ts). A large body comes first, by a download of its own
 * (bodies/download.ts). Keys that are already here are only compared, so a copy that was broken off goes on where it
 * stood without a stored cursor, and a retained member moves no bytes for what it has. A name for which the index has
 * no memory is left out, and the others come in all the same; then nobody may say that this replica has them all.
 *
 * Promises that a crash took are in no page. So all that a replica can have promised before a crash counts as promised,
 * here and, while the layout moves, at the sources. Only a record that a majority has is copied all the same: whoever
 * got a higher promise saw it.
 *
 * Every reply has to be of the epoch in which the copying began; when our own epoch moves on, it ends.
 * Source: protocol#catch-up, L8, R10, R11.
 */
import { hash } from 'node:crypto';
import {
  compareBallots,
  equalBallots,
  isZeroBallot,
  maxBallot,
  ZERO_BALLOT,
  type Ballot,
} from '../../common/domain/ballot.ts';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import type { PeerTarget } from '../../common/domain/peer-identity.ts';
import type { ObjectKey, RingArc } from '../../common/domain/ring-position.ts';
import type { ObjectRecord } from '../../common/domain/stored-object.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { PageReply, RecordsReply, TransferredRecord } from '../../rpc/protocol/message.ts';
import { decideCatchUp, decideRepair, type CatchUpDecision } from '../register/copy-decision.ts';
import { majorityOf } from '../register/joint-quorum.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { replicaSets } from '../../cluster/ring/placement.ts';
import type { RegisterStore } from '../../storage/register-store.ts';
import type { BodyDownloads } from '../bodies/download.ts';

export interface ArcCopyDeps {
  readonly caller: PeerCaller;
  readonly store: RegisterStore;
  readonly views: ViewSource;
  readonly rules: Rules;
  /**
   * Re-accepts the highest value of a name with a ballot above every promise and above `above`; true when that was
   * chosen.
   */
  readonly reaccept: (name: string, above: Ballot) => Promise<boolean>;
  /** Downloads large bodies. */
  readonly downloads: Pick<BodyDownloads, 'download'>;
  /** Resolves when background work may move more than these bytes, which it has moved. */
  readonly pace: (bytes: number) => Promise<void>;
  /** So many registers were copied. */
  readonly onCopied: (count: number) => void;
  /** Bytes of a small body that arrived, for metrics; `downloads` counts those of large ones. */
  readonly onBytes: (bytes: number) => void;
}

export interface ArcCopyOptions {
  readonly pageEntriesMax: number;
  /** Keys asked for in one `records` request. */
  readonly recordKeysMax: number;
  readonly callTimeoutMs: number;
}

export interface ArcCopyTask {
  readonly epoch: Epoch;
  /**
   * The layout of that epoch is moving: then nothing is erased, and records are copied whatever the watermark (rule
   * R11).
   */
  readonly isMoving: boolean;
  /** Must not wrap over 0 (see linearArcs), so that key order is clockwise order. */
  readonly arc: RingArc;
  /** Whom to copy from: other members of the set, reachable ones first. */
  readonly sources: readonly PeerTarget[];
  /** How many of them have to answer each step. 0: the local state alone is a quorum. */
  readonly needed: number;
}

/**
 * done: a quorum was merged. short: so it was, but for names for which the index has no memory; retry later. failed:
 * broken off, retry later. superseded: our epoch moved on.
 */
export type CopyOutcome = 'done' | 'short' | 'failed' | 'superseded';

interface SourcePage {
  /** Null: this node itself. */
  readonly source: PeerTarget | null;
  readonly page: Pick<PageReply, 'entries' | 'isLast' | 'watermark'>;
}

/** The highest record of a key among the sources, who has it, and the highest promise among them. */
interface Shown {
  readonly key: ObjectKey;
  readonly accepted: Ballot;
  readonly promised: Ballot;
  readonly source: PeerTarget | null;
  /** So many have this very record. */
  readonly heldBy: number;
}

/** About what a register takes on the wire besides its body, and an entry of a page. */
const RECORD_BYTES = 500;
const PAGE_ENTRY_BYTES = 92;

export class ArcCopy {
  readonly #deps: ArcCopyDeps;
  readonly #options: ArcCopyOptions;
  readonly #task: ArcCopyTask;
  /** Keys were left out because the index has no memory for them. */
  #isShort = false;
  /** The highest of the sources. */
  #watermark = ZERO_BALLOT;
  /** Of the old set. */
  #majority = 0;

  constructor(deps: ArcCopyDeps, options: ArcCopyOptions, task: ArcCopyTask) {
    this.#deps = deps;
    this.#options = options;
    this.#task = task;
  }

  async run(): Promise<CopyOutcome> {
    let after: ObjectKey | null = null;
    const view = this.#deps.views.current();
    if (view === null) return 'superseded';
    const { old } = replicaSets(view.layout, this.#task.arc.to);
    this.#majority = majorityOf(old.length);
    const isRetained = this.#task.isMoving && old.includes(view.self);
    for (;;) {
      if (!this.#isCurrent()) return 'superseded';
      if (this.#task.needed === 0) return 'done';
      const pages = await this.#pages(after);
      if (!this.#isCurrent()) return 'superseded';
      if (pages === null) return 'failed';
      await this.#deps.pace(pages.reduce((sum, { page }) => sum + page.entries.length * PAGE_ENTRY_BYTES, 0));
      if (!this.#isCurrent()) return 'superseded';
      for (const { page } of pages) this.#watermark = maxBallot(this.#watermark, page.watermark);
      const merged = isRetained ? [...pages, this.#ownPage(after)] : pages;
      const end = coveredEnd(merged.map(({ page }) => page));
      const copied = await this.#copyAll(this.#shown(merged, end));
      if (copied !== 'done') return copied;
      if (end === null) break;
      after = end;
    }
    if (this.#isShort) return 'short';
    if (compareBallots(this.#watermark, this.#deps.store.watermarkOf(this.#task.arc)) > 0)
      await this.#deps.store.raiseWatermark(this.#task.arc, this.#watermark);
    await this.#deps.store.flushed();
    return this.#isCurrent() ? 'done' : 'superseded';
  }

  /** Still in the epoch of the task, and no newer layout is being made durable. */
  #isCurrent(): boolean {
    const { views } = this.#deps;
    return views.gate() === null && views.current()?.layout.epoch === this.#task.epoch;
  }

  /** One page of each of the first `needed` sources that answer, or of some more; null when fewer do. */
  async #pages(after: ObjectKey | null): Promise<readonly SourcePage[] | null> {
    const { sources, needed } = this.#task;
    const wanted = Math.max(needed, this.#wanted());
    const pages: SourcePage[] = [];
    let left = sources.length;
    return new Promise((resolve) => {
      if (left < needed) resolve(null);
      for (const source of sources) {
        void this.#page(source, after).then((page) => {
          left -= 1;
          if (page !== null && pages.length < wanted) pages.push({ source, page });
          if (pages.length === wanted || (left === 0 && pages.length >= needed)) resolve(pages);
          else if (pages.length + left < needed) resolve(null);
        });
      }
    });
  }

  /** After a crash a majority of the others, if it can be reached: what they all have is copied as it is. */
  #wanted(): number {
    const { store, views } = this.#deps;
    if (isZeroBallot(store.promiseFloor)) return 0;
    const unreachable = views.current()?.unreachable;
    const reachable = this.#task.sources.filter(({ nodeId }) => nodeId !== null && unreachable?.has(nodeId) === false);
    return Math.min(this.#majority, reachable.length);
  }

  /** Of this node, which is one of the majority while it is in the old set. */
  #ownPage(after: ObjectKey | null): SourcePage {
    const page = this.#deps.store.scan(this.#task.arc, after, this.#options.pageEntriesMax);
    return { source: null, page: { ...page, watermark: ZERO_BALLOT } };
  }

  async #page(source: PeerTarget, after: ObjectKey | null): Promise<PageReply | null> {
    const { arc, epoch } = this.#task;
    const request = {
      kind: 'page',
      epoch,
      from: arc.from,
      to: arc.to,
      after,
      limit: this.#options.pageEntriesMax,
    } as const;
    const outcome = await this.#deps.caller.call<'page'>(source, request, this.#options.callTimeoutMs);
    if (outcome.kind !== 'reply') return null;
    if (outcome.reply.kind === 'stale-epoch' && outcome.reply.layout !== null)
      await this.#deps.views.adopt(outcome.reply.layout);
    return outcome.reply.kind === 'page-reply' && outcome.reply.epoch === epoch ? outcome.reply : null;
  }

  /** What the sources together show of each key up to `end`. */
  #shown(pages: readonly SourcePage[], end: ObjectKey | null): Shown[] {
    const shown = new Map<ObjectKey, Shown>();
    for (const { source, page } of pages) {
      for (const { key, accepted, promised } of page.entries) {
        if (end !== null && key > end) break;
        const known = shown.get(key);
        const order = known === undefined ? 1 : compareBallots(accepted, known.accepted);
        if (known === undefined || order > 0)
          shown.set(key, {
            key,
            accepted,
            promised: maxBallot(promised, known?.promised ?? ZERO_BALLOT),
            source,
            heldBy: 1,
          });
        else
          shown.set(key, {
            ...known,
            promised: maxBallot(promised, known.promised),
            heldBy: known.heldBy + (order === 0 ? 1 : 0),
          });
      }
    }
    return [...shown.values()];
  }

  /** `accepted`: of the record that the source has now. */
  #decide(shown: Shown, accepted: Ballot, recordKind: ObjectRecord['kind']): CatchUpDecision {
    const { store, rules } = this.#deps;
    const head = store.head(shown.key);
    const isChosen = shown.heldBy >= this.#majority && equalBallots(accepted, shown.accepted);
    const mayBeBuried = !isChosen && !isZeroBallot(accepted);
    const own = {
      promised: maxBallot(head?.promised ?? ZERO_BALLOT, mayBeBuried ? store.promiseFloor : ZERO_BALLOT),
      accepted: head?.accepted ?? ZERO_BALLOT,
      watermark: store.watermark(shown.key),
    };
    if (!this.#task.isMoving) return decideRepair(own, accepted, recordKind, rules);
    const promised = maxBallot(shown.promised, mayBeBuried ? this.#watermark : ZERO_BALLOT);
    return decideCatchUp(own, { accepted, promised }, this.#task.epoch, rules);
  }

  async #copyAll(shown: readonly Shown[]): Promise<CopyOutcome> {
    const bySource = new Map<PeerTarget, Shown[]>();
    const own: Shown[] = [];
    const promises: Promise<void>[] = [];
    for (const entry of shown) {
      // Tombstones are told from objects only once the record is here.
      const decision = this.#decide(entry, entry.accepted, 'object');
      if (decision.kind === 'already-higher' || decision.kind === 'leave') continue;
      if (this.#deps.store.noRoom(entry.key, 'replica')?.code === 'DHT_ERR_INDEX_FULL') {
        this.#isShort = true;
        continue;
      }
      if (decision.kind === 'promise') {
        promises.push(this.#deps.store.promise(entry.key, '', decision.ballot, null));
        continue;
      }
      const entries = entry.source === null ? own : bySource.get(entry.source);
      if (entries !== undefined) entries.push(entry);
      else if (entry.source !== null) bySource.set(entry.source, [entry]);
    }
    await Promise.all(promises);
    while (own.length > 0) {
      const results = await Promise.all(
        own.splice(0, this.#options.recordKeysMax).map((entry) => this.#chooseOwn(entry)),
      );
      if (!this.#isCurrent()) return 'superseded';
      if (results.includes('failed')) return 'failed';
    }
    // While some records are being written the next ones are on their way.
    let writing: Promise<CopyOutcome> = Promise.resolve('done');
    for (const [source, entries] of bySource) {
      for (let at = 0; at < entries.length;) {
        const asked = entries.slice(at, at + this.#options.recordKeysMax);
        const reply = await this.#records(
          source,
          asked.map(({ key }) => key),
        );
        const written = await writing;
        if (!this.#isCurrent()) return 'superseded';
        if (written !== 'done') return written;
        if (reply === null || reply.answered === 0) return 'failed';
        at += reply.answered;
        writing = this.#copyReply(reply, asked, source);
        // Whoever waits for it sees its failure.
        writing.catch(() => undefined);
        await this.#deps.pace((reply.body?.length ?? 0) + reply.records.length * RECORD_BYTES);
      }
    }
    return writing;
  }

  async #copyReply({ records, body }: RecordsReply, asked: readonly Shown[], source: PeerTarget): Promise<CopyOutcome> {
    const shown = new Map(asked.map((entry) => [entry.key, entry]));
    const results = await Promise.all(
      records.flatMap((record) => {
        const entry = shown.get(record.key);
        return entry === undefined ? [] : [this.#copy(record, entry, body, source)];
      }),
    );
    this.#deps.onCopied(results.filter((result) => result === 'done').length);
    if (results.includes('short')) this.#isShort = true;
    if (results.includes('superseded')) return 'superseded';
    return results.includes('failed') ? 'failed' : 'done';
  }

  /** The highest record is this node's own, and may have been buried. One that can't be read counts nowhere. */
  async #chooseOwn(shown: Shown): Promise<CopyOutcome> {
    const { store, reaccept } = this.#deps;
    const head = store.head(shown.key);
    const loaded = head === null ? null : await store.load(shown.key, head).catch(() => null);
    if (loaded === null) return 'done';
    const decision = this.#decide(shown, shown.accepted, loaded.record.kind);
    return decision.kind !== 'choose-again' || (await reaccept(loaded.name, decision.above)) ? 'done' : 'failed';
  }

  async #records(source: PeerTarget, keys: readonly ObjectKey[]): Promise<RecordsReply | null> {
    const { epoch } = this.#task;
    const outcome = await this.#deps.caller.call<'records'>(
      source,
      { kind: 'records', epoch, keys },
      this.#options.callTimeoutMs,
    );
    if (outcome.kind !== 'reply' || outcome.reply.kind !== 'records-reply' || outcome.reply.epoch !== epoch)
      return null;
    return outcome.reply;
  }

  /** Rule R10: body first, same epoch, above our accepted and not below a promise, all in one synchronous step. */
  async #copy(
    transferred: TransferredRecord,
    shown: Shown,
    frameBody: Buffer | null,
    source: PeerTarget,
  ): Promise<CopyOutcome> {
    const { store, rules } = this.#deps;
    const { key, name, ballot, record } = transferred;
    const large = record.kind === 'object' && record.body.where === 'file' ? record.body : null;
    for (;;) {
      const decision = this.#decide(shown, ballot, record.kind);
      if (decision.kind === 'choose-again')
        return (await this.#deps.reaccept(name, decision.above)) ? 'done' : 'failed';
      if (decision.kind !== 'copy') return 'done';
      if (large === null || !rules.copyObeysPromise || store.holdsBody(key, large.bodyId)) break;
      if (
        (await this.#deps.downloads.download({
          key,
          name,
          body: large,
          holders: this.#holders(source),
          isBackground: true,
        })) !== 'held'
      )
        return 'failed';
      // Everything may have changed in the meantime.
      if (!this.#isCurrent()) return 'superseded';
    }
    const staged: Promise<void>[] = [];
    if (large === null && record.kind === 'object' && !store.holdsBody(key, record.body.bodyId)) {
      const bytes = (frameBody ?? Buffer.alloc(0)).subarray(
        transferred.bodyOffset,
        transferred.bodyOffset + transferred.bodyLength,
      );
      if (bytes.length !== record.body.size || hash('sha256', bytes, 'hex') !== record.body.sha256) return 'failed';
      this.#deps.onBytes(bytes.length);
      staged.push(store.stage(key, record.body.bodyId, bytes));
    }
    // A volume that is nearly full refuses the body but not the record, which takes no room: a record without its body
    // must not be accepted (rule R6). What was accepted is held at once, what was refused isn't.
    const isRefused = staged.length > 0 && record.kind === 'object' && !store.holdsBody(key, record.body.bodyId);
    try {
      await Promise.all(isRefused ? staged : [...staged, store.accept(key, name, ballot, record)]);
    } catch (error) {
      // Nothing was changed; there may be room, or less to do, later.
      const code = error instanceof DhtError ? error.code : null;
      if (code === 'DHT_ERR_INDEX_FULL') return 'short';
      if (code === 'DHT_ERR_DISK_FULL' || code === 'DHT_ERR_OVERLOADED') return 'failed';
      throw error;
    }
    return this.#isCurrent() ? 'done' : 'superseded';
  }

  /** Who showed the record, then the other sources. */
  #holders(source: PeerTarget): readonly NodeId[] {
    return [source, ...this.#task.sources.filter((other) => other !== source)].flatMap(({ nodeId }) =>
      nodeId === null ? [] : [nodeId],
    );
  }
}

/** The last key that every page covers; null when all pages are their source's last. */
function coveredEnd(pages: readonly SourcePage['page'][]): ObjectKey | null {
  let end: ObjectKey | null = null;
  for (const page of pages) {
    const last = page.entries.at(-1)?.key;
    if (!page.isLast && last !== undefined && (end === null || last < end)) end = last;
  }
  return end;
}
