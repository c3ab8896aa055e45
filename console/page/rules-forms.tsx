/** Forms for a bucket's lifecycle, CORS and notification rules. */
import type { ComponentChildren, JSX } from 'preact';
import { useState } from 'preact/hooks';
import {
  CORS_DEFAULTS,
  getCors,
  getLifecycle,
  getNotifications,
  setNotifications,
  setCors,
  setLifecycle,
  parseOrigins,
  type CorsRule,
  type Lifecycle,
  type LifecycleRule,
  type LoadedRules,
  type NotificationRule,
} from './bucket-rules.ts';
import { ReadStatus } from './controls.tsx';
import { useRead } from './data.ts';
import { formatCount } from './formats.ts';
import { ActionForm, Field } from './widgets.tsx';

const NEW_LIFECYCLE_RULE: LifecycleRule = {
  id: '',
  prefix: '',
  expirationDays: '',
  noncurrentDays: '',
  abortUploadDays: '',
};
const NEW_CORS_RULE: CorsRule = { origins: '', methods: ['GET', 'HEAD'], extraXml: CORS_DEFAULTS };

export function LifecycleForm({ bucket }: { readonly bucket: string }): JSX.Element {
  const { value, error } = useRead(['bucket-lifecycle', bucket], (signal) => getLifecycle(bucket, signal));
  const renderDaysField = (label: string, count: string, onInput: (count: string) => void): JSX.Element => (
    <Field
      label={label}
      type="number"
      min={1}
      placeholder="never"
      value={count}
      onInput={(event) => onInput(event.currentTarget.value)}
    />
  );
  return (
    <details>
      <summary>Lifecycle rules</summary>
      <ReadStatus value={value} error={error} />
      {value !== null && (
        <RulesForm<LifecycleRule, Lifecycle>
          initial={value}
          load={() => getLifecycle(bucket)}
          newRule={NEW_LIFECYCLE_RULE}
          getWarning={getExpirationWarning}
          save={async (draft) => {
            if (
              draft.rules.some(
                ({ expirationDays, noncurrentDays, abortUploadDays }) =>
                  expirationDays + noncurrentDays + abortUploadDays === '',
              )
            )
              throw new Error('Each rule must specify at least one action.');
            await setLifecycle(bucket, draft);
          }}
          renderFields={(rule, update) => (
            <>
              <Field
                label="Prefix"
                placeholder="all objects"
                value={rule.prefix}
                onInput={(event) => update({ ...rule, prefix: event.currentTarget.value })}
              />
              {renderDaysField('Expire current versions after (days)', rule.expirationDays, (expirationDays) =>
                update({ ...rule, expirationDays }),
              )}
              {renderDaysField('Delete noncurrent versions after (days)', rule.noncurrentDays, (noncurrentDays) =>
                update({ ...rule, noncurrentDays }),
              )}
              {renderDaysField(
                'Abort incomplete multipart uploads after (days)',
                rule.abortUploadDays,
                (abortUploadDays) => update({ ...rule, abortUploadDays }),
              )}
            </>
          )}
          renderHeader={({ unsupported }) =>
            unsupported.map(({ id }) => (
              <p key={id}>Rule “{id}” cannot be edited in this form and is left unchanged.</p>
            ))
          }
        />
      )}
    </details>
  );
}

function getExpirationWarning({ rules }: Lifecycle): string | null {
  const days = rules
    .filter((rule) => rule.prefix === '' && rule.expirationDays !== '')
    .map((rule) => Number(rule.expirationDays));
  if (days.length === 0) return null;
  const age = formatCount(Math.min(...days), 'day');
  return `A rule has no prefix, so every object in this bucket expires at the age of ${age}, even an existing one.`;
}

/** A valid AllowedOrigin: scheme and host without a path, where "*" is a wildcard. */
const ORIGIN_PATTERN = /^(?:[\w*+.-]+:\/\/[^/]+|\*[^/]*)$/;

const METHOD_GROUPS = [
  ['Read (GET, HEAD)', ['GET', 'HEAD']],
  ['Upload (PUT, POST)', ['PUT', 'POST']],
  ['Delete (DELETE)', ['DELETE']],
] as const;

export function CorsForm({ bucket }: { readonly bucket: string }): JSX.Element {
  const { value, error } = useRead(['bucket-cors', bucket], (signal) => getCors(bucket, signal));
  const withMethods = (rule: CorsRule, methods: readonly string[], isAllowed: boolean): CorsRule => {
    const otherMethods = rule.methods.filter((method) => !methods.includes(method));
    return { ...rule, methods: isAllowed ? [...otherMethods, ...methods] : otherMethods };
  };
  return (
    <details>
      <summary>Cross-origin resource sharing (CORS)</summary>
      <p class="muted">Allows web pages from these origins to access the bucket. Requests must still be authorized.</p>
      <ReadStatus value={value} error={error} />
      {value !== null && (
        <RulesForm
          initial={value}
          load={() => getCors(bucket)}
          newRule={NEW_CORS_RULE}
          save={async ({ rules, storedConfig }) => {
            if (rules.some(({ methods }) => methods.length === 0))
              throw new Error('Select at least one method for each rule.');
            const invalidOrigin = rules.flatMap(parseOrigins).find((origin) => !ORIGIN_PATTERN.test(origin));
            if (invalidOrigin !== undefined)
              throw new Error(
                `Invalid origin “${invalidOrigin}”. Use a scheme and host without a path, or * for all origins.`,
              );
            await setCors(bucket, { rules, storedConfig });
          }}
          renderFields={(rule, update) => (
            <>
              <Field
                label="Allowed origins"
                required
                placeholder="https://app.example.com"
                hint="Separate origins with spaces or commas. Use * for all origins."
                value={rule.origins}
                onInput={(event) => update({ ...rule, origins: event.currentTarget.value })}
              />
              {METHOD_GROUPS.map(([text, methods]) => (
                <label key={text} class="check inline">
                  <input
                    type="checkbox"
                    checked={methods.some((method) => rule.methods.includes(method))}
                    onChange={(event) => update(withMethods(rule, methods, event.currentTarget.checked))}
                  />
                  {text}
                </label>
              ))}
              {rule.extraXml !== CORS_DEFAULTS && (
                <p class="muted">This rule has additional settings, which are left unchanged.</p>
              )}
            </>
          )}
        />
      )}
    </details>
  );
}

