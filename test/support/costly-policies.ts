/** Valid policies of nearly the maximum size, each of which is as slow as possible in one respect. */
const MAX_BYTES = 20_000;

/** Returns as many items as fit into `bytes` of JSON. */
export function fillList<T>(bytes: number, create: (index: number) => T): T[] {
  const items: T[] = [];
  for (let length = 0; ;) {
    const item = create(items.length);
    length += JSON.stringify(item).length + 1;
    if (length > bytes) return items;
    items.push(item);
  }
}

const allow = (Action: unknown, Resource: unknown, Condition?: unknown): object => ({
  Effect: 'Allow',
  Action,
  Resource,
  Condition,
});

/** Each returns statements that have no effect on a request for `arn`, or allow it. */
const STATEMENTS: Readonly<Record<string, (arn: string, bytes: number) => readonly object[]>> = {
  'repeated actions': (arn, bytes) => [
    allow(
      fillList(bytes, () => 's3:*ore*'),
      `${arn}/*`,
    ),
  ],
  'distinct actions': (arn, bytes) => [
    allow(
      fillList(bytes / 8, (i) => `s3:${'*'.repeat(1 + (i % 8))}re${'*'.repeat(1 + (i >> 3))}`),
      `${arn}/*`,
    ),
  ],
  statements: (arn, bytes) => fillList(0.8 * bytes, () => allow('s3:*', `${arn}/?`)),
  wildcards: (arn, bytes) => [allow('s3:*', `${arn}/${'?*'.repeat(bytes / 2)}`)],
  searches: (arn, bytes) => [
    allow(
      's3:*',
      fillList(bytes / 8, (i) => `${arn}/*aa${i}b*`),
    ),
  ],
  variables: (arn, bytes) => [allow('s3:*', `${arn}/${'${aws:Referer}'.repeat(bytes / 14)}`)],
  addresses: (arn, bytes) => [
    allow('s3:*', `${arn}/*`, { IpAddress: { 'aws:SourceIp': fillList(bytes, (i) => `1::${i}`) } }),
  ],
};

export const POLICY_KINDS = Object.keys(STATEMENTS);

/**
 * Returns a policy that allows everything on the bucket to the user who has it, or to the principal.
 *
 * @param index - Selects the kind of policy. No two indexes yield the same text.
 * @param principal - Makes it a bucket policy.
 */
export function buildCostlyPolicy(index: number, bucket: string, principal?: string, maxBytes = MAX_BYTES): string {
  const arn = `arn:aws:s3:::${bucket}`;
  const create = Object.values(STATEMENTS)[index % POLICY_KINDS.length];
  const statements = [...(create?.(arn, maxBytes - 500) ?? []), allow('s3:*', [arn, `${arn}/*`])];
  const Statement = statements.map((statement) => ({ ...statement, Principal: principal }));
  return JSON.stringify({ Version: '2012-10-17', Id: String(index), Statement });
}
