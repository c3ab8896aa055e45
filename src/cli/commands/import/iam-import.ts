/** `dht import --iam`: sends MinIO's IAM export to a node, which creates the users, keys, groups and policies. */
import type { IamImportJson } from '../../../common/domain/api-types.ts';
import { MAX_IAM_EXPORT_BYTES } from '../../../common/domain/limits.ts';
import { ImportIam } from '../../../common/operations/identities.ts';
import type { Input } from '../../../common/operations/operation.ts';
import type { CommandContext } from '../command-context.ts';
import { CommandFailure, EXIT, getErrorMessage } from '../exit-code.ts';
import { NodeClient } from '../node-client.ts';
import { readWithRetries } from '../retries.ts';
import type { ImportReport } from './report.ts';

export interface IamImportOptions {
  readonly dryRun: boolean;
  /** The access key of MinIO's root user, which the export does not identify. */
  readonly sourceRootUser: string | undefined;
}

/** @throws CommandFailure */
export async function importIam(
  context: CommandContext,
  path: string,
  options: IamImportOptions,
  report: ImportReport,
): Promise<void> {
  const { files, clock } = context.deps;
  const zip = await files.read(path, MAX_IAM_EXPORT_BYTES).catch((error: unknown) => {
    throw new CommandFailure(EXIT.USAGE, `cannot read ${path}: ${getErrorMessage(error)}`);
  });
  const client = new NodeClient(context);
  const totals = { created: 0, unchanged: 0 };
  report.iam = totals;
  report.position = 'the IAM export';
  for (let offset: number | null = 0; offset !== null;) {
    const body: Input<typeof ImportIam>['body'] = { zip: zip.toString('base64'), ...options, offset };
    const page: IamImportJson = await readWithRetries(clock, () => client.call(ImportIam, { body }));
    for (const { kind, name, outcome, problems } of page.entries) {
      const subject = { setting: `${kind} ${name}` };
      const isImported = outcome === 'created' || outcome === 'unchanged';
      if (isImported) totals[outcome]++;
      if (outcome === 'created') report.preview('create', subject);
      if (problems.length > 0) report.addProblem(subject, `${isImported ? 'incomplete: ' : ''}${problems.join(' ')}`);
    }
    offset = page.offset;
  }
}
