/** The cryptography and protocol messages of OpenID Connect. They need WebCrypto, which runs on the thread pool. */
import type { JsonObject } from '../domain/http/json-values.ts';
import type { HttpClientRequest, HttpClientResponse } from './http-client.ts';

/** A client of a provider, and the secrets of one authorization code flow. */
export interface CodeFlow {
  /** The provider's discovery document. The caller has checked its URLs. */
  readonly metadata: JsonObject & { readonly issuer: string };
  readonly clientId: string;
  readonly redirectUri: string;
  readonly state: string;
  readonly nonce: string;
  readonly codeVerifier: string;
}

export interface CodeRedemption extends CodeFlow {
  /** The query string with which the provider redirected the browser. */
  readonly query: string;
  /** Must add the client's credentials to a POST, which is the token request. */
  readonly send: (request: Omit<HttpClientRequest, 'idleTimeoutMs'>) => Promise<HttpClientResponse>;
}

export interface RedeemedCode {
  /** Its nonce has been checked, but not its signature. */
  readonly idToken: string;
  /** Rejects unless the response is about `subject`. */
  fetchUserInfo(subject: string): Promise<JsonObject>;
}

/** Error messages contain no secrets and are suitable for users. */
export interface OpenIdProtocol {
  /** Checks only the signature of a compact JWS, against the public keys of a JWK Set. */
  verifySignature(token: string, keys: readonly JsonObject[]): Promise<'valid' | 'invalid' | 'unknown-key'>;
  buildAuthorizationUrl(flow: CodeFlow, scopes: readonly string[]): Promise<string>;
  /** Rejects with the error of `send`, if there is one. */
  redeemCode(redemption: CodeRedemption): Promise<RedeemedCode>;
}
