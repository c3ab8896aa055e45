/** Users, access keys, identity policies and groups. */
import { isDeepStrictEqual } from 'node:util';
import type { GroupJson, KeyJson, PolicyJson, UserJson } from '../../common/domain/http/identity-types.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { describeIneffectiveGrants } from '../../common/domain/identity/grant-resource.ts';
import { isFederatedName } from '../../common/domain/identity/identity-names.ts';
import * as operations from '../../common/operations/identities.ts';
import type { GroupRecord } from '../../iam/identity/groups.ts';
import type { Identities, KeyView } from '../../iam/identity/identities.ts';
import {
  BUILT_IN_POLICIES,
  getPolicyVersion,
  isBuiltInPolicy,
  type PolicyRecord,
} from '../../iam/identity/policies.ts';
import { getUserVersion, type UserRecord } from '../../iam/identity/user-record.ts';
import type { Providers } from '../../iam/oidc/providers.ts';
import { implement, type Implementation } from '../http/routing/dispatcher.ts';
import { getSelfServiceUser } from '../http/auth/gate.ts';
import { invalidRequest } from '../http/routing/json-requests.ts';
import type { RequestContext } from '../http/request/request-context.ts';

export interface IdentityServices {
  readonly identities: Identities;
  readonly federation: { readonly providers: Providers };
}

export function implementIdentityOperations({ identities, federation }: IdentityServices): Implementation[] {
  return [
    ...implementUsers(identities, federation.providers),
    ...implementKeys(identities),
    ...implementPolicies(identities),
    ...implementGroups(identities),
  ];
}

function implementUsers(identities: Identities, providers: Providers): Implementation[] {
  return [
    implement(operations.ListUsers, async ({ cursor, limit }, { isClientWaiting }) => {
      const { items, next, ...lost } = await identities.listUsers({
        after: cursor,
        limit,
        skipsLost: true,
        isClientWaiting,
      });
      return { users: items.map(toUserJson), ...lost, cursor: next };
    }),
    implement(operations.GetUser, async ({ targetUser: name }) => {
      const user = await identities.readUser(name);
      if (user === null) throw new DhtError('DHT_ERR_NOT_FOUND', `User ${name} does not exist.`);
      return { ...toUserJson(user), version: getUserVersion(user) };
    }),
    implement(operations.PutUser, async ({ targetUser: name, body }, context) => {
      const { mode, version, webIdentities, grants, mayCreateBuckets, roles, policies, groups, isDisabled } = body;
      auditChange(context, { policies, groups, isDisabled });
      await checkAddedGrants(identities, name, grants);
      if (webIdentities && !isDeepStrictEqual(webIdentities, (await identities.readUser(name))?.webIdentities ?? []))
        throw invalidRequest('webIdentities differs from the stored list. Change it with "dht user trust".');
      const user = { name, grants, mayCreateBuckets, roles, policies, groups, isDisabled };
      return toUserJson(
        await (version === undefined
          ? identities.saveUser(user, mode ?? 'any')
          : identities.saveUserIfUnchanged(user, version)),
      );
    }),
    implement(operations.UpdateUser, async ({ targetUser, body }, context) => {
      auditChange(context, body);
      return toUserJson(await identities.updateUser(targetUser, body));
    }),
    implement(operations.DeleteUser, ({ targetUser }) => identities.deleteUser(targetUser)),
    implement(operations.ChangeUserTrust, async ({ targetUser, body: { trusted, ...identity } }, { audit }) => {
      const { provider, subject } = identity;
      audit?.set({ change: `${trusted ? 'trust' : 'untrust'} ${provider} ${subject}` });
      if (trusted && providers.find(provider) === undefined)
        throw new DhtError('DHT_ERR_NOT_FOUND', `Provider ${provider} is not in this node's --oidc-providers-file.`);
      return toUserJson(await identities.updateUser(targetUser, trusted ? { trust: identity } : { untrust: identity }));
    }),
  ];
}

