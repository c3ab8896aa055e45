/** Shared UI components and hooks. */
import { createContext, type ComponentChildren, type JSX, type TargetedEvent } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { useChange } from './data.ts';
import { ToastRegion } from './toast.tsx';

/** Whether the user signed in with single sign-on. Such a session cannot make administrative changes. */
export const IsTemporary = createContext(false);

const ICONS = {
  folder: 'M3 6a2 2 0 0 1 2-2h4l2 2h8a2 2 0 0 1 2 2v9a2 2 0 0 1-2 2H5a2 2 0 0 1-2-2z',
  file: 'M6 3h8l4 4v14H6zM14 3v4h4',
  bucket: 'M4 6c0-4 16-4 16 0l-2 13c-.3 2.600-11.700 2.600-12 0zM4 6c0 4 16 4 16 0',
  upload: 'M12 16V5M7 9l5-5 5 5M5 20h14',
  close: 'M6 6l12 12M18 6L6 18',
  pause: 'M9 6v12M15 6v12',
  play: 'M8 5l11 7-11 7z',
  gear: 'M4 7h9M17 7h3M4 17h3M11 17h9M15 5v4M9 15v4',
} as const;

export function Icon({ name }: { readonly name: keyof typeof ICONS }): JSX.Element {
  return (
    <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
      <path d={ICONS[name]} />
    </svg>
  );
}

/**
 * Modal dialog. Focuses its first field on opening and restores focus on closing. A click outside never closes it.
 * While it contains a `data-unsaved` element, such as a draft or a new secret, Escape does not close it either, and the
 * browser asks before a reload.
 */
export function Dialog({
  title,
  onClose,
  children,
  isSidePanel = false,
}: {
  readonly title: string;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
  /** Renders as a full-height side panel. */
  readonly isSidePanel?: boolean;
}): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  useEffect(() => {
    const opener = document.activeElement;
    dialog.current?.showModal();
    dialog.current?.focus();
    return () => {
      if (opener instanceof HTMLElement) opener.focus();
    };
  }, []);
  const [isEscapeRefused, setEscapeRefused] = useState(false);
  const protectUnsaved = (event: Event): void => {
    if (!dialog.current?.querySelector('[data-unsaved]')) return;
    event.preventDefault();
    setEscapeRefused(event.type !== 'beforeunload');
  };
  useLayoutEffect(() => {
    const listeners = new AbortController();
    // Browsers let a page prevent only the first of consecutive `cancel` events. The focus may be outside the dialog.
    addEventListener('keydown', (event) => event.key === 'Escape' && protectUnsaved(event), listeners);
    addEventListener('beforeunload', protectUnsaved, listeners);
    return () => listeners.abort();
  }, []);
  // Runs after every render, because some fields appear only once their data has loaded.
  useEffect(() => {
    if (document.activeElement === dialog.current)
      dialog.current?.querySelector<HTMLElement>('.field input:not(details *)')?.focus();
  });
  return (
    <dialog
      ref={dialog}
      tabIndex={-1}
      class={isSidePanel ? 'side' : ''}
      aria-label={title}
      onCancel={protectUnsaved}
      onClose={onClose}
    >
      <div class="dialog">
        <header>
          <h2>{title}</h2>
          <button type="button" class="plain" aria-label="Close" onClick={() => dialog.current?.close()}>
            <Icon name="close" />
          </button>
        </header>
        {isEscapeRefused && (
          <p class="warn" role="status">
            Escape does not close this dialog while something could be lost. Use the Close button.
          </p>
        )}
        {children}
      </div>
      <ToastRegion />
    </dialog>
  );
}

/** Returns the value of a text field, or "" if it is missing. */
export function getFormValue(fields: FormData, name: string): string {
  const value = fields.get(name);
  return typeof value === 'string' ? value : '';
}

