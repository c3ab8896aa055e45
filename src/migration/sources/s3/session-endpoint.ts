/** A source with temporary credentials. Once they expire, every request fails, so the import ends. */
import type { HttpDownload, HttpClientResponse } from '../../../common/ports/http-client.ts';
import type { Message } from '../../../common/s3-client/s3-client.ts';
import { isResponse, isTransient } from '../../../common/s3-client/s3-error.ts';
import type { ResponseElement } from '../../../common/s3-client/xml-response.ts';
import { Endpoint } from '../../copy/endpoint.ts';
import { ImportAbortedError } from '../../copy/run.ts';

/** MinIO forgets an expired access key. */
const EXPIRY_CODE = /^(?:ExpiredToken|TokenRefreshRequired|InvalidToken(?:Id)?|InvalidAccessKeyId)$/;
const ADVICE = 'the temporary credentials are expired or invalid; get new ones, and run the command again to resume';

/** Every read also throws ImportAbortedError, which no caller takes for a missing setting or SSE-C key. */
export class SessionEndpoint extends Endpoint {
  override send(...request: Parameters<Endpoint['send']>): Promise<HttpClientResponse> {
    return super.send(...request).catch((error: unknown) => this.#abortIfExpired(error));
  }

  override sendForXml(...request: Parameters<Endpoint['sendForXml']>): Promise<ResponseElement> {
    return super.sendForXml(...request).catch((error: unknown) => this.#abortIfExpired(error));
  }

  override download(message: Message): Promise<HttpDownload> {
    return super.download(message).catch((error: unknown) => this.#abortIfExpired(error));
  }

  async #abortIfExpired(error: unknown): Promise<never> {
    if (!isResponse(error, 400, 401, 403)) throw error;
    // The response to a HEAD request has no error code. ListBuckets returns it, even without the permission.
    const cause = error.code === '' ? await super.send('GET', { path: '' }).catch((other: unknown) => other) : error;
    if (isResponse(cause, 400, 401, 403) && EXPIRY_CODE.test(cause.code))
      throw new ImportAbortedError(`${this.denialPrefix}${cause.code}: ${ADVICE}`);
    throw isTransient(cause) ? cause : error;
  }
}
