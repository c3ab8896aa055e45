export interface Argon2Parameters {
  readonly password: string;
  readonly salt: Buffer;
  readonly memoryKiB: number;
  readonly passes: number;
  readonly lanes: number;
  readonly keyBytes: number;
}

/** Computes Argon2id (RFC 9106) off the main thread. */
export type DeriveArgon2Key = (parameters: Argon2Parameters) => Promise<Buffer>;
