/** Reports what an import cannot carry over although every listed version was copied. */
import { SSE_HEADER } from './object-headers.ts';
import type { Subject } from './report.ts';
import { isReportable, retry, type ImportRun } from './run.ts';
import { countGrants } from './s3-object.ts';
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