/** Form that runs an async action on submit and displays any error. */
export function ActionForm({
  action,
  label,
  children,
  isDanger = false,
  isReadOnly = false,
  busyText = '',
  doneText = '',
  getWarning,
  onDone,
}: {
  readonly action: (fields: FormData) => Promise<unknown>;
  readonly label: string;
  readonly children?: ComponentChildren;
  readonly isDanger?: boolean;
  /** Disables the fields and omits the submit button. */
  readonly isReadOnly?: boolean;
  /** Status text while the action is running. */
  readonly busyText?: string;
  /** Status text after the action succeeds. */
  readonly doneText?: string;
  /** Returns a warning that the user must acknowledge before the action runs with these values, or null. */
  readonly getWarning?: (fields: FormData) => string | null;
  /** Called after the action succeeds, unless the form has closed: by then, the user is doing something else. */
  readonly onDone?: (fields: FormData) => void;
}): JSX.Element {
  const [warning, setWarning] = useState<string | null>(null);
  const [isEdited, setEdited] = useState(false);
  const form = useRef<HTMLFormElement>(null);
  const submit = async (fields: FormData): Promise<void> => {
    await action(fields);
    setEdited(false);
    if (form.current !== null) onDone?.(fields);
  };
  const { run, reset, error, isDone, isRunning: isBusy } = useChange(submit, true);
  /** The control that submitted the form. It loses the focus while it is disabled. */
  const submitter = useRef<Element | null>(null);
  useEffect(() => {
    if (!isBusy && document.activeElement === document.body && submitter.current instanceof HTMLElement)
      submitter.current.focus();
  }, [isBusy]);
  const onSubmit = (event: TargetedEvent<HTMLFormElement>): void => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget);
    const nextWarning = getWarning?.(fields) ?? null;
    reset();
    // The browser submits a form that shows a warning only once its checkbox is checked.
    if (nextWarning !== null && nextWarning !== warning) return setWarning(nextWarning);
    setWarning(null);
    submitter.current = document.activeElement;
    run(fields);
  };
  const clearDone = (): void => void (isDone && reset());
  // A button that adds, removes or corrects something edits the draft without an `input` event.
  const onClick = ({ target }: Event): void => {
    clearDone();
    if ((target as Element).closest('button[type=button]') !== null) setEdited(true);
  };
  const onInput = ({ target }: Event): void => {
    clearDone();
    setEdited(true);
    if ((target as Element).closest('.warning') === null) setWarning(null);
  };
  if (isReadOnly)
    return (
      <fieldset disabled class="read-only">
        {children}
      </fieldset>
    );
  return (
    <form
      ref={form}
      data-unsaved={isEdited || isBusy || undefined}
      onSubmit={onSubmit}
      onInput={onInput}
      onClickCapture={onClick}
    >
      {/* The result of the action must describe what the fields show. */}
      <fieldset class="fields" role="none" disabled={isBusy}>
        {children}
      </fieldset>
      {warning !== null && (
        <div key={warning} class="warning" role="alert">
          <p>{warning}</p>
          <label class="check">
            <input type="checkbox" required /> I understand
          </label>
        </div>
      )}
      <ErrorMessage text={error} />
      <div class="actions">
        <button type="submit" class={isDanger ? 'danger' : 'primary'} disabled={isBusy} aria-busy={isBusy}>
          {label}
        </button>
        {busyText + doneText !== '' && <span role="status">{isBusy ? busyText : isDone && doneText}</span>}
      </div>
    </form>
  );
}

/** Labeled input. `hint` also sets the title attribute, which browsers show when the value does not match `pattern`. */
export function Field({
  label,
  hint = '',
  ...input
}: { readonly label: string; readonly hint?: string } & JSX.IntrinsicElements['input']): JSX.Element {
  return (
    <label class="field">
      <span>{label}</span>
      <input title={input.pattern === undefined ? undefined : hint} {...input} />
      {hint !== '' && <small>{hint}</small>}
    </label>
  );
}

/** Labeled select. `options` maps values to their labels. */
export function SelectField({
  label,
  options,
  ...select
}: {
  readonly label: string;
  readonly options: Readonly<Record<string, string>>;
} & JSX.IntrinsicElements['select']): JSX.Element {
  return (
    <label class="field">
      <span>{label}</span>
      <select {...select}>
        {Object.entries(options).map(([value, text]) => (
          <option key={value} value={value}>
            {text}
          </option>
        ))}
      </select>
    </label>
  );
}

/** Read-only field with a Copy button. */
export function CopyField({ label, text }: { readonly label: string; readonly text: string }): JSX.Element {
  const [isCopied, setCopied] = useState(false);
  const input = useRef<HTMLInputElement>(null);
  const copy = (): void => {
    input.current?.select();
    // The Clipboard API is available only in secure contexts.
    const copyResult = navigator.clipboard?.writeText(text) ?? Promise.resolve(document.execCommand('copy'));
    void Promise.resolve(copyResult).then(() => setCopied(true));
  };
  return (
    <div class="copy">
      <label class="field">
        <span>{label}</span>
        <input ref={input} readOnly value={text} onFocus={(event) => event.currentTarget.select()} />
      </label>
      <button type="button" onClick={copy}>
        {isCopied ? 'Copied' : 'Copy'}
      </button>
    </div>
  );
}

export function ErrorMessage({ text }: { readonly text: string }): JSX.Element | null {
  return text === '' ? null : (
    <p class="error" role="alert">
      {text}
    </p>
  );
}
