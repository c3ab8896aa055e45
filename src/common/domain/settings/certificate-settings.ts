/** The paths of a PEM certificate chain and of its private key. */
export interface KeyPairFiles {
  readonly certFile: string;
  readonly keyFile: string;
}

/** What a certificate directory provides besides the default key pair. */
export interface CertificateSettings {
  readonly directory: string;
  /** Served to the clients that ask for one of their names. */
  readonly namedPairs: readonly KeyPairFiles[];
  /** PEM certificates that outgoing connections trust. */
  readonly authorities: readonly string[];
}
