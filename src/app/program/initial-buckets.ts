/** Creates the buckets of --buckets and, for `dht server`, those of MINIO_DEFAULT_BUCKETS and of its volumes. */
import { DhtError, ERRORS } from '../../common/domain/errors/error-catalog.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import { watchBucketDirectories, type BucketDirectoriesDeps } from '../../compat/minio/server/bucket-directories.ts';
import type { InitialBucket } from '../../compat/minio/server/server-options.ts';
import { ROOT_USER } from '../../iam/access/principal.ts';
import type { Buckets } from '../../model/buckets/buckets.ts';

const RETRY_MS = 2_000;
/** Clients expect a ready node to have its buckets, so a transient failure delays readiness. */
const MAX_BLOCKING_ATTEMPTS = 5;
const INSUFFICIENT_STORAGE = 507;

export interface InitialBucketsDeps extends BucketDirectoriesDeps {
  readonly buckets: Pick<Buckets, 'find' | 'create' | 'createOnce'>;
  readonly scope: TaskScope;
}

/**
 * Resolves once the buckets exist, or once the remaining ones are left to retries in the background. Never rejects: a
 * full node must become ready, because only then can clients delete objects.
 */
export async function createInitialBuckets(
  deps: InitialBucketsDeps,
  initial: readonly InitialBucket[],
  volumes: readonly string[],
): Promise<void> {
  const { buckets, scope, log } = deps;
  const create = async ({ name, policy = null }: InitialBucket): Promise<void> => {
    if ((await buckets.find(name).catch((error: unknown) => ignoreLost(error) ?? 'lost')) === null)
      await buckets.create(name, { owner: ROOT_USER, policy }, true);
  };
  // A finished step is not repeated, because its bucket may have been deleted to free space.
  const pending = new Set([
    ...initial.map((bucket) => () => create(bucket)),
    () => watchBucketDirectories(deps, volumes),
  ]);
  const runPending = async (): Promise<unknown[]> => {
    const errors: unknown[] = [];
    for (const step of pending)
      if (!scope.isStopped)
        await step().then(
          () => pending.delete(step),
          (error: unknown) => errors.push(error),
        );
    return errors;
  };
  for (let attempt = 1; ; attempt++) {
    const errors = await runPending();
    if (errors.length === 0) return;
    if (errors.some(isInsufficientStorage) || attempt === MAX_BLOCKING_ATTEMPTS) {
      log.warn('Cannot create all initial buckets; retrying in the background', { detail: String(errors[0]) });
      break;
    }
    await scope.wait(RETRY_MS);
  }
  scope.run('initial-buckets', async () => {
    do await scope.wait(RETRY_MS);
    while ((await runPending()).length > 0);
  });
}

function isInsufficientStorage(error: unknown): boolean {
  return error instanceof DhtError && ERRORS[error.code].status === INSUFFICIENT_STORAGE;
}
