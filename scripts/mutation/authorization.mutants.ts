import { createMutants, createPermissionMutants, type Mutant } from './mutant.ts';

const POLICY_TESTS = ['test/unit/iam/access/policy.test.ts'];
const DECISION_TESTS = ['test/unit/iam/access/decision.test.ts'];
const AUTHORIZER_TESTS = ['test/unit/model/objects/authorizer.test.ts'];
const API_TESTS = ['test/integration/auth/authorization.test.ts'];
const ROUTE_TESTS = ['test/integration/auth/permissions.test.ts'];

/** Injected authorization bugs, each as [description of the bug, original code, replacement code]. */
export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/model/objects/authorizer.ts',
    ['test/integration/v1/built-in-bucket.test.ts'],
    [
      ['a name with a slash needs no bucket', "authz === null || !name.includes('/')", 'true'],
      ['NoSuchBucket precedes authorization', "authz === null || !name.includes('/')", "!name.includes('/')"],
      ['an object without a bucket can be overwritten', "query.action !== 's3:PutObject' && (await", '(await'],
    ],
  ),
  ...createMutants(
    'src/api/http/admission/request-memory.ts',
    ['test/integration/auth/revocation.slow.test.ts'],
    [['a request that waited for memory ignores a revocation', 'await request.accessChecks.recheckIfDue();', '']],
  ),
  ...createMutants('src/iam/access/policy.ts', POLICY_TESTS, [
    ['policy: Deny is ignored', "else if (applies && statement.isDeny) return 'deny';", ''],
    ['policy: an Allow overrides an unresolved Deny', "applies && result === 'none'", 'applies'],
    ['policy: evaluation continues past the step limit', "if (evaluation.budget.steps < 0) return 'deny';", ''],
    ['policy: all requests are treated as incomplete', 'request.isProvisional === true ?', 'true ?'],
    ['policy: any principal matches', "candidate === '*' || candidate === id", 'true'],
    ['policy: an Allow matches a reused user name', '(isDeny && candidate === name)', 'candidate === name'],
    ['policy: a Deny ignores a reused user name', '(isDeny && candidate === name)', 'false'],
    ['policy: any action matches', '!== isNotAction;', '!== null;'],
    ['policy: any resource matches', '!== isNotResource;', '!== null;'],
    ['policy: an unknown value counts as absent', 'if (values === undefined) this.#unknownValueCount++;', ''],
    ['policy: condition keys apply to every action', 'appliesTo(key, primaryAction ?? action) ?', 'true ?'],
    ['public access: a negated condition counts as a restriction', '!candidate.isNegated &&', ''],
    ['public access: IfExists counts as a restriction', '!candidate.isIfExists &&', ''],
    ['public access: ForAllValues counts as a restriction', "candidate.setOperator !== 'ForAllValues'", 'true'],
    [
      'public access: any condition key counts as a user restriction',
      "(key === 'aws:username' || key === 'aws:userid') &&",
      '',
    ],
    ['public access: any operator counts as a user restriction', "operator.startsWith('String') &&", ''],
    ['public access: a wildcard counts as a specific user', '!/[*?$]|^anonymous$/i.test(value)', 'true'],
    ['public access: any condition key counts as an IP restriction', "|| key !== 'aws:SourceIp'", ''],
    ['public access: only one IP range must be narrow', 'ranges.every(isNarrow)', 'ranges.some(isNarrow)'],
    ['public access: the total size of IP ranges is unlimited', 'ipv4Addresses > MAX_IPV4_ADDRESSES', 'false'],
  ]),
  ...createMutants('src/iam/access/policy-condition.ts', POLICY_TESTS, [
    ['condition: a missing key always matches', 'actual.length === 0 && isIfExists', 'actual.length === 0'],
    ['condition: Null is inverted', 'String(actual.length === 0)', 'String(actual.length > 0)'],
    ['condition: negation is dropped', 'actual.some(isMatch) !== isNegated', 'actual.some(isMatch)'],
    [
      'condition: ForAllValues requires only one match',
      'actual.every(isSatisfied)',
      'actual.length === 0 || actual.some(isSatisfied)',
    ],
    ['condition: StringEquals expands wildcards', "!operator.startsWith('StringEquals')", 'true'],
  ]),
  ...createMutants('src/iam/access/policy-parser.ts', POLICY_TESTS, [
    ['parser: duplicate keys are accepted', 'rejectDuplicateKeys(text);', ''],
    ['parser: policy variables are not expanded', "VERSIONS_WITH_VARIABLES.includes(document['Version'])", 'false'],
    ['parser: CanonicalUser is dropped', '[aws, canonical]', '[aws]'],
    ['parser: any account matches', "(account === '' || account === ACCOUNT_ID || isStored)", 'true'],
    ['parser: a Deny with an unknown principal is accepted', '!isDeny && (isStored', '(isStored'],
    [
      'parser: a stored Allow with an invalid condition is kept',
      'if (error !== undefined && !isDeny) return null;',
      '',
    ],
    ['parser: a stored Deny with an invalid resource is ignored', 'validPatterns : [MATCH_ALL]', 'validPatterns : []'],
    ['parser: an unreadable policy denies nothing', 'return [DENY_ALL];', 'return [];'],
    ['parser: a Deny without a resource is accepted', '!actions.some(hasResource)', 'false'],
    ['parser: an inapplicable condition key is accepted', 'inapplicable !== undefined', 'false'],
  ]),
  ...createMutants('src/iam/access/wildcard.ts', POLICY_TESTS, [
    ['wildcard: a missing variable is empty', 'if (value === null) return false;', 'if (value === null) continue;'],
    ['wildcard: a prefix matches', 'return offset === text.length;', 'return true;'],
  ]),
  ...createMutants('src/iam/access/acl.ts', DECISION_TESTS, [
    ['acl: any permission suffices', "permission !== required && permission !== 'FULL_CONTROL'", 'false'],
    ['acl: any grantee matches', 'return grantee.user === id;', 'return true;'],
    ['acl: public grants are never ignored', '!isPublicIgnored &&', ''],
    ['acl: anonymous clients count as authenticated', 'id !== null', 'true'],
  ]),
  ...createMutants(
    'src/iam/access/decision.ts',
    [...DECISION_TESTS, ...API_TESTS],
    [
      ['decision: anonymous clients may list buckets', 'id === null ? deny', 'false ? deny'],
      ['decision: any user may create buckets', '&& principal.mayCreateBuckets', ''],
      ['decision: every user owns the bucket', 'settings.owner === id', 'id !== null'],
      ['decision: any user may change the policy', 'isBucketOwner && POLICY_ACTIONS', 'POLICY_ACTIONS'],
      ['decision: Deny never applies to the owner', '&& POLICY_ACTIONS.includes(action)', ''],
      ['decision: Deny is ignored', "if (policyResult === 'deny') return deny(request, 'bucket');", ''],
      ['decision: conditions on object tags are skipped', "if (policyResult === 'unknown') return NEEDS_OBJECT;", ''],
      [
        'decision: RestrictPublicBuckets is ignored',
        "policyResult === 'allow' && !isPolicyRestricted(settings)",
        "policyResult === 'allow'",
      ],
      ['decision: disabled ACLs apply', 'settings.hasAcls ?', 'true ?'],
      ['decision: WRITE allows changing existing ACLs', "request.mode === 'upload-option' && UPLOAD", 'UPLOAD'],
      ['decision: WRITE allows locking objects', '&& UPLOAD_OPTIONS.includes(action)', ''],
      ['decision: anonymous clients own ownerless objects', 'object.owner !== null &&', ''],
      ['decision: every user owns the object', 'object.owner === getCanonicalId(principal)', 'true'],
      ['decision: an uploader keeps ownership after losing write access', 'object.isWriterOwned ||', 'true ||'],
      [
        'decision: an object ACL applies after its owner loses write access',
        'const acl = isObjectOwner ?',
        'const acl = false ?',
      ],
      [
        'decision: an uploader keeps ownership despite RestrictPublicBuckets',
        "evaluateBucketPolicy(upload) === 'allow' && !isPolicyRestricted(settings)",
        "evaluateBucketPolicy(upload) === 'allow'",
      ],
    ],
  ),
  ...createMutants('src/model/buckets/bucket.ts', API_TESTS, [
    [
      'backup user: suspended versioning counts as enabled',
      "isVersioned = settings.versioning === 'enabled'",
      "isVersioned = settings.versioning !== 'off'",
    ],
  ]),
  ...createMutants(
    'src/model/objects/authorizer.ts',
    [...AUTHORIZER_TESTS, ...API_TESTS],
    [
      ['authorizer: a missing key is revealed', 'return mayList ?', 'return true ?'],
      ['authorizer: list permission allows reads', '|| version !== null', ''],
      ['authorizer: list permission allows creating objects', "|| OBJECT_PERMISSIONS[query.action] !== 'READ'", ''],
      ['authorizer: any tag key matches', 'EXISTING_TAG + tag === name', 'true'],
      [
        'authorizer: conditions on existing tags are deferred',
        'areTagsKnown && query.isProvisional',
        'query.isProvisional',
      ],
      ['authorizer: the version ID is ignored', 'query.versionId ?? null', 'null'],
    ],
  ),
  ...createMutants('src/model/objects/authorizer.ts', ROUTE_TESTS, [
    ['authorizer: /v1 lists denied buckets', 'return hidden;', 'return new Set();'],
  ]),
  ...createMutants(
    'src/model/objects/authorizer.ts',
    ['test/unit/model/objects/lost-records.test.ts'],
    [['authorizer: a lost record reveals its key', 'isDataLost(error) &&', 'false &&']],
  ),
  ...createMutants(
    'src/model/objects/object-reader.ts',
    ['test/unit/model/objects/lost-records.test.ts'],
    [['a policy trusts the tags behind a lost head', ', hasUnverifiedTags: true', '']],
  ),
  ...createMutants(
    'src/model/objects/listings.ts',
    ['test/unit/model/objects/lost-records.test.ts'],
    [['a listing trusts the ACL and tags behind a lost head', 'toUnverified(version)', 'version']],
  ),
  ...createMutants('src/model/objects/object-reader.ts', API_TESTS, [
    ['recheck: skipped for reads', 'isStillAuthorized(authz, stored.version)', 'true'],
  ]),
  ...createMutants('src/model/transaction/plans.ts', API_TESTS, [
    ['recheck: skipped for metadata updates', 'yield* guard(target, context);', ''],
    ['recheck: skipped for version deletes', 'yield* guard(victim, context);', ''],
    ['recheck: skipped for writes', 'yield* guard(current, context);', ''],
  ]),
  ...createMutants('src/api/s3/authorization.ts', API_TESTS, [
    [
      's3: versioned requests use the unversioned action',
      'versionId === null ? requiredAction : toVersionedAction(requiredAction)',
      'requiredAction',
    ],
    ['s3: GetObjectAttributes does not require GetObject', "action !== 's3:GetObjectAttributes'", 'true'],
    ['s3: conditions are deferred for every upload', 'if (upload === null) return', 'return'],
    ['s3: the SSE-C key is stored', '(?!-customer-key)', ''],
    ['s3: a copy is not reauthorized with the copied tags', 'copiedTags === null ? putAuthz', 'true ? putAuthz'],
    ['s3: any ACL is private', 'isPrivateAcl(acl, owner, bucket.owner)', 'true'],
    ['s3: tags need no permission', "await authorize('s3:PutObjectTagging');", ';'],
    ['s3: retention needs no permission', "request.header('x-amz-object-lock-mode') !== null", 'false'],
    ['s3: a legal hold needs no permission', "request.header('x-amz-object-lock-legal-hold')", 'null'],
    ['s3: uploads skip BlockPublicAcls', 'checkObjectAcl(request, bucket, requestedAcl);', ';'],
    ['s3: a grantee owns its uploads', "source === 'acl' || source === 'policy'", 'true'],
    ['s3: BucketOwnerEnforced is ignored', "if (ownership === 'BucketOwnerEnforced') return owner;", ''],
    [
      's3: tags and lock settings are returned without permission',
      'key, version) !== null',
      'key, version) !== undefined',
    ],
  ]),
  ...createMutants('src/api/s3/acl-document.ts', API_TESTS, [
    ['s3: grantees need not exist', 'knownIds.includes(grant.value)', 'true'],
    [
      's3: a canned ACL treats the caller as the owner',
      'expandAcl(cannedAcl, owner,',
      'expandAcl(cannedAcl, request.user,',
    ],
  ]),
  ...createMutants('src/api/s3/user-lookup.ts', API_TESTS, [
    ['s3: principals need not exist', 'user === null && !existingIds.has(name)', 'false && !existingIds.has(name)'],
    ['s3: a canonical ID matches on the user name alone', 'user?.name === nameOrId ||', 'true ||'],
  ]),
  ...createMutants('src/api/s3/operations/bucket-acl.ts', API_TESTS, [
    ['s3: BlockPublicAcls uses stale settings', 'checkBucketAcl(request, current,', 'checkBucketAcl(request, bucket,'],
  ]),
  ...createMutants('src/api/s3/operations/bucket-policy.ts', API_TESTS, [
    [
      's3: BlockPublicPolicy uses stale settings',
      'publicAccessBlock?.blockPublicPolicy',
      'bucket.publicAccessBlock?.blockPublicPolicy',
    ],
  ]),
  ...createMutants('src/api/s3/object-version.ts', API_TESTS, [
    [
      's3: a request is not reauthorized after its body is read',
      'key, parseRequestedVersionId(request)); }',
      'key, parseRequestedVersionId(request), { conditionValues: () => undefined, isProvisional: true }); }',
    ],
  ]),
  ...createMutants('src/api/s3/operations/object-acl.ts', API_TESTS, [
    ['s3: PutObjectAcl skips BlockPublicAcls', 'checkObjectAcl(request, await', 'void (request, await'],
  ]),
  ...createMutants('src/api/s3/operations/object-retention.ts', API_TESTS, [
    [
      's3: shortening retention needs no bypass permission',
      "requestWithRetention.authorize( 's3:BypassGovernanceRetention'",
      "requestWithRetention.authorize('s3:PutObjectRetention'",
    ],
  ]),
  ...createMutants('src/api/s3/operations/delete-object.ts', API_TESTS, [
    ['s3: deleting needs no bypass permission', "'s3:BypassGovernanceRetention'", 'authz.action'],
  ]),
  ...createMutants('src/api/s3/copy-source.ts', API_TESTS, [
    [
      's3: a copy source needs no permission',
      'request.authorize(action, bucket, key, versionId)',
      "request.authorize('s3:PutObject', bucket, key, versionId)",
    ],
    ['s3: copying a version requires only GetObject', "'s3:GetObjectVersion';", "'s3:GetObject';"],
  ]),
  ...createMutants('src/api/s3/operations/copy-object.ts', API_TESTS, [
    ['s3: source tags need no permission', 'tags.length > 0', 'false'],
  ]),
  ...createMutants('src/api/s3/operations/delete-objects.ts', API_TESTS, [
    ['s3: DeleteObjects does not require DeleteObjectVersion', "'s3:DeleteObjectVersion'", "'s3:DeleteObject'"],
  ]),
  ...createMutants('src/api/s3/s3-request.ts', API_TESTS, [
    ['s3: the copy source is not normalized', 'splitCopySource(value).path', 'value'],
  ]),
  ...createMutants('src/iam/identity/identities.ts', API_TESTS, [
    ['users: a re-created user gets the old ID', 'id: random.hex(USER_ID_BYTES)', 'id: name'],
  ]),
  ...createPermissionMutants('cluster', [['admin: a viewer may look up objects', 'ExplainPlacement', 'viewer']]),
  ...createMutants(
    'src/api/admin/status-handlers.ts',
    ['test/integration/auth/gateway-authentication.test.ts'],
    [['admin: a viewer may list keys', "permission: 'admin'", "permission: 'viewer'"]],
  ),
  ...createMutants(
    'src/model/objects/authorizer.ts',
    ['test/unit/model/transaction/guards.test.ts'],
    [
      ['authorizer: any user may delete an object without a key', '|| !isAdmin(query.principal);', ';'],
      ['authorizer: an object without a key can be written', "query.action === 's3:PutObject' || !isAdmin", '!isAdmin'],
    ],
  ),
  ...createMutants(
    'src/model/transaction/guards.ts',
    ['test/unit/model/transaction/guards.test.ts'],
    [
      [
        'recheck: a write ignores that its object is gone',
        "scope === 'version' && version?.kind !== 'object'",
        "version?.kind !== 'object'",
      ],
    ],
  ),
  ...createMutants(
    'src/model/objects/objects.ts',
    ['test/unit/model/transaction/guards.test.ts'],
    [
      [
        'recheck: a delete marker over the quota skips its guard',
        'yield* guard(current, context); if (current?.kind',
        'if (current?.kind',
      ],
    ],
  ),
  ...createMutants(
    'src/model/uploads/uploads.ts',
    ['test/unit/model/uploads/uploads.test.ts'],
    [['recheck: a completion skips its guard', '{ draft, guard, imported }', '{ draft, *guard() {}, imported }']],
  ),
  ...createMutants(
    'src/model/buckets/buckets.ts',
    ['test/unit/model/buckets/delete-bucket.test.ts'],
    [['any user may adopt /v1 objects', '!mayAdopt && (await this.hasUnadoptedObjects(name))', 'false']],
  ),
];