/** A resource that the user already has is accepted, so that an ineffective grant blocks no other edit. */
async function checkAddedGrants(identities: Identities, name: string, grants: UserRecord['grants']): Promise<void> {
  if (grants.length === 0) return;
  const stored = new Set((await identities.readUser(name))?.grants.map(({ resource }) => resource));
  const added = grants.filter(({ resource }) => !stored.has(resource));
  if (added.some(({ resource }) => resource !== '' && !resource.includes('/')))
    throw invalidRequest('grants: Expected BUCKET/, BUCKET/PREFIX, or "" for all buckets.');
  const [problem] = describeIneffectiveGrants(added);
  if (problem !== undefined) throw invalidRequest(`Nothing was saved. ${problem}`);
}

function implementKeys(identities: Identities): Implementation[] {
  const describe = async (key: KeyView): Promise<KeyJson> => ({
    ...toKeyJson(key),
    ...(isFederatedName(key.user) && { user: await identities.getDisplayName(key.user), userId: key.user }),
  });
  return [
    implement(operations.ListAccessKeys, async ({ user, cursor, limit }, context) => {
      const { isClientWaiting } = context;
      const { items, next, ...lost } =
        user === undefined
          ? await identities.listKeys({ after: cursor, limit, skipsLost: true, isClientWaiting })
          : { ...(await identities.listUserKeys(user, getSelfServiceUser(context))), next: null };
      const keys = [];
      for (const key of items) keys.push(await describe(key));
      return { keys, ...lost, cursor: next };
    }),
    implement(operations.CreateAccessKey, async ({ targetUser: user, body }, context) => {
      const { accessKey, secretKey = '', expires, ...attributes } = body;
      const credential = accessKey === undefined ? null : { id: accessKey, secret: secretKey };
      const { id, secret } = await identities.createKey(user, {
        ...attributes,
        credential,
        expiresMs: expires ?? null,
        selfServiceUser: getSelfServiceUser(context),
      });
      auditChange(context, { policy: attributes.policy && 'inline' });
      context.audit?.set({ targetAccessKeyId: id });
      const expiry = isFederatedName(user) ? (await identities.describeKey(id))?.expiresMs : null;
      return { user, accessKey: id, secretKey: secret, ...(expiry && { expires: new Date(expiry).toISOString() }) };
    }),
    implement(operations.UpdateAccessKey, async ({ targetAccessKeyId, body: { expires, ...attributes } }, context) => {
      const { policy, isDisabled } = attributes;
      auditChange(context, { policy: policy && 'inline', isDisabled, expires });
      const change = { ...attributes, expiresMs: expires };
      return await describe(await identities.updateKey(targetAccessKeyId, change, getSelfServiceUser(context)));
    }),
    implement(operations.DeleteAccessKey, async ({ targetAccessKeyId: id }, context) => {
      // A mistyped ID must not pass as a revocation.
      if (!(await identities.deleteKey(id, getSelfServiceUser(context))))
        throw new DhtError('DHT_ERR_NOT_FOUND', `Access key ${id} does not exist.`);
    }),
    implement(operations.DeleteUserAccessKeys, ({ targetUser }, context) =>
      identities.deleteFederatedKeys(targetUser, getSelfServiceUser(context)),
    ),
  ];
}

