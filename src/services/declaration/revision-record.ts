/** The system record that orders declarations. It holds the highest revision that any node has accepted. */
import { createHash } from 'node:crypto';
import type { DeclarationEntryJson } from '../../common/domain/api-types.ts';
import type { Documents } from '../../documents/documents.ts';
import { DECLARATION_NAME } from '../../documents/reserved-names.ts';

export type Entry = Pick<DeclarationEntryJson, 'kind' | 'name'>;
export type Conflict = Entry & { readonly detail: string };

export interface Revision {
  readonly revision: number;
  readonly digest: string;
}

/** All property names are part of the stored format. */
export interface RevisionRecord extends Revision {
  /** When a node first got through all entries, in Unix milliseconds. Null until then. */
  readonly appliedMs: number | null;
  /** The hashes of all entries with a conflict. Their names might not fit into the record. */
  readonly retries: readonly string[];
  /** The first of those entries. */
  readonly conflicts: readonly Conflict[];
}

const MAX_STORED_CONFLICTS = 50;

export async function readRevision(documents: Documents): Promise<RevisionRecord | null> {
  return ((await documents.read(DECLARATION_NAME))?.value ?? null) as RevisionRecord | null;
}

/** `diverged`: the same revision with other content. Neither can be shown to be newer, so the first one stays. */
export function compareRevision(
  { revision, digest }: Revision,
  record: Revision | null,
): 'newer' | 'current' | 'older' | 'diverged' {
  if (record === null || revision > record.revision) return 'newer';
  if (revision < record.revision) return 'older';
  return digest === record.digest ? 'current' : 'diverged';
}

/** Stores the revision if it is newer than the cluster's. Returns the resulting record. */
export async function acceptRevision(documents: Documents, { revision, digest }: Revision): Promise<RevisionRecord> {
  const accepted: RevisionRecord = { revision, digest, appliedMs: null, retries: [], conflicts: [] };
  for (;;) {
    const record = await documents.update(DECLARATION_NAME, ({ value }) =>
      compareRevision(accepted, value as RevisionRecord) === 'newer' ? accepted : null,
    );
    if (record !== null) return record as RevisionRecord;
    if (await documents.write(DECLARATION_NAME, accepted, { kind: 'absent' })) return accepted;
  }
}

/** A revision is applied to each entry once, so that it does not undo what an administrator does afterwards. */
export function isPending(record: RevisionRecord, entry: Entry): boolean {
  return record.appliedMs === null || record.retries.includes(hashEntry(entry));
}

/** Records the end of a pass. An entry that any node has applied is no longer a conflict. */
export async function completeRevision(
  documents: Documents,
  revision: Revision,
  found: readonly Conflict[],
  nowMs: number,
): Promise<RevisionRecord> {
  const result = await documents.update(DECLARATION_NAME, ({ value }): RevisionRecord | null => {
    const record = value as RevisionRecord;
    if (compareRevision(revision, record) !== 'current') return null;
    const conflicts = found.filter((conflict) => isPending(record, conflict));
    const completed = {
      ...record,
      appliedMs: record.appliedMs ?? nowMs,
      retries: conflicts.map(hashEntry),
      conflicts: conflicts.slice(0, MAX_STORED_CONFLICTS),
    };
    return JSON.stringify(completed) === JSON.stringify(record) ? null : completed;
  });
  return result as RevisionRecord;
}

function hashEntry({ kind, name }: Entry): string {
  return createHash('sha256').update(`${kind}/${name}`).digest('base64url').slice(0, 12);
}
