/**
 * Removes a lost version at an operator's request. A discard publishes no event, so replication keeps the off-site
 * copy. Source: protocol#adopt-and-discard.
 */
import type { DiscardJson } from '../../common/domain/http/lost-item-types.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { Registers, UpdateRequest } from '../../common/domain/registers/register-update.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Bucket } from '../../model/buckets/bucket.ts';
import type { Buckets } from '../../model/buckets/buckets.ts';
import type { Quotas } from '../../model/buckets/quotas.ts';
import { describeLostHead, describeLostVersion, isLostVersion } from '../../model/records/lost-versions.ts';
import type { Version } from '../../model/records/object-version.ts';
import { decodeVersionRow, encodeHead } from '../../model/records/record-codec.ts';
import { EMPTY_HEAD, type Head } from '../../model/records/records.ts';
import { formatRowName, parseRowName, toVersionRow } from '../../model/records/row-names.ts';
import { scanIncludingCorrupt } from '../../model/records/scan.ts';
import { invertSeq, NULL_VERSION_ID, type Seq } from '../../model/records/seq.ts';
import { releaseDestroyed } from '../../model/transaction/commit-results.ts';
import { hasImportedId, KeyRegisters, type HeadSnapshot } from '../../model/transaction/key-registers.ts';
import { buildNextHead } from '../../model/transaction/next-head.ts';
import { planDeleteVersion, type Change, type Guard } from '../../model/transaction/plans.ts';
import type { TransactionRequest, Transactions } from '../../model/transaction/transaction.ts';
import type { UploadData } from '../../model/uploads/upload-data.ts';
import { formatManifestName, formatPartName, formatUploadName } from '../../model/uploads/upload-records.ts';
import { discardUnusedUploads, rebuildAliases } from './discard-rows.ts';
import {
  createChangedError,
  createNotFoundError,
  createNotLostError,
  findBucket,
  findSeq,
  probeRecord,
  probeRegister,
  replaceLost,
  type LostVersionRequest,
} from './lost-version.ts';
import { locateVersion } from './version-checker.ts';

export interface DiscardDeps {
  readonly registers: Registers;
  readonly buckets: Pick<Buckets, 'findUncached'>;
  readonly quotas: Quotas;
  readonly transactions: Transactions;
  readonly uploadData: Pick<UploadData, 'readParts'>;
  readonly clock: Clock;
  /** The registers that are known to be lost. They are read first, which spares reading all parts of an object. */
  readonly lostNames: ReadonlySet<string>;
}

type Outcome = Pick<DiscardJson, 'discarded' | 'current' | 'isLockUnknown'> & Partial<Pick<DiscardJson, 'versionId'>>;

const UNCHANGED = { kind: 'unchanged', versionId: null } as const;
const ABSENT = { kind: 'absent', versionId: null } as const;

/**
 * @throws DhtError DHT_ERR_CONFLICT if the version is not lost.
 * @throws ModelError ObjectLocked if the version is known to be locked.
 */
export async function discardLost(deps: DiscardDeps, request: LostVersionRequest): Promise<DiscardJson> {
  const { name, versionId, isDryRun } = request;
  const bucket = await findBucket(deps.buckets, name);
  const outcome = await new Discard(deps, request, bucket).run();
  return { name, versionId, ...outcome, isDryRun };
}

class Discard {
  readonly #deps: DiscardDeps;
  readonly #request: LostVersionRequest;
  readonly #bucket: Bucket;
  readonly #key: KeyRegisters;

  constructor(deps: DiscardDeps, request: LostVersionRequest, bucket: Bucket) {
    this.#deps = deps;
    this.#request = request;
    this.#bucket = bucket;
    this.#key = new KeyRegisters(deps.registers, request.name, true);
  }

