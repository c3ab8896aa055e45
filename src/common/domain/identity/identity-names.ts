/** Valid names of policies, groups and web identities, and reserved ones. */

/** Of a policy or group. Excludes "," and "/", which separate names in lists and paths. */
export const RECORD_NAME = /^\w[\w+=.@:-]{0,127}$/;
export const RECORD_NAME_RULE = '1 to 128 letters, digits and _ + = . @ : -, starting with a letter, digit or _';
export const PROVIDER_NAME = /^[a-z0-9][a-z0-9-]{0,31}$/;
/** OpenID Connect allows 255 ASCII characters. */
export const SUBJECT = /^[^\p{C}]{1,255}$/u;
/** The canonical ID of a federated user: the provider and the SHA-256 of the subject. */
export const FEDERATED_USER_ID = /^[a-z0-9-]+:[\da-f]{64}$/;
/** Selects every federated user in a listing of access keys. */
export const ALL_FEDERATED_USERS = '*:*';
/** The access key ID whose secret is the operator token. No other can have a colon. */
export const OPERATOR_KEY_ID = 'dht:operator';

/** Every name and ID of a federated user contains ":", which those of a stored user cannot. */
export function isFederatedName(name: string): boolean {
  return name.includes(':');
}
