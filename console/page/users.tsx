/** Management of users, permissions and access keys. */
import type { JSX } from 'preact';
import { useContext, useState } from 'preact/hooks';
import type { KeyJson as Key, UserJson as User } from '../../src/common/domain/http/identity-types.ts';
import { findGrantProblem } from '../../src/common/domain/identity/grant-resource.ts';
import { MAX_LIST_PAGE_SIZE } from '../../src/common/domain/limits.ts';
import { GetConsoleSession } from '../../src/common/operations/console.ts';
import { formatLostRecords } from '../../src/common/domain/formatting/lost-item-text.ts';
import {
  CreateAccessKey,
  DeleteUser,
  GetUser,
  ListAccessKeys,
  ListUsers,
  PutUser,
} from '../../src/common/operations/identities.ts';
import { FederatedKeys, KeyRow } from './access-keys.tsx';
import { api, toStepError } from './api.ts';
import { ChangeButton, ReadStatus } from './controls.tsx';
import { reloadReads, useRead } from './data.ts';
import { DeclarationStatus, DeclaredLabel, DeclaredWarning } from './declaration.tsx';
import { formatCount } from './formats.ts';
import { GrantFields, type GrantDraft } from './grant-fields.tsx';
import { showNewKey } from './new-key-dialog.tsx';
import { getFormList, Groups, Policies } from './policies.tsx';
import { TrustForm, WebIdentities } from './web-identities.tsx';
import { ActionForm, Dialog, Field, IsTemporary, getFormValue } from './widgets.tsx';

const ROLES = {
  viewer: 'Viewer: view cluster status',
  operator: 'Operator: manage the cluster',
  admin: 'Admin: full access, including user management',
} as const;
const PAGE_SIZE = 50;
const MAX_SUMMARIZED_GRANTS = 5;
/** For the reads that need many requests. */
const LONG_READ = { deadlineMs: 60_000 };

const NEW_USER: User = {
  name: '',
  id: '',
  grants: [],
  mayCreateBuckets: false,
  roles: [],
  policies: [],
  groups: [],
  isDisabled: false,
  managedBy: null,
};

/** Requests one user's keys at a time, to stay within the gateway's limit on concurrent requests. */
async function listKeys(
  names: readonly string[],
  signal: AbortSignal,
): Promise<readonly { readonly keys: readonly Key[] }[]> {
  const pages = [];
  for (const user of names) pages.push(await api.until(signal).call(ListAccessKeys, { user }));
  return pages;
}

