/**
 * Finds the requests that an imported policy allowed in MinIO, and that dht denies because it follows AWS. The result
 * is advice for the operator and authorizes nothing.
 *
 * Policies are compared on samples: one resource for each resource pattern, and one request for each statement's
 * conditions. Such a request is taken to meet those conditions and no others.
 */
import { getResourceType, type Action } from '../../iam/access/actions.ts';
import { ADMIN_ACTIONS } from '../../iam/access/decision.ts';
import { SETTING_READS } from '../../iam/access/minio/actions.ts';
import { evaluateAsMinio } from '../../iam/access/minio/evaluation.ts';
import { PROTECTED_ACTIONS } from '../../iam/access/minio/resources.ts';
import type { Condition } from '../../iam/access/policy-condition.ts';
import { ARN_PREFIX, type Policy, type Statement } from '../../iam/access/policy-parser.ts';
import { evaluatePolicy, type PolicyRequest, type PolicyResult } from '../../iam/access/policy.ts';
import type { User } from '../../iam/access/principal.ts';
import type { Budget, Pattern } from '../../iam/access/wildcard.ts';

/** MinIO allows a request with the action `minio`. dht also checks the actions in `dht`. */
type StricterRule = readonly [request: string, minio: string, dht: readonly Action[], options?: RuleOptions];

interface RuleOptions {
  /** The results for which only dht rejects the request. By default, "none" and "deny". */
  readonly lostIf?: readonly PolicyResult[];
  /** An action that MinIO requires too, but on another resource. */
  readonly requires?: Action;
}

interface Resource {
  readonly bucket: string;
  readonly key: string;
}

const IF_DENIED: RuleOptions = { lostIf: ['deny'] };
const REPLICATION = 's3:PutReplicationConfiguration';

/** As listed in docs/guides/policies.md. A unit test compares them with the checks of the S3 API. */
const STRICTER_RULES: readonly StricterRule[] = [
  ['reading by version ID', 's3:GetObject', ['s3:GetObjectVersion'], IF_DENIED],
  // MinIO obeys a Deny of this action too.
  ['deleting by version ID', 's3:DeleteObject', ['s3:DeleteObjectVersion'], { lostIf: ['none'] }],
  ['listing versions', 's3:ListBucket', ['s3:ListBucketVersions'], IF_DENIED],
  ['uploading or copying with tags', 's3:PutObject', ['s3:PutObjectTagging'], IF_DENIED],
  [
    'copying a tagged object',
    's3:GetObject',
    ['s3:GetObjectTagging', 's3:GetObjectVersionTagging'],
    { ...IF_DENIED, requires: 's3:PutObject' },
  ],
  ['uploading with an ACL that takes effect', 's3:PutObject', ['s3:PutObjectAcl']],
  ['uploading with a legal hold', 's3:PutObject', ['s3:PutObjectLegalHold'], IF_DENIED],
  ['uploading a form with a retention', 's3:PutObject', ['s3:PutObjectRetention']],
  ['uploading with If-Match', 's3:PutObject', ['s3:GetObject'], IF_DENIED],
  ['deleting with If-Match', 's3:DeleteObject', ['s3:GetObject'], IF_DENIED],
  ['sending x-amz-bypass-governance-retention', 's3:DeleteObject', ['s3:BypassGovernanceRetention']],
  ['sending x-amz-bypass-governance-retention', 's3:PutObjectRetention', ['s3:BypassGovernanceRetention']],
  ['setting a retention', 's3:BypassGovernanceRetention', ['s3:PutObjectRetention']],
  ['reading tags by version ID', 's3:GetObjectTagging', ['s3:GetObjectVersionTagging'], IF_DENIED],
  ['setting tags by version ID', 's3:PutObjectTagging', ['s3:PutObjectVersionTagging'], IF_DENIED],
  ['deleting tags by version ID', 's3:DeleteObjectTagging', ['s3:DeleteObjectVersionTagging'], IF_DENIED],
  [
    'setting an empty tag set',
    's3:PutObjectTagging',
    ['s3:DeleteObjectTagging', 's3:DeleteObjectVersionTagging'],
    IF_DENIED,
  ],
  ['reading object ACLs', 's3:GetBucketPolicy', ['s3:GetObjectAcl', 's3:GetObjectVersionAcl']],
  ['setting ACLs', 's3:PutBucketPolicy', ['s3:PutBucketAcl', 's3:PutObjectAcl', 's3:PutObjectVersionAcl']],
  ['reading other bucket settings', 's3:GetBucketPolicy', SETTING_READS, IF_DENIED],
  [
    'creating a bucket with an ACL, Object Ownership or tags',
    's3:CreateBucket',
    ['s3:PutBucketAcl', 's3:PutBucketOwnershipControls', 's3:PutBucketTagging'],
  ],
  ['HeadBucket', 's3:HeadBucket', ['s3:ListBucket']],
  ['listing buckets', 's3:ListBucket', ['s3:ListAllMyBuckets'], IF_DENIED],
  ['listing buckets', 's3:GetBucketLocation', ['s3:ListAllMyBuckets'], IF_DENIED],
  [
    'setting lifecycle rules',
    's3:PutLifecycleConfiguration',
    ['s3:DeleteObject', 's3:DeleteObjectVersion', 's3:AbortMultipartUpload'],
    IF_DENIED,
  ],
  [
    'setting replication rules',
    REPLICATION,
    ['s3:ListBucket', 's3:GetObject', 's3:GetObjectVersion', 's3:GetObjectTagging', 's3:PutObject', 's3:DeleteObject'],
    IF_DENIED,
  ],
  ['setting notification rules', 's3:PutBucketNotification', ['s3:ListBucket'], IF_DENIED],
  ['watching a bucket', 's3:ListenBucketNotification', ['s3:ListBucket'], IF_DENIED],
];

