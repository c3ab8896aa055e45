/** Reports what an import cannot carry over although every listed version was copied. */
import { z } from 'zod';
import { parseJson } from './bucket-settings.ts';
import { ignoreStatus, ImportError, type Endpoint } from './endpoint.ts';
import type { Subject } from './report.ts';
import { retry, type ImportRun } from './run.ts';
import { SSE_HEADER, type SourceObject } from './source-object.ts';

const HIDDEN_KEYS = 'MinIO does not list a key "a/b" while the key "a" exists';
const usageSchema = z.object({ bucketsUsageInfo: z.record(z.string(), z.object({ objectsCount: z.number() })) });

/** The number of keys in each bucket, as of MinIO's last scan. Only a single-drive MinIO counts unlisted keys. */
export type KeyCounts = ReadonlyMap<string, number>;

/** Also warns if the source is MinIO, because the counts prove nothing when they match. */
export async function readKeyCounts(run: ImportRun): Promise<KeyCounts> {
  const read = (path: string) =>
    retry(run, () => run.source.send('GET', { path })).catch((error: unknown) => {
      if (error instanceof ImportError) return null;
      throw error;
    });
  if ((await read('minio/health/live')) === null) return new Map();
  run.report.warnings.push(`${HIDDEN_KEYS}, so such keys are not imported; see the migration guide`);
  const response = await read('minio/admin/v3/datausageinfo');
  const buckets = (response && parseJson(usageSchema, response.body))?.bucketsUsageInfo ?? {};
  return new Map(Object.entries(buckets).map(([name, { objectsCount }]) => [name, objectsCount]));
}

/** @param knownCount - The keys that the source listed, plus the deletions that its last scan may have missed. */
export function reportHiddenKeys({ report }: ImportRun, counts: KeyCounts, bucket: string, knownCount: number): void {
  const count = counts.get(bucket) ?? 0;
  if (count <= knownCount) return;
  const causes = `${HIDDEN_KEYS}. If keys were only deleted since, run the command again after the next scan`;
  report.addOmission(
    { bucket },
    `MinIO's last scan counted ${count} keys, but only ${knownCount} were found. ${causes}`,
  );
}

export async function reportUnportableAttributes(
  run: ImportRun,
  subject: Subject,
  object: SourceObject,
): Promise<void> {
  if (object.headers.has(`${SSE_HEADER}-context`))
    run.report.addOmission(subject, 'it is copied without its KMS encryption context, which dht does not support');
  // MinIO has no object ACLs.
  if (object.headers.get('server') === 'MinIO') return;
  try {
    const count = await countGrants(run, run.source, object);
    if (count > 0 && count > (await countGrants(run, run.target, object)))
      run.report.addOmission(subject, 'it is copied without its ACL, which grants access to others; set it again');
  } catch (error) {
    if (!(error instanceof ImportError)) throw error;
    run.report.addOmission(subject, `its ACL cannot be read: ${error.message}`);
  }
}

/** Does not count the owner's grant. */
async function countGrants(run: ImportRun, endpoint: Endpoint, { request }: SourceObject): Promise<number> {
  const message = { path: request.path, query: { ...request.query, acl: '' } };
  const response = await retry(run, () => endpoint.send('GET', message)).catch(ignoreStatus(400, 404, 405, 501));
  const grants = response?.body.toString().match(/<Grant>.*?<\/Grant>/gs) ?? [];
  return grants.length - (grants.some((grant) => !grant.includes('<URI>')) ? 1 : 0);
}
