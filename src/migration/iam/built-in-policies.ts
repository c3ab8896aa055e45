/** Compares MinIO's definition of a built-in policy with dht's. */
import * as z from 'zod';

const stringList = z.union([z.string().transform((text) => [text]), z.array(z.string())]);
const statementSchema = z.looseObject({
  Effect: z.string(),
  Action: stringList.optional(),
  Resource: stringList.optional(),
});
const documentSchema = z.object({ Statement: z.array(statementSchema).nullable() });
type Statement = z.infer<typeof statementSchema>;

const ALL_BUCKETS = 'arn:aws:s3:::*';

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

function isS3Action(action: string): boolean {
  return action.startsWith('s3:') || action === '*';
}