/** No policy allows these in dht. They count only if named, because everyone with "s3:*" would be reported. */
const UNAVAILABLE_ACTIONS = (
  'ForceDeleteBucket ListenNotification PutObjectFanOut PutReplicationConfiguration ReplicateDelete ReplicateObject ' +
  'ReplicateTags ResetBucketReplicationState RestoreObject'
)
  .split(' ')
  .map((name) => `s3:${name}`);

/** MinIO has no requests for the others. */
const BUCKET_CHANGES = PROTECTED_ACTIONS.filter(
  (action) =>
    !ADMIN_ACTIONS.includes(action) && !/Acl|CORS|OwnershipControls|PublicAccessBlock|Quota|Website/.test(action),
);

/** Stands for whatever a wildcard or variable matches. */
const FILLER = '~';
/** About 50 ms for one user or key. */
const MAX_STEPS = 20_000_000;
/** The cost of selecting a statement or starting an evaluation. */
const STEPS_PER_CALL = 100;
const INCOMPLETE = 'possibly more, because the policies are too large to compare';

/**
 * @param policies - All must allow a request: the user's merged policies, and the inline policy of a key.
 * @param mayReplicate - True for an administrator without an inline policy.
 * @returns Descriptions such as "listing versions (needs s3:ListBucketVersions)".
 */
export function listLostRequests(
  userName: string,
  policies: readonly Policy[],
  mayReplicate = false,
): readonly string[] {
  const sampler = new Sampler(userName, policies);
  const rules = STRICTER_RULES.filter(([, minioAction]) => mayReplicate || minioAction !== REPLICATION);
  const losses = rules.flatMap(([request, minioAction, dhtActions, options = {}]) =>
    dhtActions
      .filter((action) => policies.some((policy) => sampler.isLost(policy, minioAction, action, options)))
      .map((action) => ({ start: `${request} (${options.lostIf === IF_DENIED.lostIf ? 'denied' : 'needs'}`, action })),
  );
  const lost = Map.groupBy(losses, ({ start }) => start)
    .entries()
    .map(([start, group]) => `${start} ${[...new Set(group.map(({ action }) => action))].join(' and ')})`);
  const unavailable = UNAVAILABLE_ACTIONS.filter((action) => !mayReplicate || action !== REPLICATION).filter(
    (action) => policies.flat().some((statement) => allowsByName(statement, action)) && sampler.mayAllow(action),
  );
  return [...describeBucketChanges(sampler), ...lost, ...unavailable, ...(sampler.isExhausted ? [INCOMPLETE] : [])];
}

/** The part of `listLostRequests` that MinIO allowed through "BUCKET/*", for a policy that may have no stored user. */
export function listLostBucketChanges(policy: Policy): readonly string[] {
  const sampler = new Sampler(FILLER, [policy]);
  return [...describeBucketChanges(sampler), ...(sampler.isExhausted ? [INCOMPLETE] : [])];
}

