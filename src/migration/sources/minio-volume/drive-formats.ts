/** Arranges the given directories into the erasure sets that their format.json files describe. */
import * as z from 'zod';
import type { ReadOnlyFiles } from '../../../common/ports/read-only-files.ts';
import { IMPORT_COMMAND } from '../../../compat/minio/server/server-error.ts';
import { parseJson, type Codecs } from './codecs.ts';
import { catchDamage } from './damage.ts';
import { MinioDamageError } from './minio-volume.ts';
import { rejectConversion } from './volume-refusal.ts';

export const SYSTEM_BUCKET = '.minio.sys';

export interface SetDrive {
  readonly root: string;
  /** Its index in the set. */
  readonly position: number;
  /** If so, the absence of a file means nothing. */
  readonly isHealing: boolean;
}

export interface ErasureSet {
  /** Identifies the pool. The numbers are not MinIO's. */
  readonly pool: number;
  /** Includes the drives that are not available. Zero if the sets are unknown: each xl.meta then speaks for itself. */
  readonly size: number;
  readonly drives: readonly SetDrive[];
}

export interface MinioDeployment {
  readonly files: ReadOnlyFiles;
  readonly codecs: Codecs;
  readonly id: string;
  readonly sets: readonly ErasureSet[];
  readonly warnings: readonly string[];
}

export const IMPORT_INSTEAD = `Keep MinIO running, start dht on empty drives, and run "${IMPORT_COMMAND}".`;
const MAX_FILE_BYTES = 2 ** 20;
const MAX_SET_SIZE = 16;

const kindSchema = z.object({ format: z.string() });
const formatSchema = z.object({
  version: z.literal('1'),
  format: z.enum(['xl', 'xl-single']),
  id: z.guid(),
  xl: z.object({
    version: z.literal('3'),
    this: z.guid(),
    sets: z.array(z.array(z.guid()).min(1).max(MAX_SET_SIZE)).min(1),
  }),
});
/** Releases before mid-2018 store no ID. */
const fsFormatSchema = z.object({
  version: z.literal('1'),
  format: z.literal('fs'),
  id: z.string().default(''),
  fs: z.object({ version: z.enum(['1', '2']) }),
});

interface FormattedDrive extends z.infer<typeof formatSchema> {
  readonly root: string;
  readonly isHealing: boolean;
}

/**
 * Returns the drive of a MinIO in file system mode, or null if there is none.
 *
 * @throws DhtError DHT_ERR_MINIO_VOLUME if another directory is a drive of MinIO too.
 */
export async function findFsDrive(
  files: ReadOnlyFiles,
  roots: readonly string[],
): Promise<{ readonly root: string; readonly deploymentId: string } | null> {
  for (const root of roots) {
    const bytes = await readPlainFile(files, root, 'format.json').catch(catchDamage);
    const format = Buffer.isBuffer(bytes) ? fsFormatSchema.safeParse(parseJson(bytes)).data : undefined;
    if (format === undefined) continue;
    for (const other of roots.filter((it) => it !== root))
      if ((await files.stat(other, SYSTEM_BUCKET).catch(catchDamage)) !== null)
        rejectConversion(`${root} is MinIO's only drive, but ${other} is unreadable or has ${SYSTEM_BUCKET} too.`);
    return { root, deploymentId: format.id };
  }
  return null;
}

