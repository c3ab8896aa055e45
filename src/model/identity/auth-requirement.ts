/**
 * Tracks whether the cluster requires authentication. A node that is configured with a root access key stores this
 * requirement in the cluster, so that nodes without a root key also reject unauthenticated requests.
 */
import type { Documents } from '../documents/documents.ts';
import { AUTH_REQUIRED_NAME } from '../documents/reserved-names.ts';

export class AuthRequirement {
  readonly #documents: Documents;
  #isRequired: boolean | null = null;
  #pendingRefresh: Promise<void> | null = null;

  constructor(documents: Documents) {
    this.#documents = documents;
  }

  /** Null until the first successful read. */
  get isRequired(): boolean | null {
    return this.#isRequired;
  }

  /**
   * Permanently enables authentication. Safe to retry after a failure.
   *
   * @param publishKey - Publishes the new root key and revokes the previous key. The previous ID stays stored until
   *   this succeeds.
   * @throws DhtError, or any error from `publishKey`.
   */
  async enable(rootKeyId: string, publishKey: (previousId: string | null) => Promise<void>): Promise<void> {
    const existing = await this.#documents.read(AUTH_REQUIRED_NAME);
    // Both writes revoke access, so a full disk must accept them.
    const options = { freesSpace: true };
    if (existing === null) await this.#documents.write(AUTH_REQUIRED_NAME, {}, { kind: 'absent' }, options);
    this.#isRequired = true;
    const { root = null } = (existing?.value ?? {}) as { readonly root?: string };
    await publishKey(root);
    if (root !== rootKeyId)
      await this.#documents.write(AUTH_REQUIRED_NAME, { root: rootKeyId }, { kind: 'none' }, options);
  }

  /**
   * Rereads the setting. Concurrent callers share one read.
   *
   * @throws DhtError if no quorum is available.
   */
  refresh(): Promise<void> {
    this.#pendingRefresh ??= this.#read().finally(() => {
      this.#pendingRefresh = null;
    });
    return this.#pendingRefresh;
  }

  async #read(): Promise<void> {
    const document = await this.#documents.read(AUTH_REQUIRED_NAME);
    // The record is never deleted, so it can only have been lost, in a recovery from an older copy.
    this.#isRequired = document !== null || this.#isRequired === true;
  }
}
