/**
 * Reduces a MinIO policy to what dht enforces. The result never allows more than the original: only parts of Allow
 * statements are dropped, and a policy with an unsupported Deny has no result.
 */
import { z } from 'zod';
import { parseIdentityPolicy } from '../../../iam/access/identity-policy.ts';
import { extendExclusions } from './policy-exclusions.ts';

export interface TranslatedPolicy {
  /** JSON. Null if nothing can be imported. */
  readonly document: string | null;
  /** Whether the original may have a Deny statement. If so, its users must not be enabled without it. */
  readonly hasDeny: boolean;
  /** What was dropped, and why. */
  readonly problems: readonly string[];
}

const stringList = z.union([z.string().transform((text) => [text]), z.array(z.string())]);
const statementSchema = z.looseObject({
  Effect: z.string(),
  Action: stringList.optional(),
  Resource: stringList.optional(),
});
const documentSchema = z.object({ Statement: z.array(statementSchema).nullable() });
type Statement = z.infer<typeof statementSchema>;

/** In dht, only roles allow these. */
const ADMIN_ACTION = /^(?:admin|kms):/;
/** In MinIO, the principal type of a service account is "AssumedRole", and a missing version ID is "". */
const INCOMPATIBLE_KEY = /["{](aws:principaltype|s3:versionid)["}]/i;
const ALL_BUCKETS = 'arn:aws:s3:::*';

export function translatePolicy(original: unknown): TranslatedPolicy {
  const { success, data } = documentSchema.safeParse(original);
  if (!success) return { document: null, hasDeny: true, problems: ['The policy is malformed.'] };
  const statements = data.Statement ?? [];
  const reductions = statements.map((statement) => (isAllow(statement) ? reduceAllow(statement) : keep(statement)));
  const kept = reductions.flatMap(({ statement }) => statement ?? []);
  const problems = [...new Set(reductions.flatMap((reduction) => reduction.problems))];
  const hasDeny = !statements.every(isAllow);
  const error = findError(kept);
  if (error === null) return { document: format(kept), hasDeny, problems };
  return { document: null, hasDeny, problems: kept.length === 0 && problems.length > 0 ? problems : [error] };
}

/** Whether MinIO's policy allows what dht's built-in policy of the same name does. MinIO lets users redefine it. */
export function matchesBuiltIn(original: unknown, builtInDocument: string): boolean {
  const statements = listStatements(original);
  const actions = listActions(statements);
  const expected = listActions(listStatements(JSON.parse(builtInDocument)));
  return (
    statements.every(isPlainAllow) &&
    expected.every((action) => actions.includes(action)) &&
    actions.filter(isS3Action).every((action) => expected.includes(action))
  );
}

/** Whether MinIO's policy allows at least what the built-in policy does, and denies nothing. */
export function coversBuiltIn(original: unknown, builtIn: { name: string; document: string }): boolean {
  const statements = listStatements(original);
  // Recent releases of MinIO add this Deny. No token can create a user in dht.
  const isStockDeny = ({ Action }: Statement): boolean =>
    builtIn.name === 'readonly' && Action?.join() === 'admin:CreateUser';
  const actions = listActions(statements.filter(isPlainAllow));
  const isAllowed = (action: string): boolean =>
    actions.includes(action) || actions.includes(action.replace(/:.*/, ':*'));
  return (
    statements.every((statement) => isAllow(statement) || isStockDeny(statement)) &&
    listActions(listStatements(JSON.parse(builtIn.document))).every(isAllowed)
  );
}

function listStatements(document: unknown): readonly Statement[] {
  return documentSchema.safeParse(document).data?.Statement ?? [];
}

/** In MinIO, s3:GetObject also allows reading versions. */
function listActions(statements: readonly Statement[]): readonly string[] {
  const named = statements.flatMap(({ Action = [] }) => Action);
  return named.includes('s3:GetObject') ? [...named, 's3:GetObjectVersion'] : named;
}

function isPlainAllow({ Effect, Action, Resource = [ALL_BUCKETS], Sid: _sid, ...rest }: Statement): boolean {
  return (
    Effect === 'Allow' &&
    Object.keys(rest).length === 0 &&
    (Resource.includes(ALL_BUCKETS) || Action?.some(isS3Action) === false)
  );
}

interface Reduction {
  readonly statement: Statement | null;
  readonly problems: readonly string[];
}

function keep(statement: Statement): Reduction {
  return { statement, problems: [] };
}

function reduceAllow(statement: Statement): Reduction {
  const isSupported = (action: string): boolean =>
    !ADMIN_ACTION.test(action) && findError([{ Effect: 'Allow', Action: [action], Resource: [ALL_BUCKETS] }]) === null;
  const { Action: actions = [] } = statement;
  const { kept = [], dropped = [] } = Object.groupBy(actions, (action) => (isSupported(action) ? 'kept' : 'dropped'));
  const problems = dropped.length === 0 ? [] : [`Dropped the unsupported actions ${dropped.toSorted().join(', ')}.`];
  if (kept.length === 0 && dropped.length > 0) return { statement: null, problems };
  const reduced = dropped.length === 0 ? statement : { ...statement, Action: kept };
  const error = findError([reduced]);
  return error === null
    ? { statement: reduced, problems }
    : { statement: null, problems: [...problems, `Dropped an Allow statement: ${error}`] };
}

function isAllow({ Effect }: Statement): boolean {
  return Effect === 'Allow';
}

function isS3Action(action: string): boolean {
  return action.startsWith('s3:') || action === '*';
}

function findError(statements: readonly Statement[]): string | null {
  const text = format(statements);
  const key = INCOMPATIBLE_KEY.exec(text)?.[1];
  if (key !== undefined) return `The condition key "${key}" has other values in dht.`;
  const policy = parseIdentityPolicy(text);
  return typeof policy === 'string' ? policy : null;
}

/** MinIO expands policy variables even without a version. */
function format(statements: readonly Statement[]): string {
  return extendExclusions(JSON.stringify({ Version: '2012-10-17', Statement: statements }));
}
