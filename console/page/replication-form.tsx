/** Form for a bucket's replication rules, and for registering the target that they need. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { ListReplicationTargets, PutReplicationTarget } from '../../src/common/operations/configuration.ts';
import { api } from './api.ts';
import { getReplication, setReplication, type Replication, type ReplicationRule } from './bucket-rules.ts';
import { ReadStatus } from './controls.tsx';
import { useRead } from './data.ts';
import { RulesForm } from './rules-forms.tsx';
import { ActionForm, Field, getFormValue, SelectField } from './widgets.tsx';

const NEW_RULE: ReplicationRule = {
  id: '',
  prefix: '',
  priority: '0',
  isEnabled: true,
  includesExisting: true,
  includesDeletes: false,
};
const SWITCHES = [
  ['isEnabled', 'Enabled'],
  ['includesExisting', 'Copy existing objects'],
  ['includesDeletes', 'Replicate deletes'],
] as const;
const REMOVAL_WARNING =
  'Replication stops. The existing copies remain. Lifecycle rules then expire objects that have no copy, so remove ' +
  'those of an archive first.';

export function ReplicationForm({ bucket }: { readonly bucket: string }): JSX.Element {
  const { value, error } = useRead(['bucket-replication', bucket], (signal) => getReplication(bucket, signal));
  const targets = useRead(['replication-targets'], (signal) => api.until(signal).call(ListReplicationTargets));
  const [isAddingTarget, setAddingTarget] = useState(false);
  const options = Object.fromEntries(
    (targets.value?.targets ?? []).map(({ name, endpoint }) => [name, `${name} (${endpoint})`]),
  );
  const [firstTarget] = Object.keys(options);
  const onTargetAdded = (): void => {
    setAddingTarget(false);
    targets.reload();
  };
  return (
    <details>
      <summary>Replication</summary>
      <p class="muted">
        Keeps a copy of the current versions in a bucket of another S3 service, the target. For an archive, leave
        "Replicate deletes" (DeleteMarkerReplication) off: lifecycle rules then expire an object only once it is copied,
        and the copy stays.
      </p>
      <ReadStatus value={value && targets.value} error={error || targets.error} />
      <button type="button" onClick={() => setAddingTarget(!isAddingTarget)}>
        {isAddingTarget ? 'Cancel' : 'Add target'}
      </button>
      {isAddingTarget && <TargetForm onDone={onTargetAdded} />}
      {value !== null && firstTarget !== undefined && (
        <RulesForm<ReplicationRule, Replication>
          initial={{ ...value, target: value.target || firstTarget }}
          load={() => getReplication(bucket).then((loaded) => ({ ...loaded, target: loaded.target || firstTarget }))}
          newRule={NEW_RULE}
          save={(draft) => setReplication(bucket, draft)}
          getWarning={getWarning}
          renderHeader={(draft, update) => renderDestination(draft, update, options)}
          renderFields={renderRule}
        />
      )}
    </details>
  );
}

function getWarning({ rules, storedConfig, target, destination }: Replication): string | null {
  if (rules.length === 0) return storedConfig === null ? null : REMOVAL_WARNING;
  const effect = rules.some(({ includesDeletes }) => includesDeletes) ? 'overwritten or deleted' : 'overwritten';
  return `Objects in ${target}/${destination} are ${effect} to match this bucket, and its readers can read the copies.`;
}

function renderDestination(
  draft: Replication,
  update: (draft: Replication) => void,
  targets: Readonly<Record<string, string>>,
): JSX.Element {
  return (
    <>
      <SelectField
        label="Target"
        options={targets}
        value={draft.target}
        onChange={(event) => update({ ...draft, target: event.currentTarget.value })}
      />
      <Field
        label="Destination bucket"
        required={draft.rules.length > 0}
        value={draft.destination}
        onInput={(event) => update({ ...draft, destination: event.currentTarget.value })}
      />
    </>
  );
}

function renderRule(rule: ReplicationRule, update: (rule: ReplicationRule) => void): JSX.Element {
  return (
    <>
      <div class="pair">
        <Field
          label="Prefix"
          placeholder="all objects"
          value={rule.prefix}
          onInput={(event) => update({ ...rule, prefix: event.currentTarget.value })}
        />
        <Field
          label="Priority"
          type="number"
          min={0}
          required
          value={rule.priority}
          onInput={(event) => update({ ...rule, priority: event.currentTarget.value })}
        />
      </div>
      {SWITCHES.map(([name, text]) => (
        <label key={name} class="check">
          <input
            type="checkbox"
            checked={rule[name]}
            onChange={(event) => update({ ...rule, [name]: event.currentTarget.checked })}
          />
          {text}
        </label>
      ))}
    </>
  );
}

function TargetForm({ onDone }: { readonly onDone: () => void }): JSX.Element {
  const add = async (fields: FormData): Promise<void> => {
    const get = (name: string): string => getFormValue(fields, name).trim();
    const body = { endpoint: get('endpoint'), region: get('region'), accessKey: get('id'), secretKey: get('secret') };
    await api.call(PutReplicationTarget, { replicationTarget: get('name'), body });
    onDone();
  };
  return (
    <fieldset>
      <legend>New target</legend>
      <ActionForm action={add} label="Check and add" busyText="Connecting…">
        <div class="pair">
          <Field label="Name" name="name" required placeholder="offsite" />
          <Field label="Region" name="region" required defaultValue="us-east-1" />
        </div>
        <Field label="Endpoint" name="endpoint" type="url" required placeholder="https://s3.example.com" />
        <Field label="Access key" name="id" required autocomplete="off" />
        <Field label="Secret key" name="secret" type="password" required autocomplete="new-password" />
      </ActionForm>
    </fieldset>
  );
}
