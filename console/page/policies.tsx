/** The sections of the Users view that manage groups and identity policies. */
import type { ComponentChildren, JSX } from 'preact';
import { useContext, useState } from 'preact/hooks';
import type { GroupDetailsJson, GroupJson, PolicyJson } from '../../src/common/domain/http/identity-types.ts';
import { describeEditableClaims } from '../../src/common/domain/identity/jwt-claims.ts';
import { formatLostRecords } from '../../src/common/domain/formatting/lost-item-text.ts';
import {
  DeleteGroup,
  DeletePolicy,
  GetGroup,
  GetPolicy,
  ListGroups,
  ListPolicies,
  PutGroup,
  PutPolicy,
  UpdateGroup,
} from '../../src/common/operations/identities.ts';
import { api } from './api.ts';
import { ChangeButton, ReadStatus } from './controls.tsx';
import { useRead, type Read } from './data.ts';
import { DeclaredLabel, DeclaredWarning } from './declaration.tsx';
import { checkIdentityPolicy, PLACEHOLDER_ARN } from './identity-policy.ts';
import { showToast } from './toast.tsx';
import { ActionForm, Dialog, Field, getFormValue, IsTemporary } from './widgets.tsx';

const PAGE_SIZE = 200;
const NEW_GROUP: GroupDetailsJson = { name: '', policies: [], isDisabled: false, managedBy: null, members: [] };
const NEW_POLICY: PolicyJson = {
  name: '',
  isBuiltIn: false,
  managedBy: null,
  document: JSON.stringify({
    Version: '2012-10-17',
    Statement: [
      {
        Effect: 'Allow',
        Action: ['s3:ListBucket', 's3:GetObject'],
        Resource: [PLACEHOLDER_ARN, `${PLACEHOLDER_ARN}/*`],
      },
    ],
  }),
};

/** Returns the entries of a comma-separated text field. */
export function getFormList(fields: FormData, name: string): readonly string[] {
  return getFormValue(fields, name)
    .split(/[\s,]+/)
    .filter((entry) => entry !== '');
}

export function Groups(): JSX.Element {
  const pages = useRead(['groups'], (signal) => api.until(signal).listPages(ListGroups, PAGE_SIZE));
  const [edited, setEdited] = useState<GroupDetailsJson | null>(null);
  const summarize = ({ policies, isDisabled }: GroupJson): string =>
    `${isDisabled ? 'disabled, ' : ''}${policies.join(', ') || 'no policies'}`;
  return (
    <Section
      title="Groups"
      noun="group"
      isEmpty={pages.value?.every(({ groups }) => groups.length === 0) ?? false}
      pages={pages}
      rows={(pages.value ?? [])
        .flatMap(({ groups }) => groups)
        .map((group) => ({ ...group, summary: summarize(group) }))}
      onCreate={() => setEdited(NEW_GROUP)}
      onOpen={(targetGroup) => api.call(GetGroup, { targetGroup }).then((group) => setEdited((open) => open ?? group))}
    >
      {edited !== null && (
        <RecordDialog
          noun="group"
          record={edited}
          save={(name, fields) => saveGroup(name, edited, fields)}
          remove={() => api.call(DeleteGroup, { targetGroup: edited.name })}
          onClose={() => setEdited(null)}
          onChange={pages.reload}
        >
          <Field label="Policies" name="policies" defaultValue={edited.policies.join(', ')} hint="Comma-separated." />
          <label class="check">
            <input type="checkbox" name="disabled" defaultChecked={edited.isDisabled} /> Disabled: allows nothing, but
            still denies
          </label>
          <p>Members: {edited.members.join(', ') || 'none'}. To change them, edit each user.</p>
        </RecordDialog>
      )}
    </Section>
  );
}

function saveGroup(targetGroup: string, group: GroupJson, fields: FormData): Promise<unknown> {
  const policies = getFormList(fields, 'policies');
  const isDisabled = fields.has('disabled');
  if (group === NEW_GROUP) return api.call(PutGroup, { targetGroup, body: { policies, isDisabled, mode: 'create' } });
  // Send only what was edited, so that saving does not undo a change made since the dialog opened.
  const body = {
    attach: policies.filter((name) => !group.policies.includes(name)),
    detach: group.policies.filter((name) => !policies.includes(name)),
    ...(isDisabled !== group.isDisabled && { isDisabled }),
  };
  return api.call(UpdateGroup, { targetGroup, body });
}

async function savePolicy(targetPolicy: string, policy: PolicyJson, fields: FormData): Promise<void> {
  const document = getFormValue(fields, 'document');
  checkIdentityPolicy(document);
  const condition = policy === NEW_POLICY ? ({ mode: 'create' } as const) : { version: policy.version };
  await api.call(PutPolicy, { targetPolicy, body: { document, ...condition } });
  const warning = describeEditableClaims(document);
  if (warning !== null) showToast(warning);
}

