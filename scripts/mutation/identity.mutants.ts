/** Mutants for users, access keys and revocation. */
import { createMutants, type Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/iam/identity/auth-mode.ts',
    ['test/unit/iam/identity/auth-mode.test.ts'],
    [
      [
        'mode: a node without --anonymous is open',
        "(this.access === 'until-first-key' && this.isClusterKeyless)",
        'this.isClusterKeyless',
      ],
      ['mode: a cluster that has had a key is opened', 'requirement.isRequired === false && ', ''],
      ['mode: an unreadable record opens a node', 'isRequired === false', 'isRequired !== true'],
      ['mode: a node stays open in another cluster', ' && this.#lastRead?.clusterId === getClusterId()', ''],
      ['mode: a paused node trusts an old read', ' || ageMs >= SETTINGS_CACHE.maxAgeMs', ''],
    ],
  ),
  ...createMutants(
    'src/config/parse-settings.ts',
    ['test/unit/app/program/node-access.test.ts'],
    [['mode: a root key hides a leftover --anonymous', '(rootAccessKey ?? rootKeyFile) === null', 'true']],
  ),
  ...createMutants(
    'src/app/program/node-access.ts',
    ['test/unit/app/program/node-access.test.ts'],
    [
      ['mode: --until-first-key opens a node by itself', "if (!settings.anonymous) return 'cluster-keys';", ''],
      [
        'mode: a development node is open off loopback',
        "isExposed(settings) ? 'cluster-keys'",
        "false ? 'cluster-keys'",
      ],
      ['mode: an exposed admin port counts as local', ' || !isLoopback(adminListen)', ''],
    ],
  ),
  ...createMutants(
    'src/iam/identity/access-key-store.ts',
    ['test/unit/iam/identity/auth-mode.test.ts'],
    [['mode: an access key leaves the cluster open', 'await storeAuthRequirement(documents);', '']],
  ),
  ...createMutants(
    'src/api/http/auth/authenticator.ts',
    ['test/integration/auth/auth-mode.test.ts'],
    [
      ['mode: a remote anonymous client is an administrator', '? REMOTE_CLIENT', '? LOCAL_CLIENT'],
      ['mode: a proxied client counts as local', ' || isForwardedFromRemote(req)', ''],
      ['mode: a late body reaches a closed cluster', 'guardBody(req, () => ', 'guardBody(req, () => true || '],
      ['mode: a closed node has a default user', 'if (!this.isAuthDisabled) return null;', ''],
      ['mode: a request does not wait for the read', 'mustWait ?', 'false ?'],
    ],
  ),
  ...createMutants(
    'src/upgrade/tokens/legacy-token.ts',
    ['test/unit/iam/identity/auth-requirement.slow.test.ts'],
    [
      ['upgrade: a token that the cluster revoked is valid', 'if (isStored === true) return true;', ''],
      ['upgrade: a token that the node revoked is valid', '?.includes(fingerprint) ?? true', ' === null'],
      ['upgrade: unreadable token revocations revoke nothing', '?? true', '?? false'],
    ],
  ),
  ...createMutants(
    'src/upgrade/tokens/token-check.ts',
    ['test/unit/upgrade/tokens/token-check.test.ts'],
    [
      [
        'upgrade: a cluster with tokens needs no root key',
        '(rootKey === null) return ',
        '(rootKey === null) return null && ',
      ],
      ['upgrade: a revoked token is the first root key', 'revoked.includes(computeTokenFingerprint(rootKey))', 'false'],
      ["upgrade: a token's bucket is ignored", '!owners.has(owner)', 'false'],
      ['upgrade: an earlier root key excuses a missing one', '!isOlder && names', 'names'],
      ['upgrade: a conversion alone forgets the tokens', " && names.includes('auth-state')", ''],
      ['upgrade: the tokens in the Secret are ignored', " && ['', 'anonymous'].includes(mounted.trim())", ''],
    ],
  ),
  ...createMutants(
    'src/iam/identity/stored-keyring.ts',
    ['test/unit/iam/identity/keyring.test.ts'],
    [
      ['rotation: a revoked cluster secret returns', '!isWrappingKeyRevoked(stored, key)', 'true'],
      [
        'rotation: an outdated node removes the new cluster secret',
        'added.length === 0)',
        'added.length === 0 && (newer !== undefined || stored.secondKey === undefined))',
      ],
    ],
  ),
  ...createMutants(
    'src/iam/identity/auth-requirement.ts',
    ['test/unit/iam/identity/auth-requirement.slow.test.ts'],
    [
      ['rotation: a revoked root key becomes current', '|| revoked.includes(fingerprint)', ''],
      ['rotation: a restart forgets the revoked root keys', 'this.#save(JSON.stringify(this.#revocations));', ''],
      ['rotation: one member reinstates a revoked root key', 'members.all.every(', 'members.all.some('],
      [
        'rotation: a restart reinstates a revoked root key',
        'previous !== undefined && previous !== fingerprint',
        'previous !== undefined',
      ],
      ['rotation: a new member reinstates a revoked root key', 'isReturning && ', ''],
      ['rotation: a reinstated root key cannot be revoked', ' || count(side) === reinstated.count', ''],
      ['rotation: any node may reuse a revoked root key', 'mayReuseRootKey?.() !== true', 'false'],
      ['upgrade: a revoked token replaces the root key', "await legacyToken?.isRevoked(rootKey, 'current')", 'false'],
      ['rotation: the root key needs no quorum', "freshness === 'current' ?", 'false ?'],
    ],
  ),
  ...createMutants(
    'src/iam/identity/identities.ts',
    ['test/unit/iam/identity/identities.test.ts'],
    [
      ['an expired key is valid', 'key.expiresMs <= now', 'false'],
      ['a new user inherits the keys of a deleted one', '|| record.id !== key.userId', ''],
      ['a user may take a reserved name', 'RESERVED_USER_NAMES.includes(name)', 'false'],
      ['a concurrent creation replaces a user', "user, { kind: 'absent' }", "user, { kind: 'none' }"],
      ["a user's key may have the ID of the root key", 'if ((await this.#holdsRootKey(id)) ||', 'if ('],
      ["the root key replaces a user's key", 'existing.user !== ROOT ||', ''],
      ["a rotation revokes a user's key", '(await this.#keys.read(previousId))?.user === ROOT', 'true'],
      ['a rotation keeps the previous root key', 'await this.#keys.delete(previousId);', ';'],
      ['a restart revokes the root key', '|| previousId === root.id', ''],
      ['a rotation keeps the previous secret', '(await this.#decryptSecret(existing)) === root.secret', 'true'],
    ],
  ),
  ...createMutants(
    'src/iam/identity/access-key-store.ts',
    ['test/unit/iam/identity/identities.test.ts'],
    [
      ['a concurrent creation replaces a key', "this.#write(key, 'absent', false)", "this.#write(key, 'none', false)"],
      ['deleting a user deletes the keys of a new one', 'key.userId !== currentId', 'true'],
      ['deleting a user deletes the index entries of a new one', 'if (currentId !== null) return;', ''],
      ["a stale index entry exposes another user's key", 'key.user === user', 'true'],
    ],
  ),
  ...createMutants(
    'src/iam/access/principal.ts',
    ['test/unit/iam/access/principal.test.ts'],
    [
      [
        'revocation: a re-created user counts as the same',
        '|| getCanonicalId(current) !== getCanonicalId(previous)',
        '',
      ],
      ['revocation: a narrower grant suffices', 'resource.startsWith(grant.resource)', 'true'],
      ['revocation: one of several permissions suffices', 'permissions.every(', 'permissions.some('],
      ['revocation: bucket creation is ignored', '(current.mayCreateBuckets || !previous.mayCreateBuckets) &&', ''],
      ['revocation: roles are ignored', 'previous.roles.every((role) => current.roles.includes(role)) &&', ''],
    ],
  ),
  ...createMutants(
    'src/documents/document-cache.ts',
    ['test/unit/model/buckets/bucket-settings-propagation.test.ts'],
    [['cached settings never expire', 'ageMs >= this.#options.maxAgeMs', 'false']],
  ),
  ...createMutants(
    'src/documents/document-cache.ts',
    ['test/unit/iam/identity/identities.test.ts'],
    [['a read from before a change is cached', 'if (this.#pendingReads.get(name)?.result !== read) return value;', '']],
  ),
  ...createMutants(
    'src/documents/document-cache.ts',
    ['test/unit/documents/document-cache.test.ts'],
    [['callers share a read of any age', '&& elapsedMs(pending.readAt, readAt) < this.#options.maxAgeMs', '']],
  ),
  ...createMutants(
    'src/documents/documents.ts',
    ['test/unit/documents/documents.test.ts'],
    [
      ['a conditional delete is unconditional', 'isMet && state.record', 'state.record'],
      ['an update overwrites a concurrent one', 'newValue, ifUnchanged(document)', "newValue, { kind: 'none' }"],
    ],
  ),
];
