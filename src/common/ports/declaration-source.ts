/** The deployment that distributes the declaration file. A node's copy can lag behind it, so no method may cache. */
export interface DeclarationSource {
  /**
   * Returns the SHA-256 of the current file in hex, or null if the deployment publishes none.
   *
   * @throws DhtError if it cannot be read.
   */
  readChecksum(): Promise<string | null>;
  /**
   * Returns the secret key in the named Secret, generating it if there is none.
   *
   * @throws DhtError DHT_ERR_CONFLICT if the Secret is inaccessible, or was not created for this access key.
   */
  ensureSecretKey(secretName: string, accessKey: string): Promise<string>;
}
