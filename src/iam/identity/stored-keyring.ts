/**
 * The stored form of the keyring, and its transitions. Does no I/O.
 *
 * During a rotation the master key is wrapped with both cluster secrets, so that dropping either one loses nothing. A
 * rotation only moves forward: a node with an outdated secret file can neither remove the newer secret nor bring back a
 * revoked one. A revoked secret still unwraps the keyring on an old drive, so the master key is then replaced too.
 *
 * @see docs/guides/encryption.md#the-keys
 */
import type { Random } from '../../common/ports/random.ts';
import { deriveKey, unwrap, wrap } from './key-wrapping.ts';

const FINGERPRINT_BYTES = 16;
const KEY_ID_LENGTH = 8;
/** The associated data of a wrapped master key. Stored keyrings depend on it. */
const MASTER_KEY_CONTEXT = '\0vault';
/** Occurs in neither base64 nor hex. */
const KEY_ID_SEPARATOR = '~';

/** What the first master key protects is stored without a key ID. */
export const FIRST_KEY_ID = '';

export interface MasterKey {
  readonly id: string;
  readonly key: Buffer;
}

/** The current master key, followed by those that only decrypt. */
export type MasterKeys = readonly [MasterKey, ...MasterKey[]];

/** All property names are part of the stored format, and of the configuration file. */
export interface WrappedKeys {
  /** The current master key, wrapped with the older secret. */
  readonly key: string;
  /** The same, wrapped with the newer secret, during a rotation. */
  readonly secondKey?: string;
  /** Absent for the first master key. */
  readonly masterKeyId?: string;
  /** The earlier master keys, wrapped with the current one. */
  readonly previous?: readonly { readonly id: string; readonly key: string }[];
}

/** All property names are part of the stored format. */
export interface StoredKeyring extends WrappedKeys {
  /** The fingerprint of the older secret, during a rotation. The node that revokes that secret no longer has it. */
  readonly keyId?: string;
  /** Both secrets were added at once. Until one is revoked, the first line that a node last had counts as newer. */
  readonly isOrderAssumed?: boolean;
  /** The fingerprints of the secrets that rotations have replaced. */
  readonly revoked?: readonly string[];
  /** A replaced secret has wrapped the current master key. */
  readonly isExposed?: boolean;
  /** No drive is to keep the cluster secret in plaintext. */
  readonly isProtected?: boolean;
  /** The master keys whose cluster secret was lost. They are restored if it is found. */
  readonly abandoned?: readonly WrappedKeys[];
}

type KeyringState = Omit<StoredKeyring, keyof WrappedKeys | 'keyId'>;

/** A keyring in plaintext. */
export interface KeyringPlan extends KeyringState {
  readonly masterKeys: MasterKeys;
  /** The older one first. */
  readonly wrappingKeys: readonly Buffer[];
}

/** Names the master key in a ciphertext or MAC. */
export function appendKeyId(text: string, keyId: string): string {
  return keyId === FIRST_KEY_ID ? text : text + KEY_ID_SEPARATOR + keyId;
}

/** Reverses `appendKeyId`. */
export function splitKeyId(tagged: string): { readonly text: string; readonly keyId: string } {
  const [text = '', keyId = FIRST_KEY_ID] = tagged.split(KEY_ID_SEPARATOR);
  return { text, keyId };
}

export function wrapKeys(
  [current, ...older]: MasterKeys,
  wrappingKeys: readonly Buffer[],
  random: Random,
): WrappedKeys {
  const [key = '', secondKey] = wrappingKeys.map((each) => wrap(each, current.key, MASTER_KEY_CONTEXT, random));
  const previous = older.map((it) => ({ ...it, key: wrap(current.key, it.key, MASTER_KEY_CONTEXT + it.id, random) }));
  return {
    key,
    ...(secondKey !== undefined && { secondKey }),
    ...(current.id !== FIRST_KEY_ID && { masterKeyId: current.id, previous }),
  };
}

/** Returns null if none of the wrapping keys fits. */
export function unwrapKeys(wrapped: WrappedKeys, wrappingKeys: readonly Buffer[]): MasterKeys | null {
  const [current] = listWrappings(wrapped).flatMap((text) =>
    wrappingKeys.map((key) => unwrap(key, text, MASTER_KEY_CONTEXT)).filter((key) => key !== null),
  );
  if (current === undefined) return null;
  const previous = (wrapped.previous ?? []).flatMap(({ id, key: text }) => {
    const key = unwrap(current, text, MASTER_KEY_CONTEXT + id);
    return key === null ? [] : [{ id, key }];
  });
  return [{ id: wrapped.masterKeyId ?? FIRST_KEY_ID, key: current }, ...previous];
}

export function buildKeyring({ masterKeys, wrappingKeys, ...state }: KeyringPlan, random: Random): StoredKeyring {
  const [older, newer] = wrappingKeys;
  const keyId = older && newer && { keyId: computeFingerprint(older) };
  return { ...wrapKeys(masterKeys, wrappingKeys, random), ...keyId, ...state };
}

/**
 * Two lines do not show which secret is newer, but the first one is by the time a rotation revokes the other.
 *
 * @param configured - The wrapping keys of the node's secrets, the active one first.
 */
export function planFirstWrap(masterKeys: MasterKeys, configured: readonly Buffer[]): KeyringPlan {
  return { masterKeys, wrappingKeys: configured.toReversed(), ...(configured.length > 1 && { isOrderAssumed: true }) };
}