function describeBucketChanges(sampler: Sampler): readonly string[] {
  const actions = BUCKET_CHANGES.filter((action) => sampler.needsBucketArn(action));
  return actions.length === 0 ? [] : [`${actions.join(', ')} through BUCKET/* (needs the bucket's own ARN)`];
}

class Sampler {
  readonly #principal: User;
  /** Without the Deny statements that a request can avoid, and with all conditions of an Allow met. */
  readonly #lenientPolicies: readonly Policy[];
  readonly #resources: readonly Resource[];
  readonly #allowedByAction = new Map<string, readonly Resource[]>();
  readonly #budget: Budget = { steps: MAX_STEPS };

  constructor(name: string, policies: readonly Policy[]) {
    this.#principal = { kind: 'user', name, grants: [], mayCreateBuckets: false, roles: [] };
    this.#lenientPolicies = policies.map((policy) => this.#select(policy, ({ isDeny }) => !isDeny));
    const patterns = policies.flat().flatMap(({ resources }) => resources);
    const samples = new Set([FILLER, ...patterns.map((pattern) => createSample(pattern, name))]);
    this.#resources = [...samples].map((sample) => {
      const [bucket = '', ...segments] = sample.split('/');
      return { bucket, key: segments.join('/') || FILLER };
    });
  }

  get isExhausted(): boolean {
    return this.#budget.steps < 0;
  }

  isLost(policy: Policy, minioAction: string, dhtAction: Action, options: RuleOptions): boolean {
    const { lostIf = ['none', 'deny'], requires = minioAction } = options;
    const resources = this.#listAllowed(minioAction);
    if (resources.length === 0 || !this.mayAllow(requires)) return false;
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

  /** Whether MinIO allows the action on some bucket only because it also matches resources against "BUCKET/". */
  needsBucketArn(action: Action): boolean {
    // The translation repeats such a Deny, to keep its exceptions from covering the action.
    const originals = this.#lenientPolicies.map((policy) => ({
      policy,
      withoutExceptions: policy.filter(({ isDeny, isNotResource }) => !isDeny || !isNotResource),
    }));
    return this.#resources.some((resource) => {
      const isAllowedInMinio = originals.every(({ policy, withoutExceptions }) => {
        const results = [
          this.#evaluate(withoutExceptions, action, resource),
          this.#evaluate(policy, action, resource, ''),
        ];
        return results.includes('allow') && !results.includes('deny');
      });
      return isAllowedInMinio && originals.some(({ policy }) => this.#evaluate(policy, action, resource) !== 'allow');
    });
  }

  mayAllow(action: string): boolean {
    return this.#listAllowed(action).length > 0;
  }

  #listAllowed(action: string): readonly Resource[] {
    const allowed =
      this.#allowedByAction.get(action) ??
      this.#resources.filter((resource) =>
        this.#lenientPolicies.every((policy) => this.#evaluate(policy, action, resource) === 'allow'),
      );
    this.#allowedByAction.set(action, allowed);
    return allowed;
  }

  /** Keeps the statements that have no conditions on the request or whose conditions are met, and removes these. */
  #select(policy: Policy, isMet: (statement: Statement) => boolean): Policy {
    this.#budget.steps -= STEPS_PER_CALL * policy.length;
    return policy
      .filter((statement) => statement.conditions.every(isOnUser) || isMet(statement))
      .map((statement) => ({ ...statement, conditions: statement.conditions.filter(isOnUser) }));
  }

  /**
   * Returns "unknown" once the budget is exhausted.
   *
   * @param bucketKey - The key for a bucket-level action.
   */
  #evaluate(policy: Policy, name: string, { bucket, key }: Resource, bucketKey: '' | null = null): PolicyResult {
    this.#budget.steps -= STEPS_PER_CALL;
    if (this.isExhausted) return 'unknown';
    const request: PolicyRequest = {
      principal: this.#principal,
      // Actions are matched by name, so one that only MinIO has works too.
      action: name as Action,
      bucket: name === 's3:ListAllMyBuckets' ? '*' : bucket,
      key: getResourceType(name) === 'object' ? key : bucketKey,
      conditionValues: () => [FILLER],
      sharedBudget: this.#budget,
    };
    const onAws = evaluatePolicy(policy, request);
    const result = onAws === 'none' ? evaluateAsMinio(policy, request) : onAws;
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
