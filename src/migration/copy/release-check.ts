/** Refuses old dht servers, whose policies and listings the import would misread. */
import { describeOldRelease } from '../../common/domain/http/old-release.ts';
import type { HttpClientResponse } from '../../common/ports/http-client.ts';
import { BRIEF_RETRY, retryTransient } from '../../common/s3-client/retry.ts';
import { ignoreStatus, isTransient } from '../../common/s3-client/s3-error.ts';
import { Endpoint, type EndpointDeps } from './endpoint.ts';
import { ImportAbortedError, isReportable } from './run.ts';

/** A server that hangs is asked only once. */
const RETRY_DEADLINE_MS = 5_000;

/**
 * Accepts any other S3 server, which rejects "v1" as a bucket name, possibly with a 500.
 *
 * @param name - The server's role, for messages.
 * @param urls - Of one cluster, whose nodes can run different releases. At least one must be available.
 * @throws ImportAbortedError
 */
export async function checkRelease(deps: EndpointDeps, name: string, urls: readonly string[]): Promise<void> {
  const outages: string[] = [];
  for (const url of urls) {
    const endpoint = new Endpoint(deps, name, [url], null);
    const fetchDocument = (): Promise<HttpClientResponse | null> =>
      endpoint.send('GET', { path: 'v1/openapi.json' }).catch(ignoreStatus(500));
    try {
      const response = await retryTransient(deps, { ...BRIEF_RETRY, deadlineMs: RETRY_DEADLINE_MS }, fetchDocument);
      const refusal = response && describeOldRelease(url, response.body);
      if (refusal !== null) throw new ImportAbortedError(`${name}: ${refusal}`);
    } catch (error) {
      if (!isReportable(error)) throw error;
      if (isTransient(error)) outages.push(error.message);
    }
  }
  if (outages.length === urls.length) throw new ImportAbortedError(outages.join('; '), { isUnavailable: true });
}