/** Adds or revokes a secret, for a node whose active one is not revoked. Returns null if nothing changes. */
export function planRotation(
  stored: StoredKeyring,
  masterKeys: MasterKeys,
  configured: readonly Buffer[],
): KeyringPlan | null {
  const state = getState(stored);
  const keys = configured.filter((key) => !isWrappingKeyRevoked(stored, key));
  const [older, newer] = findWrappingKeys(stored, keys);
  const kept = [...new Set([older, newer])].filter((key) => key !== undefined);
  const added = keys.filter((key) => !kept.some((other) => other.equals(key)));
  const isSwapped = stored.isOrderAssumed === true && kept.length === 2 && older === keys[0];
  if (isSwapped) return { ...state, ...planFirstWrap(masterKeys, keys) };
  if (older !== undefined && added.length === 0) return null;
  const plan = kept.length === 0 ? planFirstWrap(masterKeys, added) : { masterKeys, wrappingKeys: [...kept, ...added] };
  if (older !== undefined) return { ...state, ...plan };
  return { ...state, ...plan, revoked: state.revoked.concat(stored.keyId ?? []), isExposed: true };
}

/**
 * Replaces an exposed master key. Returns null if it is not exposed, or if the node lacks one of the keyring's secrets.
 *
 * The new key is derived from the new secret instead of being random. A recovery or a restore that brings back the
 * previous keyring therefore arrives at the same key, and the objects that were written in between stay readable.
 */
export function planKeyReplacement(
  stored: StoredKeyring,
  masterKeys: MasterKeys,
  configured: readonly Buffer[],
): KeyringPlan | null {
  const wrappingKeys = findWrappingKeys(stored, configured);
  const [secret] = wrappingKeys;
  if (stored.isExposed !== true || secret === undefined || !wrappingKeys.every((key) => key !== undefined)) return null;
  const next = toLaterKey(deriveKey(secret, 'next master key', masterKeys[0].key.toString('hex')));
  const { isOrderAssumed = false } = stored;
  return { ...getState(stored), isOrderAssumed, isExposed: false, wrappingKeys, masterKeys: [next, ...masterKeys] };
}

/** Starts over with a new master key, and keeps those that cannot be unwrapped. */
export function planReset(stored: StoredKeyring, masterKey: Buffer, configured: readonly Buffer[]): KeyringPlan {
  const { abandoned = [], ...lost } = stored;
  const plan = planFirstWrap([toLaterKey(masterKey)], configured);
  return { ...getState(stored), ...plan, isExposed: false, abandoned: [...abandoned, lost] };
}

/** Restores the abandoned keys that the second secret unwraps, and revokes it. Returns null if there are none. */
export function planRestoration(
  stored: StoredKeyring,
  masterKeys: MasterKeys,
  [active, second]: readonly Buffer[],
): KeyringPlan | null {
  const { abandoned = [], ...state } = getState(stored);
  if (active === undefined || second === undefined || findWrappingKeys(stored, [active]).includes(undefined))
    return null;
  const found = abandoned.flatMap((wrapped) => unwrapKeys(wrapped, [second]) ?? []);
  if (found.length === 0) return null;
  return {
    ...state,
    masterKeys: [...masterKeys, ...found],
    wrappingKeys: [active],
    revoked: [...state.revoked, computeFingerprint(second)],
    abandoned: abandoned.filter((wrapped) => unwrapKeys(wrapped, [second]) === null),
  };
}

export function isAbandoned({ abandoned = [] }: StoredKeyring, keyId: string): boolean {
  return abandoned.some(
    ({ masterKeyId = FIRST_KEY_ID, previous = [] }) => masterKeyId === keyId || previous.some(({ id }) => id === keyId),
  );
}

export function isActiveKeyRevoked(stored: StoredKeyring, [active]: readonly Buffer[]): boolean {
  return active !== undefined && isWrappingKeyRevoked(stored, active);
}

export function isWrappingKeyRevoked({ revoked = [] }: StoredKeyring, wrappingKey: Buffer): boolean {
  return revoked.includes(computeFingerprint(wrappingKey));
}

/** Returns 64 hex digits that identify a master key without revealing it. */
export function identifyMasterKey(key: Buffer): string {
  return deriveKey(key, 'key ID').toString('hex');
}

function toLaterKey(key: Buffer): MasterKey {
  return { id: identifyMasterKey(key).slice(0, KEY_ID_LENGTH), key };
}

/** Returns what outlasts a change of the keys. */
function getState(stored: StoredKeyring): KeyringState & { readonly revoked: readonly string[] } {
  const { revoked = [], isExposed, isProtected, abandoned } = stored;
  return {
    revoked,
    ...(isExposed && { isExposed }),
    ...(isProtected && { isProtected }),
    ...(abandoned && { abandoned }),
  };
}

function listWrappings({ key, secondKey }: WrappedKeys): readonly string[] {
  return [key, secondKey].filter((text) => typeof text === 'string');
}

/** Returns the key of each wrapping, the older one first. */
function findWrappingKeys(stored: WrappedKeys, keys: readonly Buffer[]): (Buffer | undefined)[] {
  return listWrappings(stored).map((text) => keys.find((key) => unwrap(key, text, MASTER_KEY_CONTEXT) !== null));
}

function computeFingerprint(key: Buffer): string {
  return deriveKey(key, 'cluster secret fingerprint').toString('hex', 0, FINGERPRINT_BYTES);
}
