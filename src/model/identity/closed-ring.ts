/**
 * Whether the ring is for people with keys. A node with a root key says so in the ring, so that another one, which was
 * started without any, lets in only who has a key.
 */
import type { Documents } from '../documents/documents.ts';
import { CLOSED_NAME } from '../documents/reserved-names.ts';

export class ClosedRing {
  readonly #documents: Documents;
  #isClosed: boolean | null = null;
  #looking: Promise<void> | null = null;

  constructor(documents: Documents) {
    this.#documents = documents;
  }

  /** Null: nobody has been able to look yet. */
  get isClosed(): boolean | null {
    return this.#isClosed;
  }

  /**
   * Closes it for good. `share` makes the root key known to the ring and ends the earlier one, whose id is remembered
   * until that is done. Rejects with a DhtError, or as `share` does: then call it again.
   */
  async close(rootKeyId: string, share: (earlierId: string | null) => Promise<void>): Promise<void> {
    const present = await this.#documents.read(CLOSED_NAME);
    if (present === null) await this.#documents.write(CLOSED_NAME, {}, { kind: 'absent' });
    this.#isClosed = true;
    const { root = null } = (present?.value ?? {}) as { readonly root?: string };
    await share(root);
    if (root !== rootKeyId) await this.#documents.write(CLOSED_NAME, { root: rootKeyId }, { kind: 'none' });
  }

  /** Requests of the same moment share one look. Rejects with a DhtError when a majority can't tell. */
  look(): Promise<void> {
    this.#looking ??= this.#look().finally(() => {
      this.#looking = null;
    });
    return this.#looking;
  }

  async #look(): Promise<void> {
    this.#isClosed = (await this.#documents.read(CLOSED_NAME)) !== null;
  }
}
