/**
 * Seals the secrets of access keys: a signature can only be checked by who knows the secret itself, so a digest isn't
 * enough. They lie in the ring under AES-256-GCM with a random key, and that key under one that is derived from the
 * cluster secret. So a new cluster secret costs no access key: while both are in use, a node seals the random key anew.
 */
import { createCipheriv, createDecipheriv } from 'node:crypto';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import type { Documents } from '../documents/documents.ts';
import { VAULT_NAME } from '../documents/reserved-names.ts';
import type { Random } from '../../common/ports/random.ts';

const ALGORITHM = 'aes-256-gcm';
const KEY_BYTES = 32;
const IV_BYTES = 12;
const TAG_BYTES = 16;

export interface VaultDeps {
  readonly documents: Documents;
  readonly random: Random;
  /** Derived from the cluster secrets in use, the active one first; 32 bytes each. Empty: there is none. */
  readonly sealingKeys: () => readonly Buffer[];
}

export class Vault {
  readonly #deps: VaultDeps;
  #opening: Promise<Buffer> | null = null;

  constructor(deps: VaultDeps) {
    this.#deps = deps;
  }

  /** Takes over a new cluster secret while the earlier one is known too. */
  async prepare(): Promise<void> {
    if ((await this.#deps.documents.read(VAULT_NAME)) !== null) await this.#key();
  }

  /** `about`: what the text belongs to; it can only be opened as that. */
  async seal(text: string, about: string): Promise<string> {
    return seal(await this.#key(), Buffer.from(text), about, this.#deps.random).toString('base64');
  }

  /** Rejects with DHT_ERR_DATA_DAMAGED when it was sealed by another vault or for something else. */
  async open(sealed: string, about: string): Promise<string> {
    const text = open(await this.#key(), Buffer.from(sealed, 'base64'), about);
    if (text === null) throw new DhtError('DHT_ERR_DATA_DAMAGED', `the secret of ${about} can't be opened`);
    return text.toString('utf8');
  }

  #key(): Promise<Buffer> {
    this.#opening ??= this.#read().catch((error: unknown) => {
      this.#opening = null;
      throw error;
    });
    return this.#opening;
  }

  async #read(): Promise<Buffer> {
    const { documents, random, sealingKeys } = this.#deps;
    const [present, ...earlier] = sealingKeys();
    if (present === undefined)
      throw new DhtError(
        'DHT_ERR_SECRET_NEEDED',
        'access keys and encryption by the service need a secret: set --cluster-secret-file on each node',
      );
    for (;;) {
      const document = await documents.read(VAULT_NAME);
      if (document === null) {
        const key = Buffer.from(random.hex(KEY_BYTES), 'hex');
        const sealed = seal(present, key, VAULT_NAME, random).toString('base64');
        if (await documents.write(VAULT_NAME, { key: sealed }, { kind: 'absent' })) return key;
        continue;
      }
      const sealed = Buffer.from(String((document.value as { readonly key?: unknown }).key), 'base64');
      const key = open(present, sealed, VAULT_NAME);
      if (key !== null) return key;
      for (const secret of earlier) {
        const found = open(secret, sealed, VAULT_NAME);
        if (found === null) continue;
        const value = { key: seal(present, found, VAULT_NAME, random).toString('base64') };
        await documents.write(VAULT_NAME, value, { kind: 'version', versions: [document.version] });
        return found;
      }
      throw new DhtError(
        'DHT_ERR_SECRET_NEEDED',
        'the keys are sealed under an earlier secret: add it as the second line of --cluster-secret-file once',
      );
    }
  }
}

/** Random start, tag, and the sealed bytes. */
function seal(key: Buffer, bytes: Buffer, about: string, random: Random): Buffer {
  const iv = Buffer.from(random.hex(IV_BYTES), 'hex');
  const cipher = createCipheriv(ALGORITHM, key, iv).setAAD(Buffer.from(about));
  const sealed = Buffer.concat([cipher.update(bytes), cipher.final()]);
  return Buffer.concat([iv, cipher.getAuthTag(), sealed]);
}

function open(key: Buffer, sealed: Buffer, about: string): Buffer | null {
  if (sealed.length < IV_BYTES + TAG_BYTES) return null;
  const decipher = createDecipheriv(ALGORITHM, key, sealed.subarray(0, IV_BYTES), { authTagLength: TAG_BYTES })
    .setAAD(Buffer.from(about))
    .setAuthTag(sealed.subarray(IV_BYTES, IV_BYTES + TAG_BYTES));
  try {
    return Buffer.concat([decipher.update(sealed.subarray(IV_BYTES + TAG_BYTES)), decipher.final()]);
  } catch {
    return null;
  }
}
