/** Forms for what a bucket deletes by itself, and for which sites may use it. */
import type { ComponentChildren, JSX } from 'preact';
import { useState } from 'preact/hooks';
import {
  CORS_DEFAULTS,
  getCors,
  getLifecycle,
  setCors,
  setLifecycle,
  sitesOf,
  type CorsRule,
  type Lifecycle,
  type LifecycleRule,
  type LoadedRules,
} from './bucket-rules.ts';
import { ActionForm, Field, Trouble, useAnswer } from './widgets.tsx';

const NEW_LIFECYCLE: LifecycleRule = { id: '', prefix: '', files: '', versions: '', uploads: '' };
const NEW_CORS: CorsRule = { sites: '', methods: ['GET', 'HEAD'], others: CORS_DEFAULTS };

export function LifecycleForm({ bucket }: { readonly bucket: string }): JSX.Element {
  const { value, error } = useAnswer(() => getLifecycle(bucket), [bucket]);
  const days = (label: string, count: string, onCount: (count: string) => void): JSX.Element => (
    <Field
      label={label}
      type="number"
      min={1}
      placeholder="never"
      value={count}
      onInput={(event) => onCount(event.currentTarget.value)}
    />
  );
  return (
    <details>
      <summary>Delete automatically</summary>
      <Trouble text={error} />
      {value !== null && (
        <RulesForm<LifecycleRule, Lifecycle>
          initial={value}
          load={() => getLifecycle(bucket)}
          added={NEW_LIFECYCLE}
          save={async (edited) => {
            if (edited.rules.some(({ files, versions, uploads }) => files + versions + uploads === ''))
              throw new Error('Each rule needs a number of days.');
            await setLifecycle(bucket, edited);
          }}
          fields={(rule, change) => (
            <>
              <Field
                label="Folder, or beginning of the names"
                placeholder="all files"
                value={rule.prefix}
                onInput={(event) => change({ ...rule, prefix: event.currentTarget.value })}
              />
              {days('Days until files are deleted', rule.files, (files) => change({ ...rule, files }))}
              {days('Days that old versions are kept', rule.versions, (versions) => change({ ...rule, versions }))}
              {days('Days until unfinished uploads are dropped', rule.uploads, (uploads) =>
                change({ ...rule, uploads }),
              )}
            </>
          )}
        >
          {value.kept.map(({ id }) => (
            <p key={id}>The rule “{id}” stays as it is: it has settings that this form can't show.</p>
          ))}
        </RulesForm>
      )}
    </details>
  );
}

/** What the Origin header of a page can be like, in which "*" stands for any text. */
const SITE = /^(?:[\w*+.-]+:\/\/[^/]+|\*[^/]*)$/;

const PAGES_MAY = [
  ['Read files', ['GET', 'HEAD']],
  ['Upload files', ['PUT', 'POST']],
  ['Delete files', ['DELETE']],
] as const;

export function CorsForm({ bucket }: { readonly bucket: string }): JSX.Element {
  const { value, error } = useAnswer(() => getCors(bucket), [bucket]);
  const withMethods = (rule: CorsRule, methods: readonly string[], isOn: boolean): CorsRule => {
    const others = rule.methods.filter((method) => !methods.includes(method));
    return { ...rule, methods: isOn ? [...others, ...methods] : others };
  };
  return (
    <details>
      <summary>Use by other web sites (CORS)</summary>
      <p class="dim">Pages of these sites may use the bucket. They still need a key or a link.</p>
      <Trouble text={error} />
      {value !== null && (
        <RulesForm
          initial={value}
          load={() => getCors(bucket)}
          added={NEW_CORS}
          save={async ({ rules, stored }) => {
            if (rules.some(({ methods }) => methods.length === 0)) throw new Error('Say what the pages may do.');
            const wrong = rules.flatMap(sitesOf).find((site) => !SITE.test(site));
            if (wrong !== undefined)
              throw new Error(
                `“${wrong}” is no site. Write https:// and its name, without a path, or * for every site.`,
              );
            await setCors(bucket, { rules, stored });
          }}
          fields={(rule, change) => (
            <>
              <Field
                label="Sites"
                required
                placeholder="https://app.example.com"
                hint="Several with spaces between them; * is every site."
                value={rule.sites}
                onInput={(event) => change({ ...rule, sites: event.currentTarget.value })}
              />
              {PAGES_MAY.map(([text, methods]) => (
                <label key={text} class="check inline">
                  <input
                    type="checkbox"
                    checked={methods.some((method) => rule.methods.includes(method))}
                    onChange={(event) => change(withMethods(rule, methods, event.currentTarget.checked))}
                  />
                  {text}
                </label>
              ))}
              {rule.others !== CORS_DEFAULTS && (
                <p class="dim">It has settings that this form can't show; they stay as they are.</p>
              )}
            </>
          )}
        />
      )}
    </details>
  );
}

/** Rules that are saved together. */
function RulesForm<T, Loaded extends LoadedRules<T>>({
  initial,
  load,
  added,
  save,
  fields,
  children,
}: {
  readonly initial: Loaded;
  readonly load: () => Promise<Loaded>;
  /** What a new rule begins with. */
  readonly added: T;
  readonly save: (edited: Loaded) => Promise<void>;
  readonly fields: (rule: T, change: (rule: T) => void) => JSX.Element;
  readonly children?: ComponentChildren;
}): JSX.Element {
  const [edited, setEdited] = useState(initial);
  const { rules } = edited;
  const setRules = (next: readonly T[]): void => setEdited({ ...edited, rules: next });
  const submit = async (): Promise<void> => {
    await save(edited);
    // The save has succeeded even if this fails. The next one is then rejected as stale.
    setEdited(await load().catch(() => edited));
  };
  return (
    <ActionForm action={submit} label="Save" done="Saved.">
      {children}
      {rules.map((rule, i) => (
        <fieldset key={i}>
          <legend>Rule {i + 1}</legend>
          {fields(rule, (changed) => setRules(rules.map((one, at) => (at === i ? changed : one))))}
          <div class="actions">
            <button type="button" class="danger" onClick={() => setRules(rules.filter((_, at) => at !== i))}>
              Remove
            </button>
          </div>
        </fieldset>
      ))}
      <button type="button" onClick={() => setRules([...rules, added])}>
        Add a rule
      </button>
    </ActionForm>
  );
}