export function Policies(): JSX.Element {
  const pages = useRead(['policies'], (signal) => api.until(signal).listPages(ListPolicies, PAGE_SIZE));
  const [edited, setEdited] = useState<PolicyJson | null>(null);
  const policies = (pages.value ?? []).flatMap((page) => page.policies);
  return (
    <Section
      title="Policies"
      noun="policy"
      pages={pages}
      rows={policies.map((policy) => ({ ...policy, summary: policy.isBuiltIn ? 'built-in' : '' }))}
      onCreate={() => setEdited(NEW_POLICY)}
      onOpen={(targetPolicy) =>
        api.call(GetPolicy, { targetPolicy }).then((policy) => setEdited((open) => open ?? policy))
      }
    >
      {edited?.isBuiltIn === true && (
        <Dialog title={edited.name} onClose={() => setEdited(null)}>
          <DocumentField policy={edited} />
        </Dialog>
      )}
      {edited?.isBuiltIn === false && (
        <RecordDialog
          noun="policy"
          record={edited}
          save={(name, fields) => savePolicy(name, edited, fields)}
          remove={() => api.call(DeletePolicy, { targetPolicy: edited.name })}
          onClose={() => setEdited(null)}
          onChange={pages.reload}
        >
          <DocumentField policy={edited} />
        </RecordDialog>
      )}
    </Section>
  );
}

function DocumentField({ policy: { document, isBuiltIn } }: { readonly policy: PolicyJson }): JSX.Element {
  const text = document.includes('\n') ? document : JSON.stringify(JSON.parse(document), null, 2);
  return (
    <label class="field">
      <span>Policy JSON</span>
      <textarea name="document" rows={16} required spellcheck={false} readOnly={isBuiltIn} defaultValue={text} />
    </label>
  );
}

function Section(props: {
  readonly title: string;
  readonly noun: string;
  readonly pages: Read<Parameters<typeof formatLostRecords>[0]>;
  readonly isEmpty?: boolean;
  readonly rows: readonly (Pick<GroupJson, 'name' | 'managedBy'> & { readonly summary: string })[];
  readonly onCreate: () => void;
  readonly onOpen: (name: string) => Promise<void>;
  readonly children: ComponentChildren;
}): JSX.Element {
  const { title, noun, pages } = props;
  const isReadOnly = useContext(IsTemporary);
  return (
    <section aria-label={title}>
      <div class="toolbar">
        <h2>{title}</h2>
        {!isReadOnly && (
          <button type="button" onClick={props.onCreate}>
            Create {noun}
          </button>
        )}
      </div>
      <ReadStatus value={pages.value} error={pages.error || formatLostRecords(pages.value ?? [])} />
      {props.isEmpty && <p class="muted">No {title.toLowerCase()}.</p>}
      <ul class="users">
        {props.rows.map(({ name, managedBy, summary }) => (
          <li key={name} class="card">
            <header>
              <strong>{name}</strong>
              <DeclaredLabel managedBy={managedBy} />
              <small>{summary}</small>
              <ChangeButton aria-label={`Open ${noun} ${name}`} action={() => props.onOpen(name)}>
                Open
              </ChangeButton>
            </header>
          </li>
        ))}
      </ul>
      {props.children}
    </section>
  );
}

function RecordDialog(props: {
  readonly noun: string;
  readonly record: Pick<GroupJson, 'name' | 'managedBy'>;
  readonly save: (name: string, fields: FormData) => Promise<unknown>;
  readonly remove: () => Promise<void>;
  readonly onClose: () => void;
  readonly onChange: () => void;
  readonly children: ComponentChildren;
}): JSX.Element {
  const { noun, record, onClose } = props;
  const isNew = record.name === '';
  const isReadOnly = useContext(IsTemporary);
  const save = (fields: FormData): Promise<void> =>
    props.save(isNew ? getFormValue(fields, 'name') : record.name, fields).then(props.onChange);
  const remove = (): Promise<void> => props.remove().then(props.onChange);
  return (
    <Dialog title={isNew ? `Create ${noun}` : record.name} onClose={onClose}>
      <DeclaredWarning managedBy={record.managedBy} noun={noun} />
      <ActionForm action={save} onDone={onClose} label="Save" isReadOnly={isReadOnly}>
        {isNew && <Field label="Name" name="name" required maxLength={128} />}
        {props.children}
      </ActionForm>
      {!isNew && !isReadOnly && (
        <details>
          <summary>Delete this {noun}</summary>
          <ActionForm action={remove} onDone={onClose} label={`Delete ${noun}`} isDanger />
        </details>
      )}
    </Dialog>
  );
}