  async run(): Promise<Outcome> {
    const { registers } = this.#deps;
    const { name, versionId, assumesLost } = this.#request;
    const headHealth = await probeRecord(registers, name);
    if (headHealth.kind === 'record-lost') return await this.#discardHead(headHealth.record);
    const discarded = versionId === null ? await this.#discardOtherRows() : null;
    if (discarded !== null) return { discarded, current: UNCHANGED, isLockUnknown: false };
    const snapshot = await this.#key.readHead();
    const seq = await findSeq(this.#key, snapshot.head, this.#bucket, versionId);
    const row = formatRowName(name, toVersionRow(seq));
    const { current, isBodyInRow } = snapshot.head;
    const isCurrent = current?.seq === seq;
    const rowHealth = isCurrent && !isBodyInRow && !isLostVersion(current) ? null : await probeRecord(registers, row);
    if (isCurrent && rowHealth !== null && rowHealth.kind !== 'intact') return await this.#discardVersion(current);
    if (rowHealth?.kind === 'record-lost')
      return await this.#discardVersion(describeLostVersion(rowHealth.record, seq, seq === snapshot.head.nullSeq));
    const holder = await locateVersion(this.#key, seq);
    if (holder === null) throw createNotFoundError();
    if (await this.#isLost(holder.name, holder.version)) return await this.#discardVersion(holder.version);
    const spare = isCurrent ? await probeRegister(registers, row, assumesLost) : null;
    if (spare?.kind === 'record-lost') return await this.#discardSpareRow(snapshot, seq, spare.record);
    if (spare?.kind === 'body-lost') return await this.#discardSpareRow(snapshot, seq, spare.found.record);
    throw createNotLostError();
  }

  async #isLost(holder: string, version: Version): Promise<boolean> {
    if (version.kind !== 'object') return false;
    const { registers, uploadData, lostNames } = this.#deps;
    const isLost = async (name: string): Promise<boolean> =>
      (await probeRegister(registers, name, this.#request.assumesLost)).kind !== 'intact';
    const { data } = version.content;
    if (data.kind === 'body') {
      const { kind } = await probeRegister(registers, holder, this.#request.assumesLost);
      // The version may have moved from the head to its row, or back.
      const after = await locateVersion(this.#key, version.seq);
      if (after?.name !== holder) throw createChangedError();
      return kind === 'body-lost';
    }
    const upload = { name: this.#key.name, id: data.uploadId };
    if ((await probeRecord(registers, formatUploadName(upload))).kind === 'record-lost') return true;
    if (await isLost(formatManifestName(upload, data.manifestId))) return true;
    const parts = await uploadData.readParts(upload.name, data);
    const names = parts.filter(({ size }) => size > 0).map((part) => part.register ?? formatPartName(upload, part));
    for (const name of names.sort((a, b) => Number(lostNames.has(b)) - Number(lostNames.has(a))))
      if (await isLost(name)) return true;
    return false;
  }

  /** The plan of an ordinary deletion checks the lock, and no permission bypasses it here. */
  async #discardVersion(victim: Version): Promise<Outcome> {
    const { id, seq } = victim;
    const isLockLost = isLostVersion(victim);
    const { name, isDryRun } = this.#request;
    const guard: Guard = function* (version) {
      if (version?.seq !== seq || isLostVersion(version) !== isLockLost) throw createChangedError();
      yield* [];
    };
    let change = null as Change | null;
    const plan: TransactionRequest['plan'] = function* (context) {
      change = yield* planDeleteVersion(context, id, guard, 'lost');
      return isDryRun ? null : change;
    };
    const request = { name, bucket: this.#bucket, plan, event: null, freesSpace: true };
    if (this.#bucket.quota !== null) await this.#deps.quotas.prepareRelease(this.#bucket);
    releaseDestroyed(this.#deps.quotas, name, await this.#deps.transactions.run(request));
    const isLockUnknown = isLockLost && this.#bucket.objectLock !== null;
    return { versionId: id, discarded: 'version', current: describeCurrent(change), isLockUnknown };
  }

  /** The head has the version intact. Raising its ballot stops any writer that relies on the row as it is. */
  async #discardSpareRow(snapshot: HeadSnapshot, seq: Seq, lost: LiveRecord): Promise<Outcome> {
    if (!this.#request.isDryRun) await this.#key.replaceHead(snapshot, snapshot.head);
    const { head } = await this.#key.readHead();
    if (head.current?.seq !== seq || head.isBodyInRow) throw createChangedError();
    await this.#replace(formatRowName(this.#key.name, toVersionRow(seq)), lost, () => ({ kind: 'delete' }));
    return { discarded: 'duplicate', current: UNCHANGED, isLockUnknown: false };
  }

  /**
   * The noncurrent versions stay, behind a delete marker. Promoting one could revive a deleted object, because the lost
   * version may have been a delete marker itself.
   */
  async #discardHead(lost: LiveRecord): Promise<Outcome> {
    const { versionId } = this.#request;
    // Listings show the lost version under this ID.
    const listedId = describeLostHead(lost, this.#bucket.versioning !== 'off').current?.id;
    if (versionId !== null && versionId !== listedId)
      throw new DhtError(
        'DHT_ERR_CONFLICT',
        "The current version's metadata is lost. Discard it first, without an ID.",
      );
    const { prev, ...history } = await this.#readHistory();
    const marker = { kind: 'added', draft: { kind: 'delete-marker' }, isNull: false, imported: null, prev } as const;
    const change: Change = {
      current: marker,
      body: 'none',
      archives: false,
      pending: [],
      destroyed: null,
      subject: null,
    };
    await this.#replace(this.#key.name, lost, (_, ballot) => {
      if (prev === null) return { kind: 'delete' };
      const stamp = { ballot, nowMs: this.#deps.clock.wallNow() };
      return encodeHead(buildNextHead({ ...EMPTY_HEAD, ...history }, this.#bucket, change, null, stamp), 'none');
    });
    const current = prev === null ? ABSENT : ({ kind: 'delete-marker', versionId: null } as const);
    return { discarded: 'version', current, isLockUnknown: this.#bucket.objectLock !== null };
  }

  /** Rebuilds from the rows what a head knows about its noncurrent versions. */
  async #readHistory(): Promise<Pick<Head, 'nullSeq' | 'hasAliases'> & { readonly prev: Seq | null }> {
    const history = { prev: null as Seq | null, nullSeq: null as Seq | null, hasAliases: false };
    for await (const { name, record } of this.#scanRows('version')) {
      history.prev ??= invertSeq(parseRowName(name)?.id ?? '');
      if (record === null) continue;
      const { version } = decodeVersionRow(record);
      if (version.id === NULL_VERSION_ID) history.nullSeq ??= version.seq;
      history.hasAliases ||= hasImportedId(version);
    }
    return history;
  }

  async #discardOtherRows(): Promise<Outcome['discarded'] | null> {
    if (await rebuildAliases(this.#deps.registers, this.#request)) return 'alias';
    if (await this.#discardEvents()) return 'events';
    return (await discardUnusedUploads(this.#deps, this.#request, this.#bucket)) ? 'upload' : null;
  }

  /** Returns whether the key had lost event segments. */
  async #discardEvents(): Promise<boolean> {
    let isFound = false;
    for await (const { name, record } of this.#scanRows('events')) {
      const health = record === null ? await probeRecord(this.#deps.registers, name) : null;
      if (health?.kind !== 'record-lost') continue;
      await this.#replace(name, health.record, () => ({ kind: 'delete' }));
      isFound = true;
    }
    return isFound;
  }

  #scanRows(table: 'version' | 'events'): ReturnType<typeof scanIncludingCorrupt> {
    return scanIncludingCorrupt(this.#deps.registers, formatRowName(this.#key.name, { table, id: '' }));
  }

  async #replace(name: string, lost: LiveRecord, replace: UpdateRequest['change']): Promise<void> {
    if (!this.#request.isDryRun) await replaceLost(this.#deps.registers, name, lost, replace);
  }
}

function describeCurrent(change: Change | null): DiscardJson['current'] {
  const next = change?.current;
  if (next?.kind !== 'promoted') return next?.kind === 'none' ? ABSENT : UNCHANGED;
  return { kind: next.version.kind === 'object' ? 'older-version' : 'delete-marker', versionId: next.version.id };
}
