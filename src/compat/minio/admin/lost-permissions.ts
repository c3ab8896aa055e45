/**
 * Finds the requests that an imported policy allowed in MinIO, and that dht denies because it follows AWS. The result
 * is advice for the operator and authorizes nothing.
 *
 * Policies are compared on samples: one resource for each resource pattern, and one request for each statement's
 * conditions. Such a request is taken to meet those conditions and no others.
 */
import { getResourceType, RESOURCE_ACTIONS, type Action } from '../../../iam/access/actions.ts';
import type { Condition } from '../../../iam/access/policy-condition.ts';
import { ARN_PREFIX, type Policy, type Statement } from '../../../iam/access/policy-parser.ts';
import { evaluatePolicy, matchesAction, type PolicyResult } from '../../../iam/access/policy.ts';
import type { User } from '../../../iam/access/principal.ts';
import type { Budget, Pattern } from '../../../iam/access/wildcard.ts';

/** MinIO allows a request with the action `minio`. dht rejects it if the result for the action `dht` is in `lostIf`. */
type StricterRule = readonly [request: string, minio: string, dht: Action, lostIf?: readonly PolicyResult[]];

interface Resource {
  readonly bucket: string;
  readonly key: string;
}

/** As listed in docs/guides/identity-policies.md. */
const STRICTER_RULES: readonly StricterRule[] = [
  ['reading the current version', 's3:GetObjectVersion', 's3:GetObject'],
  // MinIO obeys a Deny of this action too.
  ['deleting by version ID', 's3:DeleteObject', 's3:DeleteObjectVersion', ['none']],
  ['listing versions', 's3:ListBucket', 's3:ListBucketVersions'],
  ['uploading with tags', 's3:PutObject', 's3:PutObjectTagging'],
  ['uploading with an ACL', 's3:PutObject', 's3:PutObjectAcl'],
  ['uploading with If-Match', 's3:PutObject', 's3:GetObject'],
  ['reading tags by version ID', 's3:GetObjectTagging', 's3:GetObjectVersionTagging'],
  ['setting tags by version ID', 's3:PutObjectTagging', 's3:PutObjectVersionTagging'],
  ['deleting tags by version ID', 's3:DeleteObjectTagging', 's3:DeleteObjectVersionTagging'],
  ['setting an empty tag set', 's3:PutObjectTagging', 's3:DeleteObjectTagging', ['deny']],
  ['reading bucket ACLs', 's3:GetBucketPolicy', 's3:GetBucketAcl'],
  ['setting bucket ACLs', 's3:PutBucketPolicy', 's3:PutBucketAcl'],
  ['HeadBucket', 's3:HeadBucket', 's3:ListBucket'],
  ['listing buckets', 's3:ListBucket', 's3:ListAllMyBuckets', ['deny']],
  ['listing buckets', 's3:GetBucketLocation', 's3:ListAllMyBuckets', ['deny']],
  ['setting lifecycle rules', 's3:PutLifecycleConfiguration', 's3:DeleteObject', ['deny']],
  ['setting lifecycle rules', 's3:PutLifecycleConfiguration', 's3:DeleteObjectVersion', ['deny']],
  ['setting notification rules', 's3:PutBucketNotification', 's3:ListBucket', ['deny']],
  ['watching a bucket', 's3:ListenBucketNotification', 's3:ListBucket', ['deny']],
];

/** No policy allows these in dht. They count only if named, because everyone with "s3:*" would be reported. */
const UNAVAILABLE_ACTIONS = (
  'ForceDeleteBucket ListenNotification PutObjectFanOut PutReplicationConfiguration ReplicateDelete ReplicateObject ' +
  'ReplicateTags ResetBucketReplicationState RestoreObject'
)
  .split(' ')
  .map((name) => `s3:${name}`);

/** Stands for whatever a wildcard or variable matches. */
const FILLER = '~';
/** About 50 ms for one user or key. */
const MAX_STEPS = 20_000_000;
/** The cost of selecting a statement or starting an evaluation. */
const STEPS_PER_CALL = 100;
const INCOMPLETE = 'possibly more, because the policies are too large to compare';

/**
 * @param policies - All must allow a request: the user's merged policies, and the inline policy of a key.
 * @returns Descriptions such as "listing versions (needs s3:ListBucketVersions)".
 */
export function listLostRequests(userName: string, policies: readonly Policy[]): readonly string[] {
  const sampler = new Sampler(userName, policies);
  const rules = STRICTER_RULES.filter((rule) => policies.some((policy) => sampler.isLost(policy, rule)));
  const lost = Map.groupBy(
    rules,
    ([request, , , lostIf]) => `${request} (${lostIf?.[0] === 'deny' ? 'denied' : 'needs'}`,
  )
    .entries()
    .map(([start, group]) => `${start} ${[...new Set(group.map(([, , action]) => action))].join(' and ')})`);
  const unavailable = UNAVAILABLE_ACTIONS.filter(
    (action) => policies.flat().some((statement) => allowsByName(statement, action)) && sampler.mayAllow(action),
  );
  return [...lost, ...unavailable, ...(sampler.isExhausted ? [INCOMPLETE] : [])];
}

