/** Reports what an import cannot carry over although every listed version was copied. */
import { ignoreStatus } from '../../../common/s3-client/s3-error.ts';
import { findElements, parseXml } from '../../../common/s3-client/xml-response.ts';
import type { Endpoint } from './endpoint.ts';
import type { Subject } from './report.ts';
import { isReportable, retry, type ImportRun } from './run.ts';
import { SSE_HEADER, type SourceBucket, type SourceObject } from './source-object.ts';

export async function reportUnportableAttributes(
  run: ImportRun,
  bucket: SourceBucket,
  subject: Subject,
  object: SourceObject,
): Promise<void> {
  if (object.headers.has(`${SSE_HEADER}-context`))
    run.report.addOmission(subject, 'it is copied without its KMS encryption context, which dht does not support');
  if (Number(object.headers.get('x-amz-missing-meta')) > 0)
    run.report.addOmission(subject, 'it is copied without the metadata that the source cannot return in HTTP headers');
  // MinIO has no object ACLs.
  if (object.headers.get('server') === 'MinIO' || bucket.ignoresSubresources) return;
  try {
    const count = await countGrants(run, run.source, object);
    if (count > 0 && count > (await countGrants(run, run.target, object)))
      run.report.addOmission(subject, 'it is copied without its ACL, which grants access to others; set it again');
  } catch (error) {
    if (!isReportable(error)) throw error;
    run.report.addOmission(subject, `its ACL cannot be read: ${error.message}`);
  }
}

/** Does not count the owner's grant. */
async function countGrants(run: ImportRun, endpoint: Endpoint, { request }: SourceObject): Promise<number> {
  const message = { path: request.path, query: { ...request.query, acl: '' } };
  const response = await retry(run, () => endpoint.send('GET', message)).catch(ignoreStatus(400, 404, 405, 501));
  const grants = findElements(response && parseXml(response.body), 'Grant');
  return grants.length - (grants.some((grant) => findElements(grant, 'URI').length === 0) ? 1 : 0);
}
