/** Mutants for the checks that keep one client from taking the slots of the others. */
import { createMutants, type Mutant } from './mutant.ts';

const ADMISSION_TESTS = ['test/integration/limits/admission.test.ts'];
const BUDGET_TESTS = ['test/unit/api/http/admission/memory-budget.test.ts'];
const SLOT_TESTS = ['test/unit/api/http/admission/request-slots.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/api/http/admission/client.ts', BUDGET_TESTS, [
    ['a presigned URL is charged to its signer', 'if (!isPresigned)', 'if (true)'],
  ]),
  ...createMutants('src/api/http/admission/client.ts', ADMISSION_TESTS, [
    ['a visitor is not charged for its link', ', `link ${signatureValue}`', ''],
  ]),
  ...createMutants('src/common/pacing/fair-shares.ts', SLOT_TESTS, [
    ['each anonymous address has a full share', 'this.getUsedBy(group)', '0'],
  ]),
  ...createMutants('src/api/http/admission/request-slots.ts', SLOT_TESTS, [
    ["an anonymous client evicts a user's request", 'claimant.isAnonymous && !holder.isAnonymous', 'false'],
    ['a visitor evicts one that is within its share', 'claimant.groups.length === 0', 'true'],
    ["a client evicts another's download", ' && !request.isResponding()', ''],
  ]),
  ...createMutants('src/api/http/admission/memory-budget.ts', BUDGET_TESTS, [
    ['a listing evicts a response', 'if (holder.isResponding()) return false;', ''],
    ['streams take the whole budget', 'otherBytes + reservation.bytes <= MAX_STREAM_BYTES', 'true'],
  ]),
  ...createMutants(
    'src/platform/runtime/http/progress-watchdog.ts',
    ['test/unit/platform/runtime/http/progress-watchdog.test.ts'],
    [
      [
        'received bytes keep a stalled download alive',
        "phase === 'download' ? countSentBytes",
        'false ? countSentBytes',
      ],
    ],
  ),
  ...createMutants('src/api/http/admission/pending-slots.ts', ADMISSION_TESTS, [
    ['a withheld body keeps its slot', 'this.#findVictim(request.client)', 'undefined'],
  ]),
  ...createMutants('src/api/http/request/request-context.ts', ADMISSION_TESTS, [
    ['administrators share the slots of other users', "? 'operators' : 'others'", "? 'others' : 'others'"],
  ]),
  ...createMutants(
    'src/model/jobs/usage-recounts.ts',
    ['test/integration/v1/v1-buckets.test.ts'],
    [['a count outlives its client', 'throwIfDisconnected(isClientWaiting); records += cost;', 'records += cost;']],
  ),
];
