/** Mutants for the other routes to a denied effect, and for what listings reveal. */
import { createMutants, type Mutant } from './mutant.ts';

const EFFECTS = ['test/integration/deny-effects.test.ts'];
const CURSORS = ['test/integration/listing-cursor.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/model/access/decision.ts', EFFECTS, [
    ['the effects of an operation are not authorized', 'request.effects === undefined', 'true'],
    [
      'a conditional Deny does not stop an effect',
      "evaluatePolicy(policy, request) !== 'none'",
      "evaluatePolicy(policy, request) === 'deny'",
    ],
    ['the bucket policy does not stop an effect', ', bucketPolicy ?? []]', ']'],
  ]),
  ...createMutants('src/model/access/policy.ts', EFFECTS, [
    ['a Deny below a prefix does not stop an effect', 'this.#request.isPrefix !== true', 'true'],
    ['one excluded key excludes a prefix', 'pattern.at(-1)?.length === 0 &&', ''],
  ]),
  ...createMutants('src/api/s3/operations/import.ts', EFFECTS, [
    ['an import replaces a protected null version', 'versionId === NULL_VERSION_ID &&', 'false &&'],
  ]),
  ...createMutants('src/api/s3/operations/bucket-lifecycle.ts', EFFECTS, [
    ['a lifecycle rule ignores a Deny', 'checkEffects(listEffects(rule),', 'checkEffects([],'],
  ]),
  ...createMutants('src/api/s3/operations/bucket-replication.ts', EFFECTS, [
    ['a replication rule ignores a Deny', 'checkEffects(COPY_EFFECTS,', 'checkEffects([],'],
  ]),
  ...createMutants('src/api/s3/operations/bucket-notification.ts', EFFECTS, [
    ['a notification rule ignores a Deny', "checkEffects(['s3:ListBucket'],", 'checkEffects([],'],
  ]),
  ...createMutants('src/api/s3/operations/object-tagging.ts', EFFECTS, [
    ['an empty tag set ignores a Deny', 'tags.length === 0', 'false'],
  ]),
  ...createMutants('src/model/objects/listings.ts', CURSORS, [
    ['a listing shows denied buckets', '!hidden.has(getBucketPrefix(name))', 'true'],
    ['a common prefix reveals a denied bucket', '(await this.#findNames(authz, probe)).length > 0', 'true'],
    [
      'a continuation token searches behind a common prefix',
      'resolvePosition(request.after, request)',
      'request.after',
    ],
    ['a cursor searches behind a common prefix', 'resolvePosition(position, request)', 'position'],
    ['a version marker reveals keys outside the prefix', 'isListed && canExist', 'canExist'],
  ]),
];
