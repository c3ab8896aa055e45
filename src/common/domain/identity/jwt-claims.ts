/** The token claims that policies can name as `jwt:NAME`. They are those that MinIO documents. */

/** Many providers let users change these in their profile. */
const EDITABLE_CLAIMS = [
  ...['preferred_username', 'upn', 'email', 'name', 'given_name', 'family_name', 'middle_name', 'nickname'],
  ...['profile', 'picture', 'website', 'gender', 'birthdate', 'phone_number', 'address'],
];

export const JWT_CLAIMS = ['sub', 'iss', 'aud', 'jti', 'groups', 'scope', 'client_id', ...EDITABLE_CLAIMS];

/** Returns a warning if the JSON text of a policy names a claim that users may be able to edit, or else null. */
export function describeEditableClaims(policy: string): string | null {
  const named = EDITABLE_CLAIMS.map((name) => `jwt:${name}`).filter((key) => RegExp(`${key}\\b`, 'i').test(policy));
  return named.length === 0
    ? null
    : `The policy depends on ${named.join(', ')}. Users who can edit such a claim at the provider can take ` +
        "another user's permissions. Make it read-only and unique there, or use jwt:sub.";
}
