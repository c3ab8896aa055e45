/** Users, what they may do, and their access keys. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type {
  GrantJson as Grant,
  KeyJson as Key,
  NewKeyJson as NewKey,
  UserJson as User,
} from '../../src/common/domain/api-types.ts';
import { ask, askJson, sendJson } from './api.ts';
import { countText, dateText } from './formats.ts';
import { tell, tellFailure } from './notes.tsx';
import { ActionForm, CopyText, Dialog, Field, Trouble, useAnswer, textOf } from './widgets.tsx';

const RIGHTS = ['list', 'read', 'write', 'delete', 'administer', 'backup'] as const;
const ROLES = { see: 'See how the ring is', run: 'Run the ring', own: 'Everything, users included' } as const;
const USERS = '/gateway/v1/users';
const KEYS = '/gateway/v1/keys';

const NOBODY: User = { name: '', grants: [], mayCreateBuckets: true, roles: [] };

export function People(): JSX.Element {
  const users = useAnswer(() => askJson<{ readonly users: readonly User[] }>(USERS), []);
  const keys = useAnswer(() => askJson<{ readonly keys: readonly Key[] }>(KEYS), []);
  const [edited, setEdited] = useState<User | null>(null);
  const [made, setMade] = useState<NewKey | null>(null);
  const newKey = async (user: string): Promise<void> => {
    setMade(await sendJson<NewKey>('POST', `${USERS}/${encodeURIComponent(user)}/keys`, {}));
    keys.reload();
  };
  const keysOf = (user: string): readonly Key[] => (keys.value?.keys ?? []).filter((key) => key.user === user);
  const deleteKey = (id: string): void => {
    ask(`${KEYS}/${encodeURIComponent(id)}`, { method: 'DELETE' })
      .then(() => {
        tell(`Key ${id} deleted.`);
        keys.reload();
      })
      .catch(tellFailure);
  };
  return (
    <section aria-labelledby="people">
      <div class="tools">
        <h1 id="people">People and keys</h1>
        <button type="button" class="primary" onClick={() => setEdited(NOBODY)}>
          New user
        </button>
      </div>
      <Trouble text={users.error || keys.error} />
      {users.value?.users.length === 0 && <p class="empty">There are no users yet. Each gets keys of their own.</p>}
      <ul class="people">
        {(users.value?.users ?? []).map((user) => (
          <li key={user.name} class="card">
            <header>
              <strong>{user.name}</strong>
              <small>{rightsText(user)}</small>
              <button type="button" aria-label={`Edit ${user.name}`} onClick={() => setEdited(user)}>
                Edit
              </button>
              <button
                type="button"
                aria-label={`New key for ${user.name}`}
                onClick={() => {
                  newKey(user.name).catch(tellFailure);
                }}
              >
                New key
              </button>
            </header>
            <ul>
              {keysOf(user.name).map(({ accessKey, created, lastUsed }) => (
                <li key={accessKey}>
                  <code>{accessKey}</code>
                  <small>
                    made {dateText(created)}, {lastUsed === null ? 'not used yet' : `last used ${dateText(lastUsed)}`}
                  </small>
                  <button
                    type="button"
                    class="plain danger"
                    aria-label={`Delete the key ${accessKey}`}
                    onClick={() => deleteKey(accessKey)}
                  >
                    Delete
                  </button>
                </li>
              ))}
            </ul>
          </li>
        ))}
      </ul>
      {edited !== null && (
        <UserForm user={edited} onClose={() => setEdited(null)} onChange={users.reload} onNewKey={newKey} />
      )}
      {made !== null && (
        <Dialog title="New access key" onClose={() => setMade(null)}>
          <p>The secret is shown only now. Keep it where only its user can read it.</p>
          <CopyText label="Access key" text={made.accessKey} />
          <CopyText label="Secret key" text={made.secretKey} />
        </Dialog>
      )}
    </section>
  );
}

function rightsText({ roles, grants, mayCreateBuckets }: User): string {
  if (roles.includes('own')) return 'may do everything';
  const words = [
    ...(mayCreateBuckets ? ['own buckets'] : []),
    ...(grants.length === 0 ? [] : [countText(grants.length, 'grant')]),
    ...(roles.length === 0 ? [] : ['the ring']),
  ];
  return words.length === 0 ? 'no rights yet' : words.join(', ');
}

/** As the command line takes it: a bucket's name stands for everything in it, "*" for all buckets. */
function resourceOf(text: string): string {
  if (text === '*') return '';
  return text.includes('/') ? text : `${text}/`;
}

