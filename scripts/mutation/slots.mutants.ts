/** Mutants for the checks that keep one client from taking the slots of the others. */
import { createMutants, type Mutant } from './mutant.ts';

const ADMISSION_TESTS = ['test/integration/admission.test.ts'];
const SLOT_TESTS = ['test/unit/api/request-slots.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/api/http/client.ts',
    ['test/unit/api/memory-budget.test.ts'],
    [['a presigned URL is charged to its signer', "isPresigned ? 'presigned' : 'user'", "'user'"]],
  ),
  ...createMutants('src/common/pacing/fair-shares.ts', SLOT_TESTS, [
    ['each anonymous address has a full share', '(isAnonymous ? this.#anonymousSlots : 0)', '0'],
  ]),
  ...createMutants('src/api/http/request-slots.ts', SLOT_TESTS, [
    ["an anonymous client evicts a user's request", 'client.isAnonymous || !isAnonymous', 'true'],
  ]),
  ...createMutants('src/api/http/pending-slots.ts', ADMISSION_TESTS, [
    ['a withheld body keeps its slot', 'this.#findVictim(request.client)', 'undefined'],
  ]),
  ...createMutants('src/api/http/request-context.ts', ADMISSION_TESTS, [
    ['administrators share the slots of other users', "? 'operators' : 'others'", "? 'others' : 'others'"],
  ]),
  ...createMutants(
    'src/model/jobs/usage-recounts.ts',
    ['test/integration/v1-buckets.test.ts'],
    [['a count outlives its client', 'throwIfDisconnected(isClientWaiting); records += cost;', 'records += cost;']],
  ),
];