/** @throws DhtError DHT_ERR_MINIO_VOLUME */
export async function readDeployment(
  files: ReadOnlyFiles,
  codecs: Codecs,
  roots: readonly string[],
): Promise<MinioDeployment> {
  const drives: FormattedDrive[] = [];
  const warnings: string[] = [];
  for (const root of roots) {
    const format = await readFormat(files, root);
    if (typeof format === 'string') warnings.push(`the format.json of ${root} is ${format}`);
    else drives.push({ ...format, root, isHealing: format.format === 'xl' && (await isHealing(files, codecs, root)) });
  }
  warnings.push(
    ...drives.filter((drive) => drive.isHealing).map(({ root }) => `MinIO has not finished healing ${root}`),
  );
  const causes = warnings.length === 0 ? '' : ` (${warnings.join('; ')})`;
  const [first] = drives;
  if (first === undefined) rejectConversion(`No drive of MinIO is readable${causes}.`);
  for (const drive of drives) {
    if (drive.id !== first.id)
      rejectConversion(`${first.root} and ${drive.root} belong to different MinIO deployments.`);
    const twin = drives.find((other) => other !== drive && other.xl.this === drive.xl.this);
    if (twin !== undefined)
      rejectConversion(`${drive.root} and ${twin.root} are the same drive of MinIO, or copies of it.`);
  }
  const pools = [...Map.groupBy(drives, ({ xl }) => JSON.stringify(xl.sets))].sort(([a], [b]) => (a < b ? -1 : 1));
  const ids = pools.flatMap(([, [drive]]) => drive?.xl.sets.flat() ?? []);
  if (new Set(ids).size < ids.length || drives.some(({ xl }) => !xl.sets.flat().includes(xl.this)))
    rejectConversion("The format.json files of MinIO's drives contradict each other.");
  if (ids.length > roots.length)
    rejectConversion(
      `MinIO has at least ${ids.length} drives, but only ${roots.length} were given. If they are all on this host, ` +
        "give them all. One host's share of a distributed MinIO cannot be converted.",
      IMPORT_INSTEAD,
    );
  const sets = pools.flatMap(([, members], pool) => arrangeSets(members, pool));
  for (const set of sets)
    if (countUnavailable(set) > set.size / 2)
      rejectConversion(
        `Only ${set.size - countUnavailable(set)} of the ${set.size} drives of an erasure set of MinIO are usable, ` +
          `which is no quorum${causes}. Mount the others.`,
      );
  return { files, codecs, id: first.id, sets, warnings };
}

function arrangeSets(members: readonly FormattedDrive[], pool: number): readonly ErasureSet[] {
  return (members[0]?.xl.sets ?? []).map((ids) => ({
    pool,
    size: ids.length,
    drives: members
      .map(({ root, isHealing, xl }) => ({ root, isHealing, position: ids.indexOf(xl.this) }))
      .filter(({ position }) => position >= 0)
      .sort((a, b) => a.position - b.position),
  }));
}

function countUnavailable({ size, drives }: ErasureSet): number {
  return size - drives.filter((drive) => !drive.isHealing).length;
}

/** Returns an adjective if the file is unusable, which the other drives may make up for. */
async function readFormat(files: ReadOnlyFiles, root: string): Promise<z.infer<typeof formatSchema> | string> {
  const bytes = await readPlainFile(files, root, 'format.json').catch(catchDamage);
  if (bytes === null) return 'missing';
  if (bytes instanceof MinioDamageError) return bytes.message;
  const json = parseJson(bytes);
  if (!kindSchema.safeParse(json).success) return 'malformed';
  return (
    formatSchema.safeParse(json).data ?? rejectConversion(`${root} has an older or unknown format.`, IMPORT_INSTEAD)
  );
}

/** Recent releases keep the file after the heal. */
async function isHealing(files: ReadOnlyFiles, { decode }: Codecs, root: string): Promise<boolean> {
  try {
    const bytes = await readPlainFile(files, root, 'buckets/.healing.bin');
    return bytes !== null && !z.object({ Finished: z.literal(true) }).safeParse(decode(bytes)).success;
  } catch (error) {
    catchDamage(error);
    return true;
  }
}

async function readPlainFile(files: ReadOnlyFiles, root: string, name: string): Promise<Buffer | null> {
  const file = await files.open(root, `${SYSTEM_BUCKET}/${name}`);
  try {
    return file && (await file.read(0, Math.min(file.status.size, MAX_FILE_BYTES)));
  } finally {
    await file?.close();
  }
}
