/**
 * Settings of earlier releases. A node that is given one refuses to start, because ignoring it could leave the node
 * without the protection that the operator expects.
 */

/** The replacement of each removed flag. Its variable is named as usual: --users-file is DHT_USERS_FILE. */
const REPLACEMENTS: Readonly<Record<string, string>> = {
  '--gateway-tokens-file':
    'set a root key with --root-key-file or DHT_ROOT_ACCESS_KEY and DHT_ROOT_SECRET_KEY, and create an access key ' +
    'for each client with "dht user add". Run release 0.4.0 first; see docs/operations/upgrade.md',
  '--kubernetes-tokens': 'the nodes use the "rootKey" entry of --kubernetes-secret, which they generate by default',
  '--users-file':
    'declare users in --declaration-file; the users and keys that it created remain. See docs/guides/declarations.md',
};

/**
 * @param name - A flag with its dashes, or an environment variable.
 * @returns An error message that names the replacement, or null if no such setting was removed.
 */
export function describeRemovedSetting(name: string): string | null {
  const flag = name.startsWith('DHT_') ? `--${name.slice('DHT_'.length).toLowerCase().replaceAll('_', '-')}` : name;
  return Object.hasOwn(REPLACEMENTS, flag) ? `${name} has been removed: ${REPLACEMENTS[flag] ?? ''}` : null;
}
