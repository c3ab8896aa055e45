/** The list of a user's access keys, and the page on which users manage their own. */
import type { JSX } from 'preact';
import { useContext, useState } from 'preact/hooks';
import type { KeyJson as Key } from '../../src/common/domain/http/identity-types.ts';
import { ALL_FEDERATED_USERS } from '../../src/common/domain/identity/identity-names.ts';
import { formatLostRecords } from '../../src/common/domain/formatting/lost-item-text.ts';
import {
  CreateAccessKey,
  DeleteAccessKey,
  DeleteUserAccessKeys,
  ListAccessKeys,
  UpdateAccessKey,
} from '../../src/common/operations/identities.ts';
import { api } from './api.ts';
import { ChangeButton, ReadStatus } from './controls.tsx';
import { useRead } from './data.ts';
import { formatDate } from './formats.ts';
import { checkIdentityPolicy } from './identity-policy.ts';
import { showNewKey } from './new-key-dialog.tsx';
import { showToast } from './toast.tsx';
import { ActionForm, Dialog, ErrorMessage, Field, getFormValue, IsTemporary } from './widgets.tsx';

const useKeys = (user: string) =>
  useRead(['access-keys', user], (signal) => api.until(signal).call(ListAccessKeys, { user }));

export function OwnKeys(props: { readonly user: string; readonly currentKey: string | null }): JSX.Element {
  const { user, currentKey } = props;
  const { value, error, reload } = useKeys(user);
  const isFederated = useContext(IsTemporary);
  const [isCreating, setCreating] = useState(false);
  const create = async (fields: FormData): Promise<void> => {
    const [name, expires, policy] = ['name', 'expires', 'policy'].map((field) => getFormValue(fields, field).trim());
    if (expires && Date.parse(expires) <= Date.now()) throw new Error('The expiry must be in the future.');
    if (policy) checkIdentityPolicy(policy);
    const body = {
      ...(name && { name }),
      ...(expires && { expires: new Date(expires).toISOString() }),
      ...(policy && { policy }),
    };
    const key = await api.call(CreateAccessKey, { targetUser: user, body });
    showNewKey(key);
    reload();
  };
  return (
    <section aria-labelledby="keys">
      <div class="toolbar">
        <h1 id="keys">Access keys</h1>
        <button type="button" class="primary" onClick={() => setCreating(true)}>
          Create access key
        </button>
      </div>
      <p class="muted notice">
        Give each application its own key. A key never has more permissions than you do.
        {isFederated && ' It must expire, has your groups as of your last sign-in, and never has the admin role.'}
      </p>
      <ReadStatus value={value} error={error || formatLostRecords([value ?? {}])} />
      {value !== null && (
        <ul class="card keys">
          {value.keys.map((key) => (
            <KeyRow key={key.accessKey} details={key} isCurrent={key.accessKey === currentKey} onChange={reload} />
          ))}
        </ul>
      )}
      {isCreating && (
        <Dialog title="Create access key" onClose={() => setCreating(false)}>
          <ActionForm action={create} onDone={() => setCreating(false)} label="Create">
            <Field label="Name (optional)" name="name" maxLength={64} placeholder="nightly backup" />
            <Field
              label={isFederated ? 'Expires (default: as late as allowed)' : 'Expires (optional)'}
              name="expires"
              type="datetime-local"
            />
            <label class="field">
              <span>Policy JSON (optional)</span>
              <textarea name="policy" rows={6} spellcheck={false} />
              <small>Limits the key to what both this policy and your permissions allow.</small>
            </label>
          </ActionForm>
        </Dialog>
      )}
    </section>
  );
}

