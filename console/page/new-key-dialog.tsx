/**
 * Shows a new access key. The dialog is mounted outside the signed-in page, because the first key of an open cluster
 * enables authentication, which replaces that page with the sign-in form before the user has copied the secret key.
 */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { NewKeyJson as NewKey } from '../../src/common/domain/http/identity-types.ts';
import { isFederatedName } from '../../src/common/domain/identity/identity-names.ts';
import { formatDate } from './formats.ts';
import { CopyField, Dialog } from './widgets.tsx';

let addKey: (key: NewKey) => void = () => undefined;

export function showNewKey(key: NewKey): void {
  addKey(key);
}

export function NewKeyDialog(): JSX.Element | null {
  // Several requests can be in flight, and the second result must not replace the first secret.
  const [keys, setKeys] = useState<readonly NewKey[]>([]);
  addKey = (added) => setKeys((shown) => [...shown, added]);
  const [key] = keys;
  return key === undefined ? null : (
    <Dialog key={key.accessKey} title="New access key" onClose={() => setKeys((shown) => shown.slice(1))}>
      <p data-unsaved>The secret key is shown only once. Store it securely.</p>
      {!isFederatedName(key.user) && <p>User: {key.user}</p>}
      {key.expires !== undefined && <p>The key expires {formatDate(key.expires)}.</p>}
      <CopyField label="Access key" text={key.accessKey} />
      <CopyField label="Secret key" text={key.secretKey} />
    </Dialog>
  );
}
