/** Reports what an import cannot carry over although every listed version was copied. */
import { hasReplicationMarker } from '../../common/domain/http/replication-marker.ts';
import { CARRIED_HEADER } from '../../common/domain/http/replication-types.ts';
import { SSE_HEADER, type Message } from '../../common/s3-client/s3-client.ts';
import { ignoreStatus } from '../../common/s3-client/s3-error.ts';
import { findElements, parseXmlResponse } from '../../common/s3-client/xml-response.ts';
import type { Endpoint } from './endpoint.ts';
import type { Subject } from './report.ts';
import { isReportable, retry, type ImportRun } from './run.ts';
import type { SourceObject } from './source.ts';
import { addressCopy } from './transfer.ts';

/** Returns whether it has reported anything. */
export async function reportUnportableAttributes(
  run: ImportRun,
  subject: Subject,
  object: SourceObject,
): Promise<boolean> {
  const reasons = [
    object.headers.has(`${SSE_HEADER}-context`) &&
      'it is copied without its KMS encryption context, which dht does not support',
    Number(object.headers.get('x-amz-missing-meta')) > 0 &&
      'it is copied without the metadata that the source cannot return in HTTP headers',
    object.headers.get('x-amz-object-lock-event-hold') === 'ON' &&
      'it is copied without its event hold, which dht does not support; set a legal hold instead',
    object.headers.has(CARRIED_HEADER) &&
      hasReplicationMarker(object.headers) &&
      'it is copied without the metadata or tags that replication has encoded; use "dht replication restore" instead',
    await findAclProblem(run, object),
  ].filter((reason) => reason !== false);
  for (const reason of reasons) run.report.addProblem(subject, reason, 'omission');
  return reasons.length > 0;
}

async function findAclProblem(run: ImportRun, object: SourceObject): Promise<string | false> {
  try {
    const count = await retry(run, async () => (await object.countGrants?.()) ?? 0);
    const isLost = count > 0 && count > (await retry(run, () => countGrants(run.target, addressCopy(object))));
    return isLost && 'it is copied without its ACL, which grants access to others; set it again';
  } catch (error) {
    if (!isReportable(error)) throw error;
    return `its ACL cannot be read: ${error.message}`;
  }
}

/** Does not count the owner's grant. */
export async function countGrants(endpoint: Endpoint, { path, query }: Message): Promise<number> {
  const response = await endpoint
    .send('GET', { path, query: { ...query, acl: '' } })
    .catch(ignoreStatus(400, 404, 405, 501));
  const grants = findElements(response && parseXmlResponse(response.body), 'Grant');
  return grants.length - (grants.some((grant) => findElements(grant, 'URI').length === 0) ? 1 : 0);
}
