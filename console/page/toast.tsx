/** Toast notifications, with an optional Undo button. An error stays until it is closed. */
import type { JSX } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { formatError } from './api.ts';
import { useChange } from './data.ts';
import { Icon } from './widgets.tsx';

interface Toast {
  readonly text: string;
  readonly undo: (() => Promise<void>) | null;
  readonly isError: boolean;
}

/** Long enough to read the message and click Undo. */
const TOAST_DURATION_MS = 12_000;
const MAX_ERRORS = 3;

/** The page's region, then that of each open dialog. A modal dialog makes everything outside it inert. */
const regions: ((update: (toasts: readonly Toast[]) => readonly Toast[]) => void)[] = [];

/** Keeps the latest errors, and the latest other message, so that neither kind hides the other. */
function add(toast: Toast): void {
  regions.at(-1)?.((shown) => {
    const toasts = [...shown.filter(({ text }) => text !== toast.text), toast];
    const errors = toasts.filter(({ isError }) => isError).slice(-MAX_ERRORS);
    return [...errors, ...toasts.filter(({ isError }) => !isError).slice(-1)];
  });
}

export function showToast(text: string, undo: Toast['undo'] = null): void {
  add({ text, undo, isError: false });
}

/** Reports a failure that has no form to display it. */
export function showErrorToast(error: unknown): void {
  add({ text: formatError(error), undo: null, isError: true });
}

/** Hides the toasts with this text, or all of them. */
export function hideToasts(text?: string): void {
  for (const update of regions) update((shown) => shown.filter((toast) => text !== undefined && toast.text !== text));
}

export function ToastRegion(): JSX.Element {
  const [toasts, setToasts] = useState<readonly Toast[]>([]);
  // A dialog may close before it has rendered its last toast.
  const latest = useRef(toasts);
  const update: (typeof regions)[number] = (change) => setToasts((latest.current = change(latest.current)));
  useLayoutEffect(() => {
    regions.push(update);
    return () => {
      regions.splice(regions.indexOf(update), 1);
      latest.current.forEach(add);
    };
  }, []);
  return (
    <div class="toasts" aria-live="polite">
      {toasts.map((toast) => (
        <ToastView key={toast} toast={toast} onClose={() => update((shown) => shown.filter((it) => it !== toast))} />
      ))}
    </div>
  );
}

function ToastView({ toast, onClose }: { readonly toast: Toast; readonly onClose: () => void }): JSX.Element {
  const undo = useChange(async () => {
    await toast.undo?.();
    onClose();
  });
  useEffect(() => {
    if (toast.isError || undo.isRunning) return;
    const timer = setTimeout(onClose, TOAST_DURATION_MS);
    return () => clearTimeout(timer);
  }, [undo.isRunning]);
  return (
    <div class="toast" role={toast.isError ? 'alert' : 'status'}>
      <span class={toast.isError ? 'bad' : ''}>{toast.text}</span>
      {toast.undo !== null && (
        <button type="button" disabled={undo.isRunning} onClick={() => undo.run()}>
          Undo
        </button>
      )}
      <button type="button" class="plain" aria-label="Close" onClick={onClose}>
        <Icon name="close" />
      </button>
    </div>
  );
}
