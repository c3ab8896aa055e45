/** Assembles the keyring and the services that depend on it. */
import type { Clock } from '../../common/ports/clock.ts';
import { Keyring, type KeyringDeps } from '../../iam/identity/keyring.ts';
import { KeyringCiphers } from './ciphers.ts';
import type { ExternalKey } from './external-key.ts';
import { KmsKeys } from './kms-keys.ts';
import type { Ciphers } from './object-cipher.ts';

export interface EncryptionServices {
  readonly keyring: Keyring;
  readonly kmsKeys: KmsKeys;
  readonly ciphers: Ciphers;
}

export function createEncryptionServices(
  deps: KeyringDeps & { readonly clock: Clock; readonly externalKey?: ExternalKey | undefined },
): EncryptionServices {
  const keyring = new Keyring(deps);
  const kmsKeys = new KmsKeys({ ...deps, keyring });
  return { keyring, kmsKeys, ciphers: new KeyringCiphers({ ...deps, keyring, kmsKeys }) };
}
