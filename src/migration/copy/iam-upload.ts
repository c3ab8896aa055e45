/** `dht import --iam`: sends MinIO's IAM export to a node, which creates the users, keys, groups and policies. */
import type { IamImportJson } from '../../common/domain/http/migration-types.ts';
import { ImportIam } from '../../common/operations/identities.ts';
import { encodeRequest, type Input } from '../../common/operations/operation.ts';
import { parseJsonAs } from './bucket-settings.ts';
import type { ImportReport } from './report.ts';
import { ImportError, retry, type ImportRun } from './run.ts';

export interface IamUploadOptions {
  readonly dryRun: boolean;
  /** The access key of MinIO's root user, which the export does not identify. */
  readonly sourceRootUser: string | undefined;
}

type Body = Input<typeof ImportIam>['body'];
type Entry = IamImportJson['entries'][number];

export interface IamUpload {
  /** The file of `mc admin cluster iam export`. */
  readonly zip: Buffer;
  /** Calls ImportIam, with retries. */
  readonly send: (body: Body) => Promise<IamImportJson>;
}

/** Skipping these entries takes no access to data from a user or key that dht could have. */
const HARMLESS_SKIP = /^(?:LDAP, OpenID and STS |.* expired)/;
const BUCKET_NAMES =
  'users see the names of all buckets in which they may do anything, whereas MinIO requires a listing permission';
const LOST_DENY = /, which has a Deny\.$/;

/** Returns a `send` that uses the run's destination. It throws S3ClientError, ImportError or ImportAbortedError. */
export function createIamSender(run: Pick<ImportRun, 'clock' | 'target'>): IamUpload['send'] {
  return async (body) => {
    const path = encodeRequest(ImportIam, { body }).target.slice(1);
    const message = { path, headers: { 'content-type': 'application/json' }, body: Buffer.from(JSON.stringify(body)) };
    const page = parseJsonAs(ImportIam.output, (await retry(run, () => run.target.send('POST', message))).body);
    if (page === null) throw new ImportError('destination: unexpected response to the IAM export');
    return page;
  };
}

export async function importIam(source: IamUpload, options: IamUploadOptions, report: ImportReport): Promise<void> {
  const totals = { created: 0, unchanged: 0 };
  report.iam = totals;
  let hasUsers = false;
  for await (const entry of sendExport(source, options, report)) {
    const { kind, name, outcome, problems } = entry;
    const subject = { setting: `${kind} ${name}` };
    const isImported = outcome === 'created' || outcome === 'unchanged';
    if (isImported) totals[outcome]++;
    hasUsers ||= isImported && (kind === 'user' || kind === 'service-account');
    if (outcome === 'created') report.preview('create', subject);
    if (problems.length > 0)
      report.addProblem(
        subject,
        `${isImported ? 'incomplete: ' : ''}${problems.join(' ')}`,
        isDifference(entry) ? 'difference' : 'failure',
      );
  }
  if (hasUsers) report.warnings.push(BUCKET_NAMES);
}

function isDifference({ outcome, problems, hasGain }: Entry): boolean {
  if (hasGain === true) return false;
  if (outcome === 'skipped') return problems.every((problem) => HARMLESS_SKIP.test(problem));
  return outcome !== 'conflict' && !problems.some((problem) => LOST_DENY.test(problem));
}

/** Yields the entries of all pages, and reports their losses. */
async function* sendExport(source: IamUpload, options: IamUploadOptions, report: ImportReport): AsyncGenerator<Entry> {
  report.position = 'the IAM export';
  for (let offset: number | null = 0; offset !== null;) {
    const page: IamImportJson = await source.send({ zip: source.zip.toString('base64'), ...options, offset });
    for (const { kind, name, losses } of page.entries)
      if (losses.length > 0) report.warnings.push(`${kind} ${name} loses: ${losses.join('; ')}`);
    yield* page.entries;
    offset = page.offset;
  }
}
