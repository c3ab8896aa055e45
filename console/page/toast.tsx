/** Toast notifications, with an optional Undo button. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { formatError } from './api.ts';
import { Icon } from './widgets.tsx';

interface Toast {
  readonly text: string;
  readonly undo: (() => Promise<void>) | null;
}

/** Long enough to read the message and click Undo. */
const TOAST_DURATION_MS = 12_000;

let setCurrentToast: (toast: Toast | null) => void = () => undefined;

export function showToast(text: string, undo: Toast['undo'] = null): void {
  setCurrentToast({ text, undo });
}

/** Reports the failure of a background action that has no form to display the error. */
export function showErrorToast(error: unknown): void {
  showToast(formatError(error));
}

export function ToastRegion(): JSX.Element {
  const [toast, setToast] = useState<Toast | null>(null);
  setCurrentToast = setToast;
  useEffect(() => {
    const timer = setTimeout(() => setToast(null), TOAST_DURATION_MS);
    return () => clearTimeout(timer);
  }, [toast]);
  const undo = (): void => {
    setToast(null);
    toast?.undo?.().catch(showErrorToast);
  };
  return (
    <div role="status">
      {toast !== null && (
        <div class="toast">
          <span>{toast.text}</span>
          {toast.undo !== null && (
            <button type="button" onClick={undo}>
              Undo
            </button>
          )}
          <button type="button" class="plain" aria-label="Close" onClick={() => setToast(null)}>
            <Icon name="close" />
          </button>
        </div>
      )}
    </div>
  );
}
