import { mutantsOf, type Mutant } from './mutant.ts';

const POLICY = ['test/unit/model/access/policy.test.ts'];
const DECISION = ['test/unit/model/access/decision.test.ts'];
const AUTHORIZER = ['test/unit/model/objects/authorizer.test.ts'];
const API = ['test/integration/authorization.test.ts'];
const ROUTES = ['test/integration/permissions.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...mutantsOf('src/model/access/policy.ts', POLICY, [
    ['policy: Deny is ignored', "else if (applies && statement.isDeny) return 'deny';", ''],
    ['policy: an Allow hides a pending Deny', "applies && result === 'none'", 'applies'],
    ['policy: an exhausted budget goes on', "if (evaluation.budget.steps < 0) return 'deny';", ''],
    ['policy: always provisional', 'request.isProvisional === true ?', 'true ?'],
    ['policy: any principal matches', "candidate === '*' || candidate === id", 'true'],
    ['policy: an Allow matches a reused name', '(isDeny && candidate === name)', 'candidate === name'],
    ['policy: a Deny misses a reused name', '(isDeny && candidate === name)', 'false'],
    ['policy: any action matches', '=== isNotAction) return false;', '=== null) return false;'],
    ['policy: any resource matches', '!== isNotResource,', '!== null,'],
    ['policy: an unknown value counts as absent', 'if (values === undefined) this.#unknownReads++;', ''],
    ['policy: keys apply to every action', 'appliesTo(key, primaryAction ?? action) ?', 'true ?'],
    ['public: negated conditions limit', '!candidate.isNegated &&', ''],
    ['public: IfExists limits', '!candidate.isIfExists &&', ''],
    ['public: ForAllValues limits', "candidate.setOperator !== 'ForAllValues'", 'true'],
    ['public: any key names users', "(key === 'aws:username' || key === 'aws:userid') &&", ''],
    ['public: any operator names users', "operator.startsWith('String') &&", ''],
    ['public: wildcards name users', '!/[*?$]|^anonymous$/i.test(value)', 'true'],
    ['public: any key limits addresses', "|| key !== 'aws:SourceIp'", ''],
    ['public: one narrow range suffices', 'ranges.every(isNarrow)', 'ranges.some(isNarrow)'],
    ['public: many ranges stay private', 'ipv4Addresses > MAX_IPV4_ADDRESSES', 'false'],
  ]),
  ...mutantsOf('src/model/access/policy-condition.ts', POLICY, [
    ['condition: a missing key is met', 'actual.length === 0 && isIfExists', 'actual.length === 0'],
    ['condition: Null is inverted', 'String(actual.length === 0)', 'String(actual.length > 0)'],
    ['condition: negation is dropped', 'actual.some(isMatch) !== isNegated', 'actual.some(isMatch)'],
    ['condition: ForAllValues needs one value', 'actual.every(holds)', 'actual.length === 0 || actual.some(holds)'],
    ['condition: StringEquals has wildcards', "!operator.startsWith('StringEquals')", 'true'],
  ]),
  ...mutantsOf('src/model/access/policy-parser.ts', POLICY, [
    ['parser: duplicate keys pass', 'rejectDuplicateKeys(text);', ''],
    ['parser: variables are literal', "document['Version'] === '2012-10-17'", 'false'],
    ['parser: CanonicalUser is dropped', '[aws, canonical]', '[aws]'],
    ['parser: any account matches', "(account === '' || isStored)", 'true'],
    ['parser: an unmatchable Deny principal passes', '!isDeny && (isStored', '(isStored'],
    ['parser: a stored Allow loses its condition', 'if (error !== undefined && !isDeny) return null;', ''],
    ['parser: a stored Deny loses its resource', 'validPatterns : [MATCH_ALL]', 'validPatterns : []'],
    ['parser: an unreadable policy denies nothing', 'return [DENY_ALL];', 'return [];'],
    ['parser: a Deny without a resource passes', '!actions.some(hasResource)', 'false'],
    ['parser: an inapplicable key passes', 'inapplicable !== undefined', 'false'],
  ]),
  ...mutantsOf('src/model/access/wildcard.ts', POLICY, [
    ['wildcard: a missing variable is empty', 'if (value === null) return false;', 'if (value === null) continue;'],
    ['wildcard: a prefix matches', 'return at === text.length;', 'return true;'],
  ]),
  ...mutantsOf('src/model/access/acl.ts', DECISION, [
    ['acl: any permission suffices', "permission !== required && permission !== 'FULL_CONTROL'", 'false'],
    ['acl: any grantee matches', 'return grantee.user === id;', 'return true;'],
    ['acl: public grants are never ignored', '!isPublicIgnored &&', ''],
    ['acl: anonymous is authenticated', 'id !== null', 'true'],
  ]),
  ...mutantsOf(
    'src/model/access/decision.ts',
    [...DECISION, ...API],
    [
      ['decision: anonymous lists buckets', 'id === null ? DENIED', 'false ? DENIED'],
      ['decision: every user creates buckets', '&& principal.mayCreateBuckets', ''],
      ['decision: every user owns the bucket', 'settings.owner === id', 'id !== null'],
      ['decision: every user manages the policy', 'isBucketOwner && POLICY_ACTIONS', 'POLICY_ACTIONS'],
      ['decision: the owner escapes every Deny', '&& POLICY_ACTIONS.includes(action)', ''],
      ['decision: Deny is ignored', "if (policyResult === 'deny') return DENIED;", ''],
      ['decision: tags are not awaited', "if (policyResult === 'unknown') return NEEDS_OBJECT;", ''],
      [
        'decision: RestrictPublicBuckets is ignored',
        "policyResult === 'allow' && !isPolicyRestricted(settings)",
        "policyResult === 'allow'",
      ],
      ['decision: disabled ACLs apply', 'settings.hasAcls ?', 'true ?'],
      ['decision: WRITE changes existing ACLs', "request.mode === 'upload-option' && UPLOAD", 'UPLOAD'],
      ['decision: WRITE locks objects', '&& UPLOAD_OPTIONS.includes(action)', ''],
      ['decision: anonymous owns ownerless objects', 'object.owner !== null &&', ''],
      ['decision: every user owns the object', 'object.owner === getCanonicalId(principal)', 'true'],
      ['decision: old ownership outlives the grant', 'object.isWriterOwned ||', 'true ||'],
      ['decision: an old ACL outlives the grant', 'const acl = isObjectOwner ?', 'const acl = false ?'],
      [
        'decision: a restricted policy keeps old ownership',
        "evaluateBucketPolicy(upload) === 'allow' && !isPolicyRestricted(settings)",
        "evaluateBucketPolicy(upload) === 'allow'",
      ],
      ['decision: a grant covers every key', 'resource.startsWith(grant.resource) &&', ''],
      ['decision: a grant covers every action', 'permission === requiredPermission(action)', 'true'],
      ['decision: a prefix covers bucket settings', 'LISTINGS.includes(action) ?', 'true ?'],
      ['backup: overwrites without versioning', 'return settings?.isVersioned === true;', 'return true;'],
      ['backup: retags', "return mode === 'upload-option';", 'return true;'],
      [
        'backup: deletes versions',
        "requiredPermission(action) === 'list' ||",
        "requiredPermission(action) !== 'administer' ||",
      ],
    ],
  ),
  ...mutantsOf('src/model/objects/bucket.ts', API, [
    [
      'backup: suspended counts as versioned',
      "isVersioned = settings.versioning === 'enabled'",
      "isVersioned = settings.versioning !== 'off'",
    ],
  ]),
  ...mutantsOf(
    'src/model/objects/authorizer.ts',
    [...AUTHORIZER, ...API],
    [
      ['authorizer: a missing key is revealed', 'return mayList ?', 'return true ?'],
      ['authorizer: listing reads objects', '|| record !== null', ''],
      ['authorizer: listing writes missing keys', "|| OBJECT_PERMISSIONS[query.action] !== 'READ'", ''],
      ['authorizer: any tag key matches', 'EXISTING_TAG + tag === name', 'true'],
      ['authorizer: existing tags are provisional', '{ ...request, isProvisional: false }', 'request'],
      ['authorizer: the current version decides', 'query.versionId ?? null', 'null'],
    ],
  ),
  ...mutantsOf('src/model/objects/authorizer.ts', ROUTES, [
    ['authorizer: /v1 lists denied buckets', 'return hidden;', 'return new Set();'],
  ]),
  ...mutantsOf('src/model/objects/objects.ts', API, [
    ['recheck: reads', "outcome.kind !== 'found' || isStillAuthorized(authz, outcome.record)", 'true'],
    [
      'recheck: metadata updates',
      'if (!isStillAuthorized(authz, record)) throw new DhtError(ACCESS_CHANGED.code, ACCESS_CHANGED.detail); const',
      'const',
    ],
    ['recheck: version deletes', 'versionId, ifStillAuthorized,', 'versionId, mayDelete,'],
    ['recheck: unversioned writes', 'mayReplace(authz, record)', 'true'],
    ['recheck: versioned writes', 'mayReplace(authz, live)', 'true'],
  ]),
  ...mutantsOf('src/api/s3/authorization.ts', API, [
    [
      's3: versions need no version action',
      'versionId === null ? requiredAction : toVersionedAction(requiredAction)',
      'requiredAction',
    ],
    ['s3: attributes need no GetObject', "action !== 's3:GetObjectAttributes'", 'true'],
    ['s3: every upload is provisional', 'if (upload === null) return', 'return'],
    ['s3: the SSE-C key is stored', '(?!-customer-key)', ''],
    ['s3: a copy keeps its provisional authorization', 'copiedTags === null ? putAuthz', 'true ? putAuthz'],
    ['s3: any ACL is private', 'isPrivateAcl(acl, owner, bucket.owner)', 'true'],
    ['s3: tags need no permission', "await authorize('s3:PutObjectTagging');", ';'],
    ['s3: retention needs no permission', "request.header('x-amz-object-lock-mode') !== null", 'false'],
    ['s3: a legal hold needs no permission', "request.header('x-amz-object-lock-legal-hold') !== null", 'false'],
    ['s3: uploads skip BlockPublicAcls', 'checkObjectAcl(request, bucket, acl);', ';'],
    ['s3: a grantee owns its uploads', "source === 'acl' || source === 'policy'", 'true'],
    ['s3: BucketOwnerEnforced is ignored', "if (ownership === 'BucketOwnerEnforced') return owner;", ''],
    ['s3: tags and locks are shown', 'key, record) !== null', 'key, record) !== undefined'],
  ]),
  ...mutantsOf('src/api/s3/acl-document.ts', API, [
    ['s3: grantees need not exist', 'knownIds.includes(grant.value)', 'true'],
    ['s3: a canned ACL names the caller', 'expandAcl(cannedAcl, owner,', 'expandAcl(cannedAcl, request.user,'],
  ]),
  ...mutantsOf('src/api/s3/user-lookup.ts', API, [
    ['s3: principals need not exist', 'user === null && !bound.has(name)', 'false && !bound.has(name)'],
    ['s3: an ID matches by its name', 'user?.name === nameOrId ||', 'true ||'],
  ]),
  ...mutantsOf('src/api/s3/operations/bucket-acl.ts', API, [
    ['s3: BlockPublicAcls uses stale settings', 'checkBucketAcl(request, current,', 'checkBucketAcl(request, bucket,'],
  ]),
  ...mutantsOf('src/api/s3/operations/bucket-policy.ts', API, [
    [
      's3: BlockPublicPolicy uses stale settings',
      'publicAccessBlock?.blockPublicPolicy',
      'bucket.publicAccessBlock?.blockPublicPolicy',
    ],
  ]),
  ...mutantsOf('src/api/s3/object-version.ts', API, [
    [
      's3: bodies keep their provisional authorization',
      'key, parseVersionId(request)); }',
      'key, parseVersionId(request), { conditionValues: () => undefined, isProvisional: true }); }',
    ],
  ]),
  ...mutantsOf('src/api/s3/operations/object-acl.ts', API, [
    ['s3: PutObjectAcl skips BlockPublicAcls', 'checkObjectAcl(request, await', 'void (request, await'],
  ]),
  ...mutantsOf('src/api/s3/operations/object-retention.ts', API, [
    [
      's3: shortening retention needs no bypass permission',
      "withRetention.authorize('s3:BypassGovernanceRetention'",
      "withRetention.authorize('s3:PutObjectRetention'",
    ],
  ]),
  ...mutantsOf('src/api/s3/operations/delete-object.ts', API, [
    ['s3: deleting needs no bypass permission', "'s3:BypassGovernanceRetention'", 'authz.action'],
  ]),
  ...mutantsOf('src/api/s3/copy-source.ts', API, [
    [
      's3: a copy source needs no permission',
      'request.authorize(action, bucket, key, versionId)',
      "request.authorize('s3:PutObject', bucket, key, versionId)",
    ],
    ['s3: a source version needs only GetObject', "'s3:GetObjectVersion';", "'s3:GetObject';"],
  ]),
  ...mutantsOf('src/api/s3/operations/copy-object.ts', API, [
    ['s3: source tags need no permission', 'tags.length > 0', 'false'],
  ]),
  ...mutantsOf('src/api/s3/operations/delete-objects.ts', API, [
    ['s3: DeleteObjects deletes versions with DeleteObject', "'s3:DeleteObjectVersion'", "'s3:DeleteObject'"],
  ]),
  ...mutantsOf('src/api/s3/s3-request.ts', API, [
    ['s3: the copy source is not normalized', 'splitCopySource(value).path', 'value'],
  ]),
  ...mutantsOf('src/model/identity/identities.ts', API, [
    ['users: a name is reused with its ID', 'formatCanonicalId(name, await this.#countDeletions(name))', 'name'],
  ]),
  ...mutantsOf(
    'src/api/admin/admin-app.ts',
    ['test/integration/gateway-authentication.test.ts'],
    [
      ['admin: a viewer looks up objects', "lookup').all(requireRole('own'", "lookup').all(requireRole('see'"],
      ['admin: a viewer lists keys', "checkRole(req, 'own', requestId)", "checkRole(req, 'see', requestId)"],
    ],
  ),
];
