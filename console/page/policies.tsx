/** The sections of the Users view that manage groups and identity policies. */
import type { ComponentChildren, JSX } from 'preact';
import { useContext, useState } from 'preact/hooks';
import type {
  GroupDetailsJson,
  GroupJson,
  GroupListJson,
  PolicyJson,
  PolicyListJson,
} from '../../src/common/domain/api-types.ts';
import { apiFetch, fetchJson, sendJson } from './api.ts';
import { DeclaredLabel, DeclaredWarning } from './declaration.tsx';
import { showErrorToast } from './toast.tsx';
import { ActionForm, Dialog, ErrorMessage, Field, getFormValue, IsTemporary, useRequest } from './widgets.tsx';

type Collection = 'groups' | 'policies';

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
        Resource: ['arn:aws:s3:::BUCKET', 'arn:aws:s3:::BUCKET/*'],
      },
    ],
  }),
};

const toPath = (collection: Collection, name: string): string =>
  `/gateway/v1/${collection}/${encodeURIComponent(name)}`;

/** Returns the entries of a comma-separated text field. */
export function getFormList(fields: FormData, name: string): readonly string[] {
  return getFormValue(fields, name)
    .split(/[\s,]+/)
    .filter((entry) => entry !== '');
}

async function fetchPages<Page extends { readonly cursor: string | null }>(collection: Collection): Promise<Page[]> {
  const pages: Page[] = [];
  for (let query: string | null = ''; query !== null;) {
    const page: Page = await fetchJson<Page>(`/gateway/v1/${collection}?limit=200${query}`);
    pages.push(page);
    query = page.cursor === null ? null : `&cursor=${encodeURIComponent(page.cursor)}`;
  }
  return pages;
}

export function Groups(): JSX.Element {
  const pages = useRequest(() => fetchPages<GroupListJson>('groups'), []);
  const [edited, setEdited] = useState<GroupDetailsJson | null>(null);
  const summarize = ({ policies, isDisabled }: GroupJson): string =>
    `${isDisabled ? 'disabled, ' : ''}${policies.join(', ') || 'no policies'}`;
  return (
    <Section
      title="Groups"
      noun="group"
      error={pages.error}
      rows={(pages.value ?? [])
        .flatMap(({ groups }) => groups)
        .map((group) => ({ ...group, summary: summarize(group) }))}
      onCreate={() => setEdited(NEW_GROUP)}
      onOpen={(name) => fetchJson<GroupDetailsJson>(toPath('groups', name)).then(setEdited)}
    >
      {edited !== null && (
        <RecordDialog
          collection="groups"
          record={edited}
          toBody={(fields) => ({ policies: getFormList(fields, 'policies'), isDisabled: fields.has('disabled') })}
          toChange={(fields) => toGroupChange(edited, fields)}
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

/** Returns only what was edited, so that saving does not undo a change made since the dialog opened. */
function toGroupChange(group: GroupJson, fields: FormData): object {
  const policies = getFormList(fields, 'policies');
  return {
    attach: policies.filter((name) => !group.policies.includes(name)),
    detach: group.policies.filter((name) => !policies.includes(name)),
    ...(fields.has('disabled') !== group.isDisabled && { isDisabled: !group.isDisabled }),
  };
}

export function Policies(): JSX.Element {
  const pages = useRequest(() => fetchPages<PolicyListJson>('policies'), []);
  const [edited, setEdited] = useState<PolicyJson | null>(null);
  const policies = (pages.value ?? []).flatMap((page) => page.policies);
  return (
    <Section
      title="Policies"
      noun="policy"
      error={pages.error}
      rows={policies.map((policy) => ({ ...policy, summary: policy.isBuiltIn ? 'built-in' : '' }))}
      onCreate={() => setEdited(NEW_POLICY)}
      onOpen={(name) => fetchJson<PolicyJson>(toPath('policies', name)).then(setEdited)}
    >
      {edited?.isBuiltIn === true && (
        <Dialog title={edited.name} onClose={() => setEdited(null)}>
          <DocumentField policy={edited} />
        </Dialog>
      )}
      {edited?.isBuiltIn === false && (
        <RecordDialog
          collection="policies"
          record={edited}
          toBody={(fields) => ({ document: getFormValue(fields, 'document'), version: edited.version })}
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
  readonly error: string;
  readonly rows: readonly (Pick<GroupJson, 'name' | 'managedBy'> & { readonly summary: string })[];
  readonly onCreate: () => void;
  readonly onOpen: (name: string) => Promise<void>;
  readonly children: ComponentChildren;
}): JSX.Element {
  const { title, noun } = props;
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
      <ErrorMessage text={props.error} />
      <ul class="users">
        {props.rows.map(({ name, managedBy, summary }) => (
          <li key={name} class="card">
            <header>
              <strong>{name}</strong>
              <DeclaredLabel managedBy={managedBy} />
              <small>{summary}</small>
              <button
                type="button"
                aria-label={`Open ${noun} ${name}`}
                onClick={() => void props.onOpen(name).catch(showErrorToast)}
              >
                Open
              </button>
            </header>
          </li>
        ))}
      </ul>
      {props.children}
    </section>
  );
}

function RecordDialog(props: {
  readonly collection: Collection;
  readonly record: Pick<GroupJson, 'name' | 'managedBy'>;
  readonly toBody: (fields: FormData) => object;
  /** If given, an existing record is saved with PATCH. */
  readonly toChange?: (fields: FormData) => object;
  readonly onClose: () => void;
  readonly onChange: () => void;
  readonly children: ComponentChildren;
}): JSX.Element {
  const { collection, record, onClose } = props;
  const noun = collection === 'groups' ? 'group' : 'policy';
  const isNew = record.name === '';
  const isReadOnly = useContext(IsTemporary);
  const finish = (): void => {
    onClose();
    props.onChange();
  };
  const save = async (fields: FormData): Promise<void> => {
    const path = toPath(collection, isNew ? getFormValue(fields, 'name') : record.name);
    if (!isNew && props.toChange !== undefined) await sendJson('PATCH', path, props.toChange(fields));
    else await sendJson('PUT', path, { ...props.toBody(fields), ...(isNew && { mode: 'create' }) });
    finish();
  };
  const remove = (): Promise<void> => apiFetch(toPath(collection, record.name), { method: 'DELETE' }).then(finish);
  return (
    <Dialog title={isNew ? `Create ${noun}` : record.name} onClose={onClose}>
      <DeclaredWarning managedBy={record.managedBy} noun={noun} />
      <ActionForm action={save} label="Save" isReadOnly={isReadOnly}>
        {isNew && <Field label="Name" name="name" required maxLength={128} />}
        {props.children}
      </ActionForm>
      {!isNew && !isReadOnly && (
        <details>
          <summary>Delete this {noun}</summary>
          <ActionForm action={remove} label={`Delete ${noun}`} isDanger />
        </details>
      )}
    </Dialog>
  );
}
