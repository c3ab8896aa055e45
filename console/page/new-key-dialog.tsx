/**
 * Shows a new access key. The dialog is mounted outside the signed-in page, because the first key of an open cluster
 * enables authentication, which replaces that page with the sign-in form before the user has copied the secret key.
 */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { NewKeyJson as NewKey } from '../../src/common/domain/http/identity-types.ts';
import { formatDate } from './formats.ts';
import { CopyField, Dialog } from './widgets.tsx';

let setCurrentKey: (key: NewKey) => void = () => undefined;

export function showNewKey(key: NewKey): void {
  setCurrentKey(key);
}

export function NewKeyDialog(): JSX.Element | null {
  const [key, setKey] = useState<NewKey | null>(null);
  setCurrentKey = setKey;
  return key === null ? null : (
    <Dialog title="New access key" onClose={() => setKey(null)}>
      <p>The secret key is shown only once. Store it securely.</p>
      {key.expires !== undefined && <p>The key expires {formatDate(key.expires)}.</p>}
      <CopyField label="Access key" text={key.accessKey} />
      <CopyField label="Secret key" text={key.secretKey} />
    </Dialog>
  );
}