export function Users({ isAuthDisabled }: { readonly isAuthDisabled: boolean }): JSX.Element {
  const isReadOnly = useContext(IsTemporary);
  const openLabel = isReadOnly ? 'View' : 'Edit';
  // The cursors that led to the current page.
  const [cursors, setCursors] = useState<readonly string[]>([]);
  const [search, setSearch] = useState('');
  const query = search.trim().toLowerCase();
  const isSearching = query !== '';
  const cursor = cursors.at(-1);
  // The node cannot filter, so a search reads all pages, once.
  const users = useRead(
    ['users', isSearching, cursor],
    async (signal) =>
      isSearching
        ? await api.until(signal).listPages(ListUsers, MAX_LIST_PAGE_SIZE)
        : [await api.until(signal).call(ListUsers, { limit: PAGE_SIZE, cursor })],
    isSearching ? LONG_READ : {},
  );
  const matches = (users.value ?? []).flatMap((page) => page.users).filter((user) => isMatch(user, query));
  const shown = matches.slice(0, PAGE_SIZE);
  const names = shown.map(({ name }) => name);
  const keys = useRead(['user-keys', ...names], (signal) => listKeys(names, signal), LONG_READ);
  const session = useRead(['own-identity'], (signal) => api.until(signal).call(GetConsoleSession));
  const currentKey = session.value?.user?.accessKey ?? null;
  const nextCursor = users.value?.at(-1)?.cursor ?? null;
  const [editedUser, setEditedUser] = useState<User | null>(null);
  const createKey = async (user: string): Promise<void> =>
    showNewKey(await api.call(CreateAccessKey, { targetUser: user }).finally(reloadKeys));
  const openUser = async (targetUser: string): Promise<void> => {
    const user = await api.call(GetUser, { targetUser });
    // A late response must not put another user behind an open form.
    setEditedUser((open) => open ?? user);
  };
  // No key is offered for disabling until it is known which one this session uses.
  const getUserKeys = (user: string): readonly Key[] =>
    ((session.value && keys.value) ?? []).flatMap((page) => page.keys).filter((key) => key.user === user);
  return (
    <section aria-labelledby="users">
      <div class="toolbar">
        <h1 id="users">Users</h1>
        <input
          type="search"
          aria-label="Search users"
          placeholder="Name, bucket, group or policy"
          value={search}
          onInput={(event) => setSearch(event.currentTarget.value)}
        />
        {!isReadOnly && (
          <button type="button" class="primary" onClick={() => setEditedUser(NEW_USER)}>
            Create user
          </button>
        )}
      </div>
      {isReadOnly && (
        <p class="card notice">
          With single sign-on, this page is read-only, because a change here could grant access that outlasts your
          session. To make changes, sign in with an access key.
        </p>
      )}
      {isAuthDisabled && (
        <p class="card notice">
          The first access key enables authentication permanently in <code>dht dev</code>, but a node with only{' '}
          <code>--anonymous</code> stays open. Give the key's user the admin role, or you will have to restart a node
          with a root key to administer the cluster.
        </p>
      )}
      <DeclarationStatus />
      <ReadStatus
        value={users.value}
        error={
          users.error ||
          keys.error ||
          session.error ||
          formatLostRecords([...(users.value ?? []), ...(keys.value ?? [])])
        }
      />
      {users.value !== null && matches.length === 0 && (isSearching || cursors.length === 0) && (
        <p class="empty">{isSearching ? 'No matching users.' : 'No users. Create a user to issue access keys.'}</p>
      )}
      {matches.length > shown.length && (
        <p class="muted">
          The first {shown.length} of {formatCount(matches.length, 'match', 'matches')}.
        </p>
      )}
      <ul class="users">
        {shown.map((user) => (
          <li key={user.name} class="card">
            <header>
              <strong>{user.name}</strong>
              <DeclaredLabel managedBy={user.managedBy} />
              {user.grants.some(({ resource }) => findGrantProblem(resource) !== null) && (
                <span class="badge alarm">Grant without effect</span>
              )}
              <small>{summarizePermissions(user)}</small>
              <span class="buttons">
                <ChangeButton aria-label={`${openLabel} ${user.name}`} action={() => openUser(user.name)}>
                  {openLabel}
                </ChangeButton>
                {!isReadOnly && (
                  <ChangeButton aria-label={`Create access key for ${user.name}`} action={() => createKey(user.name)}>
                    Create access key
                  </ChangeButton>
                )}
              </span>
            </header>
            <ul>
              {getUserKeys(user.name).map((key) => (
                <KeyRow
                  key={key.accessKey}
                  details={key}
                  isCurrent={key.accessKey === currentKey}
                  onChange={reloadKeys}
                />
              ))}
              <WebIdentities user={user} onChange={users.reload} />
            </ul>
          </li>
        ))}
      </ul>
      <div class="toolbar">
        {!isSearching && cursors.length > 0 && (
          <button type="button" onClick={() => setCursors(cursors.slice(0, -1))}>
            Previous page
          </button>
        )}
        {nextCursor !== null && nextCursor !== cursor && (
          <button type="button" onClick={() => setCursors([...cursors, nextCursor])}>
            Next page
          </button>
        )}
      </div>
      {session.value !== null && <FederatedKeys currentKey={currentKey} />}
      <Groups />
      <Policies />
      {editedUser !== null && (
        <UserForm
          user={editedUser}
          isOwnUser={editedUser.name === session.value?.user?.name}
          onClose={() => setEditedUser(null)}
          onChange={users.reload}
          onCreateKey={createKey}
        />
      )}
    </section>
  );
}

/** The names on the page may have changed while a change was in flight, and with them the key of the read. */
function reloadKeys(): void {
  reloadReads(['user-keys']);
}

function isMatch({ name, grants, policies, groups }: User, query: string): boolean {
  const texts = [name, ...grants.map(({ resource }) => resource), ...policies, ...groups];
  return texts.some((text) => text.toLowerCase().includes(query));
}

function summarizePermissions({ roles, grants, mayCreateBuckets, policies, groups, isDisabled }: User): string {
  if (isDisabled) return 'Disabled';
  if (roles.includes('admin')) return 'Admin';
  const labels = [
    ...(mayCreateBuckets ? ['can create buckets'] : []),
    ...grants.slice(0, MAX_SUMMARIZED_GRANTS).map(({ resource }) => resource || 'all buckets'),
    ...(grants.length > MAX_SUMMARIZED_GRANTS
      ? [formatCount(grants.length - MAX_SUMMARIZED_GRANTS, 'more grant')]
      : []),
    ...policies.map((policy) => `policy ${policy}`),
    ...groups.map((group) => `group ${group}`),
    ...(roles.length === 0 ? [] : ['cluster access']),
  ];
  return labels.length === 0 ? 'no permissions' : labels.join(', ');
}

