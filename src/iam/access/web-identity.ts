/** The subject of an OpenID Connect provider's tokens. A user lists those that may assume it as a role. */
export interface WebIdentity {
  /** A name in --oidc-providers-file. */
  readonly provider: string;
  /** The `sub` claim, compared exactly. */
  readonly subject: string;
}

export function isSameWebIdentity(a: WebIdentity, b: WebIdentity): boolean {
  return a.provider === b.provider && a.subject === b.subject;
}
