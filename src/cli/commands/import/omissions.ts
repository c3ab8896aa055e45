/** Reports what an import cannot carry over although every listed version was copied. */
import { SSE_HEADER } from './object-headers.ts';
import type { Subject } from './report.ts';
import { isReportable, retry, type ImportRun } from './run.ts';
import { countGrants } from './s3-object.ts';
import type { SourceObject } from './source.ts';
import { addressCopy } from './transfer.ts';

export async function reportUnportableAttributes(
  run: ImportRun,
  subject: Subject,
  object: SourceObject,
): Promise<void> {
  if (object.headers.has(`${SSE_HEADER}-context`))
    run.report.addProblem(
      subject,
      'it is copied without its KMS encryption context, which dht does not support',
      'omission',
    );
  if (Number(object.headers.get('x-amz-missing-meta')) > 0)
    run.report.addProblem(
      subject,
      'it is copied without the metadata that the source cannot return in HTTP headers',
      'omission',
    );
  try {
    const count = await retry(run, async () => (await object.countGrants?.()) ?? 0);
    if (count > 0 && count > (await retry(run, () => countGrants(run.target, addressCopy(object)))))
      run.report.addProblem(
        subject,
        'it is copied without its ACL, which grants access to others; set it again',
        'omission',
      );
  } catch (error) {
    if (!isReportable(error)) throw error;
    run.report.addProblem(subject, `its ACL cannot be read: ${error.message}`, 'omission');
  }
}