function UserForm({
  user,
  onClose,
  onChange,
  onNewKey,
}: {
  readonly user: User;
  readonly onClose: () => void;
  readonly onChange: () => void;
  readonly onNewKey: (user: string) => Promise<void>;
}): JSX.Element {
  const isNew = user.name === '';
  const [grants, setGrants] = useState(() =>
    user.grants.map((grant) => ({ ...grant, resource: grant.resource || '*' })),
  );
  const save = async (fields: FormData): Promise<void> => {
    const name = isNew ? textOf(fields, 'name') : user.name;
    await sendJson('PUT', `${USERS}/${encodeURIComponent(name)}`, {
      grants: grants
        .filter(({ rights }) => rights.length > 0)
        .map(({ resource, rights }) => ({ resource: resourceOf(resource), rights })),
      mayCreateBuckets: fields.has('buckets'),
      roles: Object.keys(ROLES).filter((role) => fields.has(role)),
      ...(isNew && { mode: 'create' }),
    });
    onClose();
    onChange();
    if (isNew) await onNewKey(name);
  };
  const remove = async (): Promise<void> => {
    await ask(`${USERS}/${encodeURIComponent(user.name)}`, { method: 'DELETE' });
    onClose();
    onChange();
  };
  const replace = (index: number, grant: Grant): void => setGrants(grants.map((one, i) => (i === index ? grant : one)));
  return (
    <Dialog title={isNew ? 'New user' : user.name} onClose={onClose}>
      <ActionForm action={save} label={isNew ? 'Create, with a key' : 'Save'}>
        {isNew && (
          <Field
            label="Name"
            name="name"
            required
            pattern="[A-Za-z0-9][A-Za-z0-9._@\-]{0,62}"
            hint="Up to 63 letters, digits and . _ @ -, with a letter or digit first."
          />
        )}
        <label class="check">
          <input type="checkbox" name="buckets" defaultChecked={user.mayCreateBuckets} /> Create buckets, and do
          everything in them
        </label>
        {Object.entries(ROLES).map(([role, text]) => (
          <label key={role} class="check">
            <input type="checkbox" name={role} defaultChecked={user.roles.includes(role)} /> {text}
          </label>
        ))}
        {grants.map((grant, i) => (
          <fieldset key={i}>
            <legend>In the buckets of others</legend>
            <Field
              label="Bucket or folder"
              value={grant.resource}
              placeholder="photos/2026/"
              pattern="[^\/].*"
              hint="A bucket, or a folder in it; * is every bucket."
              required
              onInput={(event) => replace(i, { ...grant, resource: event.currentTarget.value })}
            />
            {RIGHTS.map((right) => (
              <label key={right} class="check inline">
                <input
                  type="checkbox"
                  checked={grant.rights.includes(right)}
                  onChange={({ currentTarget }) => {
                    const others = grant.rights.filter((one) => one !== right);
                    replace(i, { ...grant, rights: currentTarget.checked ? [...others, right] : others });
                  }}
                />
                {right}
              </label>
            ))}
          </fieldset>
        ))}
        <button type="button" onClick={() => setGrants([...grants, { resource: '', rights: ['list', 'read'] }])}>
          Add a grant
        </button>
      </ActionForm>
      {!isNew && (
        <details>
          <summary>Delete this user</summary>
          <ActionForm action={remove} label="Delete the user" isDanger>
            <p>All keys of {user.name} end at once. Buckets stay.</p>
          </ActionForm>
        </details>
      )}
    </Dialog>
  );
}
