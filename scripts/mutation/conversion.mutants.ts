/** Mutants for the conversion of MinIO's volume. Each entry is [injected bug, original code, replacement]. */
import { createMutants, type Mutant } from './mutant.ts';

const DIRECTORY = 'src/migration/conversion';
const RULES = ['test/unit/migration/conversion/conversion-rules.test.ts'];
const CHANGES = ['test/unit/migration/conversion/change-check.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(`${DIRECTORY}/conversion-rules.ts`, RULES, [
    ['a cluster without a state is converted into', 'state === null && hasNode', 'false'],
    ['a conversion starts without a drive that may hold a cluster', 'if (failed !== undefined)', 'if (false)'],
    ['a converted cluster is converted again', "if (state?.phase === 'converted') return", 'if (false) return'],
    ['any digest accepts a change', 'if (accepted === digest)', 'if (accepted !== null)'],
    ['any digest accepts a list', 'digest === accepted', 'accepted !== null'],
    ['a partial scan vouches for all files', 'return contents.isPartial', 'return false'],
    ['the only copy is discarded', '!hasObjects(before) || hasObjects(after)', 'true'],
    ['a deleted object stays in the copy', 'sums.get(name) === keys', 'true'],
  ]),
  ...createMutants(`${DIRECTORY}/run-evidence.ts`, CHANGES, [
    ['an accident on one drive is a run', 'traces.length > 1 ? 2 : 1', '1'],
    ['a copy is a run', ' && !hasTimesOfCopy(times, trace)', ''],
    ['a copy hides the run before it', '!isPreserved && ', ''],
    ['a copy hides the upload after it', '!hasUpload && ', ''],
  ]),
  ...createMutants(`${DIRECTORY}/change-scan.ts`, CHANGES, [
    ['damage hides a new object', ' && !written.has(name)', ''],
    ['accepted damage hides a deletion', ' && !isListed(bucket, key.key)', ''],
    ['damage hides a new user', ' && !(await hasNewIdentity())', ''],
  ]),
  ...createMutants(`${DIRECTORY}/conversion-state.ts`, RULES, [
    ['an outdated copy of the state resumes the conversion', 'getRank(b) - getRank(a) || ', ''],
    ['a corrupt state is used', 'computeHexDigest(state) === sha256', 'true'],
  ]),
];
