/**
 * Passes the root key of `dht server` to the members that lack it in their settings, without leaving it on a drive.
 *
 * A deleted record stays in the log until compaction, so the key is not stored under the master key. Each process
 * publishes an ECDH public key instead, whose private key exists only in its memory, and the nodes that have the root
 * key encrypt it for that. A key that an earlier release has stored is deleted.
 *
 * @see docs/internals/protocol/membership.md#root-key-exchange
 */
import { createECDH } from 'node:crypto';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Random } from '../../common/ports/random.ts';
import { DocumentCache, SETTINGS_CACHE } from '../../documents/document-cache.ts';
import { ifUnchanged, type Documents } from '../../documents/documents.ts';
import { ROOT_KEY_PREFIX } from '../../documents/reserved-names.ts';
import type { AuthRequirement, Members } from './auth-requirement.ts';
import type { Credential, Identities } from './identities.ts';
import { deriveKey, unwrap, wrap } from './key-wrapping.ts';

export interface RootKeyExchangeDeps {
  readonly documents: Documents;
  readonly requirement: AuthRequirement;
  readonly identities: Pick<Identities, 'deleteSharedRootKeys'>;
  readonly clock: Clock;
  readonly random: Random;
  /** The root key in this node's configuration. */
  readonly rootKey: Credential | null;
  /** Whether the command is `dht server`. Other nodes only receive. */
  readonly isSender: boolean;
  readonly getMembers: () => Members;
}

/** One per member. All property names are part of the stored format, and keys are in base64. */
interface ExchangeRecord {
  readonly publicKey: string;
  /** `fingerprint` identifies the root key, as in AuthRecord. */
  readonly reply?: { readonly publicKey: string; readonly fingerprint: string; readonly ciphertext: string };
}

type KeyPair = ReturnType<typeof createECDH>;

const PRIVATE_KEY_BYTES = 32;
const CONTEXT = 'root key';

/** Every method throws DhtError if no quorum is available. */
export class RootKeyExchange {
  readonly #deps: RootKeyExchangeDeps;
  readonly #cache: DocumentCache<{ readonly key: Credential | null; readonly isOwn: boolean }>;
  #keyPair: KeyPair | undefined;
  /** The name of the record that has this process's public key. */
  #published: string | null = null;
  #mayBeStored = true;

  constructor(deps: RootKeyExchangeDeps) {
    this.#deps = deps;
    this.#cache = new DocumentCache(
      deps.documents,
      deps.clock,
      ({ value }) => this.#decrypt(value as ExchangeRecord),
      SETTINGS_CACHE,
    );
  }

  /** Whether this node's settings lack the current root key. */
  get needsKey(): boolean {
    const { rootKey, requirement } = this.#deps;
    return rootKey === null ? requirement.isRequired === true : requirement.isRootKeyRevoked;
  }

  /** Returns the current root key if this node needs it and has received it. */
  async findReceived(): Promise<Credential | null> {
    const name = this.#published;
    if (name === null || !this.needsKey) return null;
    const { key = null, isOwn = false } = (await Promise.resolve(this.#cache.get(name)).catch(ignoreLost)) ?? {};
    if (key !== null && !(await this.#deps.requirement.isRevoked(key, 'current'))) return key;
    this.#cache.invalidate(name);
    // A recovery has lost the record, or brought back an older one.
    if (!isOwn) this.#published = null;
    return null;
  }

  /** Call periodically, after `AuthRequirement.enable`. Does no I/O while all members have the same root key. */
  async reconcile(): Promise<void> {
    const { requirement, identities, rootKey, isSender, getMembers } = this.#deps;
    const { self, all } = getMembers();
    if (this.needsKey || (isSender && all.length > 1)) await this.#publish(ROOT_KEY_PREFIX + self);
    if (!isSender) return;
    // Passing on a received key spares a restarted member the wait for the hosts that have it in their settings.
    const key = this.needsKey ? await this.findReceived() : rootKey;
    const holders = key && requirement.describeHolders(key);
    if (key === null || holders === null) return;
    const recipients = all.filter((name) => name !== self && !holders.includes(name));
    for (const name of recipients) await this.#send(ROOT_KEY_PREFIX + name, key, holders.fingerprint);
    if (key !== rootKey) return;
    // The node was the only member when it started, or has been renamed since.
    if (all.length > 1 && !holders.includes(self)) await requirement.enable(null);
    if (this.#mayBeStored) {
      await identities.deleteSharedRootKeys();
      this.#mayBeStored = false;
    }
  }

  async #publish(name: string): Promise<void> {
    if (this.#published === name) return;
    const record: ExchangeRecord = { publicKey: this.#getKeyPair().getPublicKey('base64') };
    await this.#deps.documents.write(name, record, { kind: 'none' }, { freesSpace: true });
    this.#published = name;
  }

  async #send(name: string, rootKey: Credential, fingerprint: string): Promise<void> {
    const { documents, random } = this.#deps;
    const document = await documents.read(name).catch(ignoreLost);
    if (document === null) return;
    const { publicKey, reply: previous } = document.value as ExchangeRecord;
    if (previous?.fingerprint === fingerprint) return;
    const ciphertext = wrap(this.#agreeOnKey(publicKey), Buffer.from(JSON.stringify(rootKey)), CONTEXT, random);
    const reply = { publicKey: this.#getKeyPair().getPublicKey('base64'), fingerprint, ciphertext };
    await documents.write(name, { publicKey, reply } satisfies ExchangeRecord, ifUnchanged(document));
  }

  #decrypt({ publicKey, reply }: ExchangeRecord): { readonly key: Credential | null; readonly isOwn: boolean } {
    const bytes = reply && unwrap(this.#agreeOnKey(reply.publicKey), reply.ciphertext, CONTEXT);
    const key = bytes ? (JSON.parse(bytes.toString()) as Credential) : null;
    return { key, isOwn: publicKey === this.#getKeyPair().getPublicKey('base64') };
  }

  #agreeOnKey(publicKey: string): Buffer {
    return deriveKey(this.#getKeyPair().computeSecret(publicKey, 'base64'), CONTEXT);
  }

  #getKeyPair(): KeyPair {
    if (this.#keyPair !== undefined) return this.#keyPair;
    const keyPair = createECDH('prime256v1');
    keyPair.setPrivateKey(this.#deps.random.hex(PRIVATE_KEY_BYTES), 'hex');
    return (this.#keyPair = keyPair);
  }
}