/** Like `listLostRequests`, for the Deny statements of a bucket policy, which in MinIO do not bind users. */
export function listBucketDenials(
  userName: string,
  policies: readonly Policy[],
  bucket: string,
  denials: Policy,
): readonly string[] {
  const sampler = new Sampler(userName, policies, { bucket, denials });
  const actions = RESOURCE_ACTIONS.filter((action) => sampler.mayDeny(denials, action));
  const examples = `${actions.slice(0, 5).join(', ')}${actions.length > 5 ? ' and more' : ''}`;
  if (actions.length === 0) return sampler.isExhausted ? [INCOMPLETE] : [];
  return [`${examples} where the policy of the bucket ${bucket} denies it`];
}

class Sampler {
  readonly #principal: User;
  /** Without the Deny statements that a request can avoid, and with all conditions of an Allow met. */
  readonly #lenientPolicies: readonly Policy[];
  readonly #resources: readonly Resource[];
  readonly #budget: Budget = { steps: MAX_STEPS };

  /** @param scope - Limits the samples to one bucket, and adds those of its policy. */
  constructor(name: string, policies: readonly Policy[], scope?: { bucket: string; denials: Policy }) {
    this.#principal = { kind: 'user', name, grants: [], mayCreateBuckets: false, roles: [] };
    this.#lenientPolicies = policies.map((policy) => this.#select(policy, ({ isDeny }) => !isDeny));
    const patterns = [...policies.flat(), ...(scope?.denials ?? [])].flatMap(({ resources }) => resources);
    const samples = new Set([FILLER, ...patterns.map((pattern) => createSample(pattern, name))]);
    this.#resources = [...samples].map((sample) => {
      const [bucket = '', ...segments] = sample.split('/');
      return { bucket: scope?.bucket ?? bucket, key: segments.join('/') || FILLER };
    });
  }

  get isExhausted(): boolean {
    return this.#budget.steps < 0;
  }

  isLost(policy: Policy, [, minioAction, dhtAction, lostIf = ['none', 'deny']]: StricterRule): boolean {
    const resources = this.#listAllowed(minioAction);
    if (resources.length === 0) return false;
    const requests = new Map(policy.map(listRequestConditions).map((met) => [met.join(), met]));
    return requests.values().some((met) => {
      if (this.isExhausted) return false;
      const selected = this.#select(policy, (statement) =>
        listRequestConditions(statement).every((c) => met.includes(c)),
      );
      return resources.some(
        (resource) =>
          this.#evaluate(selected, minioAction, resource) === 'allow' &&
          lostIf.includes(this.#evaluate(selected, dhtAction, resource)),
      );
    });
  }

  mayAllow(action: string): boolean {
    return this.#listAllowed(action).length > 0;
  }

  mayDeny(denials: Policy, action: Action): boolean {
    if (!denials.some((statement) => matchesAction(statement, action))) return false;
    const selected = this.#select(denials, () => true);
    return this.#listAllowed(action).some((resource) => this.#evaluate(selected, action, resource) === 'deny');
  }

  #listAllowed(action: string): readonly Resource[] {
    return this.#resources.filter((resource) =>
      this.#lenientPolicies.every((policy) => this.#evaluate(policy, action, resource) === 'allow'),
    );
  }

  /** Keeps the statements that have no conditions on the request or whose conditions are met, and removes these. */
  #select(policy: Policy, isMet: (statement: Statement) => boolean): Policy {
    this.#budget.steps -= STEPS_PER_CALL * policy.length;
    return policy
      .filter((statement) => statement.conditions.every(isOnUser) || isMet(statement))
      .map((statement) => ({ ...statement, conditions: statement.conditions.filter(isOnUser) }));
  }

  /** Returns "unknown" once the budget is exhausted. */
  #evaluate(policy: Policy, name: string, { bucket, key }: Resource): PolicyResult {
    this.#budget.steps -= STEPS_PER_CALL;
    if (this.isExhausted) return 'unknown';
    const result = evaluatePolicy(policy, {
      principal: this.#principal,
      // Actions are matched by name, so one that only MinIO has works too.
      action: name as Action,
      bucket: name === 's3:ListAllMyBuckets' ? '*' : bucket,
      key: getResourceType(name) === 'object' ? key : null,
      conditionValues: () => [FILLER],
      sharedBudget: this.#budget,
    });
    return this.#budget.steps < 0 ? 'unknown' : result;
  }
}

/** The user is known, so such a condition is evaluated instead of assumed. */
function isOnUser({ key }: Condition): boolean {
  return key === 'aws:username';
}

/** Returns a text for each of the other conditions. Equal conditions have equal texts. */
function listRequestConditions({ conditions }: Statement): readonly string[] {
  return conditions
    .filter((condition) => !isOnUser(condition))
    .map(({ operator, isNegated, isIfExists, setOperator, key, values }) =>
      JSON.stringify([operator, isNegated, isIfExists, setOperator, key, values.toSorted()]),
    );
}

/** Returns "BUCKET" or "BUCKET/KEY" for a resource that the pattern matches. */
function createSample(pattern: Pattern, userName: string): string {
  const toText = (token: Pattern[number][number]): string => {
    if (typeof token === 'string') return token;
    return typeof token === 'object' && token.key.toLowerCase() === 'aws:username' ? userName : FILLER;
  };
  const segments = pattern.map((segment) => segment.map(toText).join(''));
  return segments.join(FILLER).replace(ARN_PREFIX, '');
}

function allowsByName({ isDeny, isNotAction, actions }: Statement, action: string): boolean {
  if (isDeny || isNotAction || 'has' in actions) return false;
  return actions.some((pattern) => pattern.length === 1 && pattern[0]?.[0] === action.toLowerCase());
}
