/** Why a token or a sign-in is refused. These are the values of the `result` label of dht_oidc_verifications_total. */
export const OIDC_FAILURES = [
  'malformed',
  'algorithm',
  'issuer',
  'signature',
  'audience',
  'expired',
  'claims',
  'unavailable',
  // The provider refused a sign-in, or the identity maps to no user or group.
  'denied',
] as const;

export type OidcFailure = (typeof OIDC_FAILURES)[number];

/** The message is meant for the client, and never contains a token or a secret. */
export class OidcError extends Error {
  override readonly name = 'OidcError';
  readonly reason: OidcFailure;

  constructor(reason: OidcFailure, message: string) {
    super(message);
    this.reason = reason;
  }
}

/** The provider did not respond, or returned a server error. Only then may its last signing keys be used. */
export class OutageError extends OidcError {
  constructor(message: string) {
    super('unavailable', message);
  }
}