const EVENT_GROUPS = [
  ['Object created', 's3:ObjectCreated:*'],
  ['Object deleted', 's3:ObjectRemoved:*'],
  ['Object expired', 's3:LifecycleExpiration:*'],
  ['Tags changed', 's3:ObjectTagging:*'],
] as const;
const NEW_NOTIFICATION_RULE: NotificationRule = {
  id: '',
  webhook: '',
  events: ['s3:ObjectCreated:*'],
  prefix: '',
  suffix: '',
};

export function NotificationsForm({ bucket }: { readonly bucket: string }): JSX.Element {
  const { value, error } = useRead(['bucket-notifications', bucket], (signal) => getNotifications(bucket, signal));
  return (
    <details>
      <summary>Event notifications</summary>
      <p class="muted">
        Sends changes to a webhook or broker. Removing the last rule of a target discards its undelivered events.
      </p>
      <ReadStatus value={value} error={error} />
      {value !== null && (
        <RulesForm
          initial={value}
          load={() => getNotifications(bucket)}
          newRule={NEW_NOTIFICATION_RULE}
          save={async (draft) => {
            if (draft.rules.some(({ events }) => events.length === 0))
              throw new Error('Select at least one event for each rule.');
            await setNotifications(bucket, draft);
          }}
          renderFields={renderNotificationFields}
        />
      )}
    </details>
  );
}

function renderNotificationFields(rule: NotificationRule, update: (rule: NotificationRule) => void): JSX.Element {
  const otherEvents = rule.events.filter((name) => !EVENT_GROUPS.some(([, group]) => group === name));
  const setEvent = (name: string, isSelected: boolean): void =>
    update({ ...rule, events: isSelected ? [...rule.events, name] : rule.events.filter((other) => other !== name) });
  return (
    <>
      <Field
        label="Webhook"
        required
        hint="The name that an administrator registered with “dht webhook add”, or a broker such as events:kafka."
        value={rule.webhook}
        onInput={(event) => update({ ...rule, webhook: event.currentTarget.value })}
      />
      {(['prefix', 'suffix'] as const).map((name) => (
        <Field
          key={name}
          label={`Key ${name}`}
          placeholder="any"
          value={rule[name]}
          onInput={(event) => update({ ...rule, [name]: event.currentTarget.value })}
        />
      ))}
      {[...EVENT_GROUPS, ...otherEvents.map((name) => [name, name] as const)].map(([text, name]) => (
        <label key={name} class="check inline">
          <input
            type="checkbox"
            checked={rule.events.includes(name)}
            onChange={(event) => setEvent(name, event.currentTarget.checked)}
          />
          {text}
        </label>
      ))}
    </>
  );
}

/** Editable list of rules that are saved as one configuration. */
export function RulesForm<T, Loaded extends LoadedRules<T>>({
  initial,
  load,
  newRule,
  save,
  renderFields,
  renderHeader,
  getWarning,
}: {
  readonly initial: Loaded;
  readonly load: () => Promise<Loaded>;
  /** Initial values of a new rule. */
  readonly newRule: T;
  readonly save: (draft: Loaded) => Promise<void>;
  readonly renderFields: (rule: T, update: (rule: T) => void) => JSX.Element;
  /** Renders what precedes the rules. */
  readonly renderHeader?: (draft: Loaded, update: (draft: Loaded) => void) => ComponentChildren;
  readonly getWarning?: (draft: Loaded) => string | null;
}): JSX.Element {
  const [draft, setDraft] = useState(initial);
  const { rules } = draft;
  const setRules = (next: readonly T[]): void => setDraft({ ...draft, rules: next });
  const submit = async (): Promise<void> => {
    await save(draft);
    // The save has succeeded even if this reload fails. In that case the next save is rejected as stale.
    setDraft(await load().catch(() => draft));
  };
  return (
    <ActionForm action={submit} getWarning={() => getWarning?.(draft) ?? null} label="Save" doneText="Saved.">
      {renderHeader?.(draft, setDraft)}
      {rules.map((rule, i) => (
        <fieldset key={i}>
          <legend>Rule {i + 1}</legend>
          {renderFields(rule, (updatedRule) =>
            setRules(rules.map((existing, index) => (index === i ? updatedRule : existing))),
          )}
          <div class="actions">
            <button type="button" class="danger" onClick={() => setRules(rules.filter((_, index) => index !== i))}>
              Remove
            </button>
          </div>
        </fieldset>
      ))}
      <button type="button" onClick={() => setRules([...rules, newRule])}>
        Add rule
      </button>
    </ActionForm>
  );
}
