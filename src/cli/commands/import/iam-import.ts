/** `dht import --iam`: sends MinIO's IAM export to a node, which creates the users, keys, groups and policies. */
import type { IamImportJson } from '../../../common/domain/api-types.ts';
import { MAX_COMPARED_BUCKET_POLICIES, MAX_IAM_EXPORT_BYTES } from '../../../common/domain/limits.ts';
import { ImportIam } from '../../../common/operations/identities.ts';
import type { Input } from '../../../common/operations/operation.ts';
import type { CommandContext } from '../command-context.ts';
import { resolveGatewayCredentials } from '../connection-settings.ts';
import { CommandFailure, EXIT, getErrorMessage } from '../exit-code.ts';
import { NodeClient } from '../node-client.ts';
import { HttpStatusError } from '../node-response.ts';
import { readWithRetries } from '../retries.ts';
import { describeCredential } from './endpoint.ts';
import type { ImportReport } from './report.ts';

export interface IamImportOptions {
  readonly dryRun: boolean;
  /** The access key of MinIO's root user, which the export does not identify. */
  readonly sourceRootUser: string | undefined;
}

type Request = Omit<Input<typeof ImportIam>['body'], 'zip' | 'offset'>;

/** @throws CommandFailure */
export async function importIam(
  context: CommandContext,
  path: string,
  options: IamImportOptions,
  report: ImportReport,
): Promise<void> {
  const totals = { created: 0, unchanged: 0 };
  report.iam = totals;
  for await (const { kind, name, outcome, problems } of sendExport(context, path, options, report)) {
    const subject = { setting: `${kind} ${name}` };
    const isImported = outcome === 'created' || outcome === 'unchanged';
    if (isImported) totals[outcome]++;
    if (outcome === 'created') report.preview('create', subject);
    if (problems.length > 0) report.addProblem(subject, `${isImported ? 'incomplete: ' : ''}${problems.join(' ')}`);
  }
}

/**
 * Reports the users and service accounts that lose a permission to a bucket policy. Changes nothing.
 *
 * @param policies - By bucket.
 * @throws CommandFailure
 */
export async function reportBucketDenials(
  context: CommandContext,
  path: string,
  { sourceRootUser, policies }: Pick<IamImportOptions, 'sourceRootUser'> & { policies: ReadonlyMap<string, string> },
  report: ImportReport,
): Promise<void> {
  const remaining = [...policies].map(([bucket, policy]) => ({ bucket, policy }));
  while (remaining.length > 0) {
    const bucketPolicies = remaining.splice(0, MAX_COMPARED_BUCKET_POLICIES);
    await Array.fromAsync(sendExport(context, path, { dryRun: true, sourceRootUser, bucketPolicies }, report));
  }
}

/** Yields the entries of all pages, and reports their losses. */
async function* sendExport(
  context: CommandContext,
  path: string,
  request: Request,
  report: ImportReport,
): AsyncGenerator<IamImportJson['entries'][number]> {
  const { files, clock } = context.deps;
  const zip = await files.read(path, MAX_IAM_EXPORT_BYTES).catch((error: unknown) => {
    throw new CommandFailure(EXIT.USAGE, `cannot read ${path}: ${getErrorMessage(error)}`);
  });
  const client = new NodeClient(context);
  const nameKey = async (error: unknown): Promise<never> => {
    if (!(error instanceof HttpStatusError) || ![401, 403].includes(error.response.status)) throw error;
    const credentials = await resolveGatewayCredentials(context);
    const key = describeCredential(credentials && { bearer: credentials.token });
    throw new CommandFailure(error.exitCode, `destination: ${key}: ${error.message}`, error.code);
  };
  report.position = 'the IAM export';
  for (let offset: number | null = 0; offset !== null;) {
    const body: Input<typeof ImportIam>['body'] = { zip: zip.toString('base64'), ...request, offset };
    const page: IamImportJson = await readWithRetries(clock, () => client.call(ImportIam, { body })).catch(nameKey);
    for (const { kind, name, losses } of page.entries)
      if (losses.length > 0) report.warnings.push(`${kind} ${name} loses: ${losses.join('; ')}`);
    yield* page.entries;
    offset = page.offset;
  }
}
