/** The list of what a conversion cannot carry over. It is a file of JSON lines, because it can have millions. */
import { posix } from 'node:path';
import * as z from 'zod';
import { appendText, readLines, removeFile, replaceFile } from '../../platform/runtime/conversion/conversion-files.ts';
import { formatSubject } from '../copy/report.ts';
import { rejectConversion } from '../sources/minio-volume/volume-refusal.ts';
import {
  UNCARRIED_KINDS,
  type ConversionState,
  type UncarriedKind,
  type UncarriedSummary,
} from './conversion-state.ts';
import { addToSum, computeShortDigest, EMPTY_SUM } from './fingerprint.ts';

export const UNCARRIED_FILE = 'minio-not-converted.jsonl';
const DRAFT_FILE = `${UNCARRIED_FILE}.draft`;

const entrySchema = z.object({
  kind: z.enum(UNCARRIED_KINDS),
  bucket: z.string().exactOptional(),
  key: z.string().exactOptional(),
  versionId: z.string().exactOptional(),
  /** Anything but a bucket or an object. */
  setting: z.string().exactOptional(),
  reason: z.string(),
  /** Set if this is the current version of a key with converted versions, which now reads as deleted. */
  hidesOlderVersion: z.literal(true).exactOptional(),
  /** The same in a stored list whose conversion added no placeholder. */
  revealsOlderVersion: z.literal(true).exactOptional(),
});
export type UncarriedEntry = z.infer<typeof entrySchema>;

const REMEDIES: Readonly<Record<UncarriedKind, string>> = {
  damaged: 'repair the file, or heal it in MinIO with "mc admin heal --recursive --scan deep"',
  encrypted: 'users and settings need MinIO\'s variables; download objects and upload them later, or use "dht import"',
  compressed: 'turn compression off in MinIO and write them again, or use "dht import"',
  tiered: 'download them from MinIO and upload them later, or use "dht import"',
  rejected: 'rename or correct them in MinIO',
  identity: 'correct the policy, user or key in MinIO, or replace it in dht afterward',
  setting: 'correct or reset it in MinIO, or replace it in dht afterward',
};

export type ListSummary = Omit<UncarriedSummary, 'findings'>;

export class Summary {
  readonly #counts: Partial<Record<UncarriedKind, number>> = {};
  #sum = EMPTY_SUM;

  /** The wording of a reason may change, so the digest omits it. */
  add({ kind, bucket, key, versionId, setting, hidesOlderVersion, revealsOlderVersion }: UncarriedEntry): void {
    this.#counts[kind] = (this.#counts[kind] ?? 0) + 1;
    this.#sum = addToSum(this.#sum, [kind, bucket, key, versionId, setting, hidesOlderVersion ?? revealsOlderVersion]);
  }

  get(): ListSummary | null {
    return this.#sum === EMPTY_SUM ? null : { digest: computeShortDigest(['list', this.#sum]), counts: this.#counts };
  }
}

export class UncarriedWriter {
  readonly #dataDirectories: readonly string[];
  readonly #draft: string;
  readonly #summary = new Summary();

  private constructor(dataDirectories: readonly string[]) {
    this.#dataDirectories = dataDirectories;
    this.#draft = posix.join(dataDirectories[0] ?? '', DRAFT_FILE);
  }

  static async open(
    dataDirectories: readonly string[],
    entries: readonly UncarriedEntry[] = [],
  ): Promise<UncarriedWriter> {
    const writer = new UncarriedWriter(dataDirectories);
    await removeFile(writer.#draft);
    for (const entry of entries) writer.add(entry);
    return writer;
  }

  add(entry: UncarriedEntry): void {
    this.#summary.add(entry);
    appendText(this.#draft, `${JSON.stringify(entry)}\n`);
  }

  /** Durably replaces the list on every drive. Returns null if it is empty. */
  async finish(): Promise<ListSummary | null> {
    const summary = this.#summary.get();
    for (const file of this.#dataDirectories.map((directory) => posix.join(directory, UNCARRIED_FILE)))
      await (summary === null ? removeFile(file) : replaceFile(file, readLines(this.#draft)));
    await removeFile(this.#draft);
    return summary;
  }
}

/** @throws If the file is unreadable or malformed. */
export async function* readUncarried(file: string): AsyncGenerator<UncarriedEntry> {
  for await (const line of readLines(file)) yield entrySchema.parse(JSON.parse(line));
}

/** Returns the path of a copy of the list that has this digest, or null if no drive has one. */
export async function findUncarriedFile(dataDirectories: readonly string[], digest: string): Promise<string | null> {
  for (const file of dataDirectories.map((directory) => posix.join(directory, UNCARRIED_FILE))) {
    const summary = new Summary();
    try {
      for await (const entry of readUncarried(file)) summary.add(entry);
    } catch {
      continue;
    }
    if (summary.get()?.digest === digest) return file;
  }
  return null;
}

/** @throws DhtError if no drive has the list that the summary describes. */
export async function* readRecordedList(
  dataDirectories: readonly string[],
  summary: UncarriedSummary | null,
): AsyncGenerator<UncarriedEntry> {
  if (summary === null) return;
  const file = await findUncarriedFile(dataDirectories, summary.digest);
  yield* readUncarried(file ?? rejectConversion(`${UNCARRIED_FILE} is lost, so it is unknown which files must stay`));
}

export function describeEntry(entry: UncarriedEntry): string {
  const note = entry.hidesOlderVersion ? '. The key reads as deleted, and keeps its older versions' : '';
  const scope = entry.key === undefined && entry.setting === undefined ? ' (the bucket, with all its objects)' : '';
  return `${formatSubject(entry)}${scope}: ${entry.reason}${note}`;
}

/** Returns the count and the remedy of each kind. */
export function describeKinds({ counts }: ListSummary): readonly string[] {
  return UNCARRIED_KINDS.flatMap((kind) => (counts[kind] ? `${counts[kind]} ${kind} (${REMEDIES[kind]})` : []));
}

export function describeRefusal(summary: ListSummary, file: string, state: ConversionState): string {
  const { digest } = summary;
  const kinds = describeKinds(summary);
  if (state.deletion !== null)
    return (
      `everything was converted except: ${kinds.join('; ')}. ${file} lists them all, and their files are kept. MinIO ` +
      'has only these objects now, but you can start it without its clients, resolve these, and start dht again. ' +
      `Or, to serve without them and never convert them, set DHT_MINIO_ACCEPT=${digest}`
    );
  return (
    `everything ${state.phase === 'blocked' ? 'was' : 'can be'} converted except: ${kinds.join('; ')}. ` +
    `${file} lists them all. MinIO's files are unchanged, so ` +
    'you can start MinIO, resolve these, and start dht again. Or, to serve without them, set ' +
    `DHT_MINIO_ACCEPT=${digest}`
  );
}