function UserForm({
  user,
  isOwnUser,
  onClose,
  onChange,
  onCreateKey,
}: {
  readonly user: User;
  readonly isOwnUser: boolean;
  readonly onClose: () => void;
  readonly onChange: () => void;
  readonly onCreateKey: (user: string) => Promise<void>;
}): JSX.Element {
  const isNew = user.name === '';
  const isReadOnly = useContext(IsTemporary);
  const [grants, setGrants] = useState<readonly GrantDraft[]>(user.grants);
  // Set once a new user exists, so that a retry only creates the key.
  const [createdName, setCreatedName] = useState<string | null>(null);
  const putUser = async (name: string, fields: FormData): Promise<void> => {
    const body = {
      grants: grants
        .filter(({ permissions }) => permissions.length > 0)
        .map(({ resource, permissions }) => ({ resource, permissions })),
      mayCreateBuckets: fields.has('buckets'),
      roles: Object.keys(ROLES).filter((role) => fields.has(role)),
      policies: getFormList(fields, 'policies'),
      groups: getFormList(fields, 'groups'),
      isDisabled: fields.has('disabled'),
      ...(isNew ? { mode: 'create' as const } : { version: user.version }),
    };
    await api.call(PutUser, { targetUser: name, body });
    onChange();
  };
  const create = async (fields: FormData): Promise<void> => {
    const name = createdName ?? getFormValue(fields, 'name');
    if (createdName === null) await putUser(name, fields);
    setCreatedName(name);
    await onCreateKey(name).catch((error: unknown) => {
      throw toStepError(`User ${name} was created`, 'creating the access key', error);
    });
  };
  const save = (fields: FormData): Promise<void> => (isNew ? create(fields) : putUser(user.name, fields));
  const getWarning = (fields: FormData): string | null =>
    isOwnUser && (fields.has('disabled') || (user.roles.includes('admin') && !fields.has('admin')))
      ? 'You are signed in as this user, and may be unable to undo this change.'
      : null;
  const createLabel = createdName === null ? 'Create user and access key' : 'Create access key';
  const deleteUser = async (): Promise<void> => {
    await api.call(DeleteUser, { targetUser: user.name });
    onChange();
  };
  return (
    <Dialog title={isNew ? 'Create user' : user.name} onClose={onClose}>
      <DeclaredWarning managedBy={user.managedBy} noun="user" />
      <ActionForm
        action={save}
        onDone={onClose}
        getWarning={getWarning}
        label={isNew ? createLabel : 'Save'}
        busyText="Saving…"
        isReadOnly={isReadOnly}
      >
        <div hidden={createdName !== null}>
          {isNew && (
            <Field
              label="User name"
              name="name"
              required
              pattern="[A-Za-z0-9_][A-Za-z0-9._@\-]{0,62}"
              hint="Up to 63 letters, digits and . _ @ -. Must start with a letter, digit or _."
            />
          )}
          <label class="check">
            <input type="checkbox" name="buckets" defaultChecked={user.mayCreateBuckets} /> Can create buckets, with
            full access to them
          </label>
          <RoleFields initial={user.roles} />
          {!isNew && (
            <label class="check">
              <input type="checkbox" name="disabled" defaultChecked={user.isDisabled} /> Disabled: reject all access
              keys and sessions
            </label>
          )}
          <Field label="Policies" name="policies" defaultValue={user.policies.join(', ')} hint="Comma-separated." />
          <Field label="Groups" name="groups" defaultValue={user.groups.join(', ')} hint="Comma-separated." />
          <GrantFields grants={grants} onChange={setGrants} />
        </div>
      </ActionForm>
      {!isNew && !isReadOnly && <TrustForm user={user} onChange={onChange} />}
      {!isNew && !isReadOnly && (
        <details>
          <summary>Delete this user</summary>
          <ActionForm action={deleteUser} onDone={onClose} label="Delete user" isDanger>
            <p>
              All access keys of {user.name} are revoked immediately{isOwnUser && ', which signs you out'}. Buckets are
              not deleted.
            </p>
          </ActionForm>
        </details>
      )}
    </Dialog>
  );
}

function RoleFields({ initial }: { readonly initial: readonly string[] }): JSX.Element {
  const [roles, setRoles] = useState(initial);
  const add = (role: string): void => setRoles([...roles, role, ...(role === 'operator' ? ['viewer'] : [])]);
  const remove = (role: string): void => setRoles(roles.filter((other) => other !== role));
  return (
    <>
      {Object.entries(ROLES).map(([role, text]) => (
        <label key={role} class="check">
          <input
            type="checkbox"
            name={role}
            checked={roles.includes(role)}
            onChange={(event) => (event.currentTarget.checked ? add(role) : remove(role))}
          />{' '}
          {text}
        </label>
      ))}
      {roles.length > 0 && roles.every((role) => role === 'operator') && (
        <p class="warn">Without Viewer, an operator cannot open the Cluster tab.</p>
      )}
    </>
  );
}
