/**
 * The hosts under which the gateway has ever served an object without the sandbox. A proxy can serve the console on
 * the same origin without any setting saying so, and a page there could use a session, so the console has none under
 * these hosts. A record is permanent, because a page can stay open or cached after its exemption has ended.
 */
import { hash } from 'node:crypto';
import type { HttpRequest } from '../../../common/ports/http-exchange.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { isDataLost } from '../../../common/domain/registers/lost-record.ts';
import type { Documents } from '../../../documents/documents.ts';
import { PAGE_HOST_PREFIX } from '../../../documents/reserved-names.ts';
import { getRequestHost } from '../request/request-target.ts';

export class PageHosts {
  readonly #documents: Pick<Documents, 'read' | 'write'>;
  /** Has an entry only for hosts that an administrator has exempted. */
  readonly #additions = new Map<string, Promise<boolean>>();

  constructor(documents: Pick<Documents, 'read' | 'write'>) {
    this.#documents = documents;
  }

  /** Records HOST[:PORT] durably. Resolves to false if that may have failed. */
  add(host: string): Promise<boolean> {
    const key = normalizeHost(host);
    const addition =
      this.#additions.get(key) ??
      this.#store(key).catch((error: unknown) => {
        this.#additions.delete(key);
        if (error instanceof DhtError) return false;
        throw error;
      });
    this.#additions.set(key, addition);
    return addition;
  }

  /**
   * Returns why the request must have no console session, or null.
   *
   * @throws DhtError if the system records have no quorum.
   */
  async findConflict(req: HttpRequest): Promise<string | null> {
    // Origin has the browser's host even if the proxy rewrites Host.
    for (const host of new Set([getRequestHost(req), URL.parse(req.headers.origin ?? '')?.host]))
      if (host !== undefined && (await this.#has(host)))
        return (
          `Pages that were exempt from the sandbox have been served under ${host}, and could use your session. ` +
          'Open the console under another host name or port.'
        );
    return null;
  }

  async #store(host: string): Promise<true> {
    // It revokes access, so a full disk accepts it.
    if (!(await this.#has(host)))
      await this.#documents.write(toRecordName(host), {}, { kind: 'absent' }, { freesSpace: true });
    return true;
  }

  async #has(host: string): Promise<boolean> {
    try {
      return (await this.#documents.read(toRecordName(host))) !== null;
    } catch (error) {
      if (isDataLost(error)) return true;
      throw error;
    }
  }
}

export function normalizeHost(host: string): string {
  return host.toLowerCase().replace(/:(?:80|443)$/, '');
}

function toRecordName(host: string): string {
  return PAGE_HOST_PREFIX + hash('sha256', normalizeHost(host));
}
