/** Resolves a key's lost rows that hold no version. Source: protocol#adopt-and-discard. */
import type { RegisterChange, Registers } from '../../common/domain/registers/register-update.ts';
import type { Bucket } from '../../model/buckets/bucket.ts';
import { decodeVersionRow, encodeRow } from '../../model/records/record-codec.ts';
import { formatRowName, toAliasRow } from '../../model/records/row-names.ts';
import { scanIncludingCorrupt } from '../../model/records/scan.ts';
import { KeyRegisters } from '../../model/transaction/key-registers.ts';
import { planAbort, planAbortLost } from '../../model/transaction/plans.ts';
import type { TransactionRequest, Transactions } from '../../model/transaction/transaction.ts';
import { findRowUpload, formatUploadName } from '../../model/uploads/upload-records.ts';
import { probeRecord, probeRegister, replaceLost, type LostVersionRequest } from './lost-version.ts';

export interface RowDiscardDeps {
  readonly registers: Registers;
  readonly transactions: Transactions;
  /** The registers that are known to be lost. */
  readonly lostNames: ReadonlySet<string>;
}

/** Aborts the key's uploads that have a lost row and that no version uses. Returns whether there were any. */
export async function discardUnusedUploads(
  { registers, transactions, lostNames }: RowDiscardDeps,
  { name, assumesLost, isDryRun }: LostVersionRequest,
  bucket: Bucket,
): Promise<boolean> {
  const key = new KeyRegisters(registers, name, true);
  let isFound = false;
  for (const rowName of lostNames) {
    const upload = findRowUpload(rowName);
    if (upload?.name !== name) continue;
    const health = await probeRegister(registers, rowName, assumesLost);
    if (health.kind === 'absent' || health.kind === 'intact') continue;
    // The row is read before the head, because a completion changes them in the other order.
    const isRowLost = (await probeRecord(registers, formatUploadName(upload))).kind === 'record-lost';
    const isOpen = !isRowLost && (await key.readUpload(upload.id))?.state === 'open';
    if ((await key.countUploadUsers((await key.readHead()).head, upload.id)) !== 0) continue;
    isFound = true;
    if (isDryRun) continue;
    if (isRowLost || isOpen) {
      const plan: TransactionRequest['plan'] = (context) =>
        isRowLost ? planAbortLost(context, upload.id) : planAbort(upload.id);
      await transactions.run({ name, bucket, plan, event: null, freesSpace: true });
    } else {
      const lost = health.kind === 'record-lost' ? health.record : health.found.record;
      await replaceLost(registers, rowName, lost, () => ({ kind: 'delete' }));
    }
  }
  return isFound;
}

/** Rebuilds the key's lost aliases of imported version IDs from its version rows. Returns whether there were any. */
export async function rebuildAliases(registers: Registers, { name, isDryRun }: LostVersionRequest): Promise<boolean> {
  let isFound = false;
  for await (const alias of scanIncludingCorrupt(registers, formatRowName(name, { table: 'alias', id: '' }))) {
    const health = alias.record === null ? await probeRecord(registers, alias.name) : null;
    if (health?.kind !== 'record-lost') continue;
    isFound = true;
    const rebuilt = await buildAlias(registers, name, alias.name);
    if (!isDryRun) await replaceLost(registers, alias.name, health.record, () => rebuilt);
  }
  return isFound;
}

/** The alias gets the stamp of the version's row, so a concurrent deletion of the version still removes it. */
async function buildAlias(registers: Registers, name: string, aliasName: string): Promise<RegisterChange> {
  for await (const { record } of scanIncludingCorrupt(registers, formatRowName(name, { table: 'version', id: '' }))) {
    const row = record && decodeVersionRow(record);
    if (row !== null && formatRowName(name, toAliasRow(row.version.id)) === aliasName)
      return encodeRow({ stamp: row.stamp, seq: row.version.seq });
  }
  return { kind: 'delete' };
}
