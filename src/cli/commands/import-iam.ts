/** `dht import --iam`: sends MinIO's IAM export to a node, which creates the users, keys, groups and policies. */
import { IAM_IMPORT_PATH, iamImportSchema, type IamImportJson } from '../../common/domain/api-types.ts';
import { MAX_IAM_EXPORT_BYTES } from '../../common/domain/limits.ts';
import type { CommandContext } from './command-context.ts';
import { CommandFailure, EXIT, getErrorMessage } from './exit-code.ts';
import { NodeClient } from './node-client.ts';
import { printNotice } from './output.ts';
import { readWithRetries } from './retries.ts';

type Entry = IamImportJson['entries'][number];

export interface IamImportOptions {
  readonly dryRun: boolean;
  /** The access key of MinIO's root user, which the export does not identify. */
  readonly sourceRootUser?: string | undefined;
}

export interface IamImportResult {
  readonly entries: readonly Entry[];
  /** Whether everything was carried over. */
  readonly isComplete: boolean;
  /** The report for a terminal. */
  readonly lines: readonly string[];
}

/** @throws CommandFailure */
export async function importIam(
  context: CommandContext,
  path: string,
  options: IamImportOptions,
): Promise<IamImportResult> {
  const { files, clock, terminal } = context.deps;
  const zip = await files.read(path, MAX_IAM_EXPORT_BYTES).catch((error: unknown) => {
    throw new CommandFailure(EXIT.USAGE, `cannot read ${path}: ${getErrorMessage(error)}`);
  });
  const client = new NodeClient(context);
  const entries: Entry[] = [];
  for (let offset: number | null = 0; offset !== null;) {
    const body: object = { zip: zip.toString('base64'), ...options, offset };
    const page: IamImportJson = await readWithRetries(clock, () =>
      client.callGatewayJson(iamImportSchema, 'POST', IAM_IMPORT_PATH, body),
    );
    entries.push(...page.entries);
    offset = page.offset;
    if (offset !== null) printNotice(terminal, `processed ${offset} of ${page.total} IAM entries`);
  }
  const isComplete = entries.every(({ problems }) => problems.length === 0);
  return { entries, isComplete, lines: formatEntries(entries, options.dryRun) };
}

function formatEntries(entries: readonly Entry[], dryRun: boolean): string[] {
  const toLabel = (outcome: Entry['outcome']): string => (dryRun && outcome === 'created' ? 'would create' : outcome);
  const lines = entries
    .filter(({ outcome, problems }) => outcome !== 'unchanged' || problems.length > 0)
    .map(({ kind, name, outcome, problems }) => {
      return `${toLabel(outcome)}  ${kind}  ${name}${problems.length === 0 ? '' : `: ${problems.join(' ')}`}`;
    });
  const totals = (['created', 'unchanged', 'conflict', 'skipped'] as const).map(
    (outcome) => `${toLabel(outcome)}: ${entries.filter((entry) => entry.outcome === outcome).length}`,
  );
  return [...lines, `IAM entries: ${totals.join('; ')}`];
}
