/**
 * Interprets the `tokens` entry that release 0.3.0 left in the Secret: one `name:token` per line, or "anonymous". The
 * chart makes the same checks before an upgrade changes anything (charts/dht/templates/_upgrade.tpl).
 */
import { DhtError } from '../../common/domain/error-catalog.ts';

/** A token of more than 128 characters is not a valid secret key. */
const FIRST_TOKEN = /^first[ \t]*:[ \t]*([!-~]{16,128})$/;
const GUIDE = 'docs/operations/kubernetes.md#upgrading-from-030';

/**
 * Returns the token named "first" as ACCESS_KEY:SECRET_KEY, or null if there are no tokens.
 *
 * @param hasRootKey - Whether a root key is already set, so that the operator expects authentication.
 * @throws DhtError DHT_ERR_SETTING_INVALID if the upgrade would lock clients out. The message contains no token.
 */
export function parseLegacyTokens(tokens: string | null, hasRootKey: boolean): string | null {
  if (tokens === null || (tokens === 'anonymous' && hasRootKey)) return null;
  const token = FIRST_TOKEN.exec(tokens)?.[1];
  if (token !== undefined) return `first:${token}`;
  throw new DhtError(
    'DHT_ERR_SETTING_INVALID',
    tokens === 'anonymous'
      ? 'The Kubernetes Secret disables authentication with "tokens: anonymous", which is no longer supported. Set ' +
          'gateway.auth.anonymous=true (--anonymous), or remove the "tokens" entry to get a generated root key; see ' +
          GUIDE
      : 'The Kubernetes Secret has gateway tokens that would stop working. Access keys have replaced them, and only ' +
          'a single token named "first" is kept, as the root key. Give the other clients access keys through a pod ' +
          `of release 0.3.0, and then remove their lines from the "tokens" entry; see ${GUIDE}`,
  );
}
