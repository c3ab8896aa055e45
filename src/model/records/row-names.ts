/**
 * Names of the rows that belong to an object key. `name` is always the key's full name, "bucket/key", which is also the
 * name of its head and the partition key of its rows. These names are part of the stored format.
 */
import { hash } from 'node:crypto';
import {
  findPartitionKey,
  PARTITION_KEY_END,
  ROW_PREFIX,
  TABLE_CODES,
} from '../../common/domain/registers/partition.ts';
import { invertSeq, type Seq } from './seq.ts';

export type Table = keyof typeof TABLE_CODES;

/** A row of a key that is known from the context. */
export interface RowId {
  readonly table: Table;
  readonly id: string;
}

const TABLES = new Map(Object.entries(TABLE_CODES).map(([table, code]) => [code as string, table as Table]));

/** The rows of a table are ordered by partition key, so this prefix followed by "bucket/" selects a bucket's rows. */
export function getTablePrefix(table: Table): string {
  return ROW_PREFIX + TABLE_CODES[table];
}

/** With an empty `id`, returns the prefix of the key's rows in that table. Listing it reads only one replica set. */
export function formatRowName(name: string, { table, id }: RowId): string {
  return getTablePrefix(table) + name + PARTITION_KEY_END + id;
}

/** Returns null if the register is not a row. */
export function parseRowName(rowName: string): (RowId & { readonly partitionKey: string }) | null {
  const partitionKey = findPartitionKey(rowName);
  const table = TABLES.get(rowName.charAt(ROW_PREFIX.length));
  if (partitionKey === null || table === undefined) return null;
  return { table, partitionKey, id: rowName.slice(formatRowName(partitionKey, { table, id: '' }).length) };
}

export function toVersionRow(seq: Seq): RowId {
  return { table: 'version', id: invertSeq(seq) };
}

/** The ID is hashed because an imported one can be long and can contain any character. */
export function toAliasRow(versionId: string): RowId {
  return { table: 'alias', id: hash('sha256', versionId, 'hex').slice(0, 32) };
}
