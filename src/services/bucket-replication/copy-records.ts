/** Records in a key's head what a delivery or a comparison has found out about its copy. Source: protocol#outbox. */
import { isDeepStrictEqual } from 'node:util';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { KEEP, type Registers, type UpdateRequest } from '../../common/domain/registers/register-update.ts';
import type { Bucket } from '../../model/buckets/bucket.ts';
import type { Buckets } from '../../model/buckets/buckets.ts';
import { computeCopyId } from '../../model/buckets/copy-state.ts';
import type { FoundMetadata } from '../../model/objects/object-reader.ts';
import { decodeHead, encodeHead } from '../../model/records/record-codec.ts';
import type { CopyFailure, CopyRecord } from '../../model/records/records.ts';
import { getLiveRecord } from '../../model/transaction/key-registers.ts';

export interface CopyRecordsDeps {
  readonly registers: Pick<Registers, 'update'>;
  readonly buckets: Pick<Buckets, 'find' | 'isReplicationHeld'>;
}

export type CopyEvidence =
  | CopyFailure
  /** The copy was just uploaded and read back, or all of its bytes were compared. */
  | 'intact'
  /** The copy has the version's identity, size and fields. Its bytes were not read. */
  | 'matching'
  /** The destination has no copy of the version, or may have lost it. */
  | 'absent'
  /** A request failed, which says nothing about the copy. */
  | 'denied'
  | 'unavailable';

export class CopyRecords {
  readonly #deps: CopyRecordsDeps;

  constructor(deps: CopyRecordsDeps) {
    this.#deps = deps;
  }

  /**
   * Changes only `Head.copy`, so it causes no event, and no lock prevents it. Does nothing if the key's current version
   * or the bucket's configuration has changed.
   *
   * @param found - The current version, read before the request to the target that gave the evidence.
   * @throws DhtError
   */
  async update(bucket: Bucket, found: FoundMetadata, evidence: CopyEvidence): Promise<void> {
    const { registers, buckets } = this.#deps;
    const { name, version, revision } = found;
    const id = computeCopyId(bucket, version);
    const known = found.copyFacts?.copy ?? null;
    // The delivery that uploads a copy may have withdrawn the record that it read.
    if (evidence !== 'intact' && isDeepStrictEqual(applyEvidence(known, id, evidence), known)) return;
    // A slow transfer to the previous destination must not replace the record for the present one.
    const latest = await buckets.find(bucket.name);
    if (latest === null || computeCopyId(latest, version) !== id || buckets.isReplicationHeld(latest)) return;
    const change: UpdateRequest['change'] = (state) => {
      const record = getLiveRecord(state);
      const head = record && decodeHead(record);
      // The version alone would not do: it may have been replaced at the target and promoted again, or have new tags.
      if (head?.revision !== revision || head.current?.seq !== version.seq) return KEEP;
      const copy = applyEvidence(head.copy, id, evidence);
      return isDeepStrictEqual(copy, head.copy) ? KEEP : encodeHead({ ...head, copy }, 'current');
    };
    // Without the record, no expiration could free a full disk.
    const outcome = await registers.update({ name, change, opId: null, isIdempotent: true, freesSpace: true });
    if (outcome.kind !== 'written' && outcome.kind !== 'kept') throw new DhtError(outcome.code, outcome.detail);
  }
}

function applyEvidence(record: CopyRecord | null, id: string, evidence: CopyEvidence): CopyRecord | null {
  // Even under new rules, because a comparison that reads no bytes would confirm the same corrupt copy.
  const isCorrupt = record?.outcome === 'corrupt';
  const hasCopy = isCorrupt || (record?.id === id && record.outcome === 'copied');
  if (evidence === 'intact') return { id, outcome: 'copied' };
  if (evidence === 'matching') return { id, outcome: isCorrupt ? 'corrupt' : 'copied' };
  if (evidence === 'absent') return hasCopy ? null : record;
  if (evidence === 'denied') return hasCopy ? record : { id, outcome: 'rejected' };
  if (evidence === 'unavailable') return hasCopy || record?.id === id ? record : { id, outcome: evidence };
  return { id, outcome: evidence };
}
