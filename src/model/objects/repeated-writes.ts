/**
 * Lets the retry of a committed write return its result although the quota is full. Any client can call its request a
 * retry, so the key's history must confirm that, and the body is only hashed.
 *
 * @see docs/internals/protocol/quotas.md#retries-at-a-full-quota
 */
import { assertDefined } from '../../common/domain/errors/assert.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { ModelError } from '../../common/domain/errors/model-error.ts';
import { isDataLost } from '../../common/domain/registers/lost-record.ts';
import type { BodySource } from '../../common/domain/registers/object-operation.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import { describeEmptyBody } from '../../common/domain/registers/stored-object.ts';
import { ZERO_BALLOT } from '../../common/domain/registers/ballot.ts';
import { ANY_FINGERPRINT, type WriteAttempt } from '../../common/domain/registers/write-attempt.ts';
import { computeBodyDigest } from '../../common/encoding/body-digest.ts';
import type { QuotaReservation } from '../buckets/quotas.ts';
import { NO_STORAGE } from '../buckets/usage.ts';
import type { ObjectCipher } from '../encryption/object-cipher.ts';
import { stageBody, type BodyInput, type BodyPipelineDeps, type WrittenBody } from '../transaction/body-pipeline.ts';
import type { TransactionRequest, Transactions } from '../transaction/transaction.ts';

interface Call extends Pick<TransactionRequest, 'name' | 'bucket'> {
  readonly identity?: TransactionRequest['identity'] | undefined;
  readonly attempt?: Pick<WriteAttempt, 'invocation' | 'isRetry' | 'receivedMs'> | null | undefined;
}

/** Unlike a plan without a change, one that fails leaves an inconclusive history an unknown outcome. */
const NOT_COMMITTED = new Error('The call has not committed.');

/**
 * Whether the key's history has any write with the call's idempotency key or SDK invocation ID. Changes nothing.
 *
 * @throws DhtError if the cluster fails, or the history is too short to tell.
 */
export async function hasCommitted(transactions: Transactions, { attempt, ...call }: Call): Promise<boolean> {
  try {
    const commit = await transactions.run({
      ...call,
      identity: call.identity ?? null,
      attempt: attempt ? { ...attempt, fingerprint: ANY_FINGERPRINT } : undefined,
      *plan() {
        throw NOT_COMMITTED;
      },
      event: null,
      obeysBacklogLimit: false,
    });
    return commit !== null;
  } catch (error) {
    if (error === NOT_COMMITTED || isDataLost(error)) return false;
    // Without its fingerprint, the idempotency key looks like that of a different write.
    if (error instanceof DhtError && error.code === 'DHT_ERR_KEY_REUSED') return true;
    throw error;
  }
}

/** Verifies and hashes a body as `stageBody` does, but sends it to no replica. The result must not be committed. */
export function hashBody(
  deps: BodyPipelineDeps,
  name: string,
  input: BodyInput,
  cipher: ObjectCipher | null,
): Promise<WrittenBody> {
  return stageBody({ ...deps, registers: HASHING_REGISTERS as Registers }, name, input, cipher, null);
}

/** Ends the reservation of a hashed body of unknown length. Returns the error in case it is not the committed one. */
export async function explainMismatch(reservation: QuotaReservation | null, size: number): Promise<Error> {
  try {
    await reservation?.extend({ ...NO_STORAGE, bytes: size });
    return new ModelError(
      'InvalidRequest',
      'amz-sdk-invocation-id was already used for a different write to this key.',
    );
  } catch (error) {
    return error as Error;
  } finally {
    reservation?.settle(false);
  }
}

const HASHING_REGISTERS: Pick<Registers, 'stage' | 'discardBody'> = {
  async stage(name, data, algorithm = 'SHA256') {
    const digest = Buffer.isBuffer(data) ? computeBodyDigest(algorithm, data) : await drain(data);
    return { kind: 'staged', body: { name, descriptor: { ...describeEmptyBody(ZERO_BALLOT), digest } } };
  },
  discardBody: () => undefined,
};

async function drain(source: BodySource): Promise<string> {
  for (let chunk; (chunk = await source.next()) !== null;) source.free?.(chunk);
  return assertDefined(source.getDigest?.(), 'the digest of a sealed body');
}