function implementPolicies({ policies }: Identities): Implementation[] {
  return [
    implement(operations.ListPolicies, async ({ cursor = '', limit }, { isClientWaiting }) => {
      const { items, next, ...lost } = await policies.list({
        after: cursor || null,
        limit,
        skipsLost: true,
        isClientWaiting,
      });
      const builtIn = BUILT_IN_POLICIES.filter(({ name }) => name > cursor && (next === null || name < next));
      const all = [...items, ...builtIn].sort((a, b) => (a.name < b.name ? -1 : 1));
      const page = all.slice(0, limit);
      const summaries = page.map(toPolicyJson).map(({ document: _document, ...summary }) => summary);
      return { policies: summaries, ...lost, cursor: page.length < all.length ? (page.at(-1)?.name ?? null) : next };
    }),
    implement(operations.GetPolicy, async ({ targetPolicy: name }) => {
      const policy = await policies.read(name);
      if (policy === null) throw new DhtError('DHT_ERR_NOT_FOUND', `Policy ${name} does not exist.`);
      return { ...toPolicyJson(policy), version: getPolicyVersion(policy) };
    }),
    implement(operations.PutPolicy, async ({ targetPolicy: name, body: { document, mode, version } }) => {
      const policy = { name, document };
      return toPolicyJson(
        await (version === undefined ? policies.save(policy, mode) : policies.saveIfUnchanged(policy, version)),
      );
    }),
    implement(operations.DeletePolicy, async ({ targetPolicy, dryRun }) => {
      await policies.delete(targetPolicy, { dryRun });
    }),
  ];
}

function implementGroups({ groups }: Identities): Implementation[] {
  return [
    implement(operations.ListGroups, async ({ cursor, limit }, { isClientWaiting }) => {
      const { items, next, ...lost } = await groups.list({ after: cursor, limit, skipsLost: true, isClientWaiting });
      return { groups: items.map(toGroupJson), ...lost, cursor: next };
    }),
    implement(operations.GetGroup, async ({ targetGroup: name }, { isClientWaiting }) => {
      const group = await groups.read(name);
      if (group === null) throw new DhtError('DHT_ERR_NOT_FOUND', `Group ${name} does not exist.`);
      return { ...toGroupJson(group), members: await groups.listMembers(name, isClientWaiting) };
    }),
    implement(operations.PutGroup, async ({ targetGroup: name, body: { mode, ...fields } }, context) => {
      auditChange(context, fields);
      return toGroupJson(await groups.save({ name, ...fields }, mode));
    }),
    implement(operations.UpdateGroup, async ({ targetGroup, body }, context) => {
      auditChange(context, body);
      return toGroupJson(await groups.update(targetGroup, body));
    }),
    implement(operations.DeleteGroup, async ({ targetGroup, dryRun }) => {
      await groups.delete(targetGroup, { dryRun });
    }),
  ];
}

/** Records the fields that a request sets, such as "attach=a,b isDisabled=true". */
function auditChange(
  { audit }: RequestContext,
  fields: Readonly<Record<string, readonly string[] | string | number | boolean | null | undefined>>,
): void {
  const parts = Object.entries(fields).flatMap(([name, value]) =>
    value === undefined ? [] : `${name}=${String(value)}`,
  );
  if (parts.length > 0) audit?.set({ change: parts.join(' ') });
}

function toUserJson(user: UserRecord): UserJson {
  const { name, id = name, grants, mayCreateBuckets, roles, policies, groups, isDisabled, managedBy = null } = user;
  const trust = user.webIdentities && { webIdentities: user.webIdentities };
  return { name, id, grants, mayCreateBuckets, roles, policies, groups, isDisabled, managedBy, ...trust };
}

function toKeyJson({ id, user, createdMs, expiresMs, lastUsedMs, ...attributes }: KeyView): KeyJson {
  const { isDisabled = false, name = null, description = null, policy = null } = attributes;
  const format = (ms: number | null): string | null => (ms === null ? null : new Date(ms).toISOString());
  const created = new Date(createdMs).toISOString();
  return {
    accessKey: id,
    user,
    created,
    expires: format(expiresMs),
    lastUsed: format(lastUsedMs),
    isDisabled,
    name,
    description,
    policy,
  };
}

function toPolicyJson({ name, document, managedBy }: PolicyRecord): PolicyJson {
  return { name, isBuiltIn: isBuiltInPolicy(name), managedBy: managedBy ?? null, document };
}

function toGroupJson({ name, policies, isDisabled, managedBy }: GroupRecord): GroupJson {
  return { name, policies, isDisabled, managedBy: managedBy ?? null };
}