/** Lists the keys of all single sign-on users, for an administrator. */
export function FederatedKeys({ currentKey }: { readonly currentKey: string | null }): JSX.Element {
  const { value, error, reload } = useKeys(ALL_FEDERATED_USERS);
  const [revoked, setRevoked] = useState<Key | null>(null);
  const keys = value?.keys ?? [];
  const owners = [...new Map(keys.map((key) => [key.userId, key])).values()];
  const revoke = async ({ user, userId = user }: Key): Promise<void> => {
    await api.call(DeleteUserAccessKeys, { targetUser: userId });
    showToast(`All access keys of ${user} deleted.`);
    reload();
  };
  return (
    <>
      {owners.length > 0 && <h2>Access keys of single sign-on users</h2>}
      <ErrorMessage text={error || formatLostRecords([value ?? {}])} />
      {owners.length > 0 && (
        <ul class="users">
          {owners.map((owner) => (
            <li key={owner.userId} class="card">
              <header>
                <strong title={owner.userId}>{owner.user}</strong>
                <span class="buttons">
                  <button
                    type="button"
                    aria-label={`Delete all keys of ${owner.user}`}
                    onClick={() => setRevoked(owner)}
                  >
                    Delete all keys
                  </button>
                </span>
              </header>
              <ul>
                {keys
                  .filter(({ userId }) => userId === owner.userId)
                  .map((key) => (
                    <KeyRow
                      key={key.accessKey}
                      details={key}
                      isCurrent={key.accessKey === currentKey}
                      onChange={reload}
                    />
                  ))}
              </ul>
            </li>
          ))}
        </ul>
      )}
      {revoked !== null && (
        <Dialog title={`Delete all keys of ${revoked.user}?`} onClose={() => setRevoked(null)}>
          <ActionForm
            action={() => revoke(revoked)}
            onDone={() => setRevoked(null)}
            label="Delete permanently"
            isDanger
          >
            <p>This also ends their sessions. They can sign in again unless the provider prevents it.</p>
          </ActionForm>
        </Dialog>
      )}
    </>
  );
}

function describeKey({ created, lastUsed, expires }: Key): string {
  const expiry = expires && `${Date.parse(expires) > Date.now() ? 'expires' : 'expired'} ${formatDate(expires)}`;
  const use = lastUsed === null ? 'never used' : `last used ${formatDate(lastUsed)}`;
  return [`Created ${formatDate(created)}`, use, expiry].filter(Boolean).join(' · ');
}

export function KeyRow(props: {
  readonly details: Key;
  /** The key of this session has no buttons, because they would lock the user out. */
  readonly isCurrent?: boolean;
  readonly onChange: () => void;
}): JSX.Element {
  const { details, isCurrent = false, onChange } = props;
  const { accessKey, name, policy, isDisabled } = details;
  const isTemporary = useContext(IsTemporary);
  const isReadOnly = (isTemporary && details.userId === undefined) || isCurrent;
  const [isDeleting, setDeleting] = useState(false);
  const target = { targetAccessKeyId: accessKey };
  const toggle = (): Promise<unknown> =>
    api.call(UpdateAccessKey, { ...target, body: { isDisabled: !isDisabled } }).then(onChange);
  const remove = async (): Promise<void> => {
    await api.call(DeleteAccessKey, target);
    setDeleting(false);
    showToast(`Access key ${accessKey} deleted.`);
    onChange();
  };
  const toggleLabel = isDisabled ? 'Enable' : 'Disable';
  return (
    <li class="key">
      <div>
        <div class="badges">
          <code>{accessKey}</code>
          {name}
          {isCurrent && <span class="badge">This session</span>}
          {policy !== null && <span class="badge">Limited by a policy</span>}
          {isDisabled && <span class="badge alarm">Disabled</span>}
        </div>
        <small>{describeKey(details)}</small>
      </div>
      {!isReadOnly && (
        <span>
          {!isTemporary && (
            <ChangeButton class="plain" aria-label={`${toggleLabel} access key ${accessKey}`} action={toggle}>
              {toggleLabel}
            </ChangeButton>
          )}
          <button
            type="button"
            class="plain danger"
            aria-label={`Delete access key ${accessKey}`}
            onClick={() => setDeleting(true)}
          >
            Delete
          </button>
        </span>
      )}
      {isDeleting && (
        <Dialog title="Delete this access key?" onClose={() => setDeleting(false)}>
          <ActionForm action={remove} label="Delete permanently" isDanger>
            <p>
              Applications, sessions and presigned URLs that use <code>{accessKey}</code> stop working.
            </p>
          </ActionForm>
        </Dialog>
      )}
    </li>
  );
}
