/** Maps the errors of object operations to /v1 problem documents. */
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { ModelError } from '../../../common/domain/errors/model-error.ts';
import { isOutcomeUnknown } from '../../../common/domain/registers/register-update.ts';
import { PreconditionFailedError } from '../../../model/transaction/guards.ts';
import { toDhtError, type Problem } from '../../http/errors/problem.ts';
import { describeMismatch, formatEtag, type Validators } from './entity-tag.ts';

export type ProblemFields = Pick<Problem, 'code' | 'detail' | 'outcome' | 'currentEtag' | 'currentVersion'>;

/** Returns null for an unexpected error. `ifMatch` is the request's If-Match header. */
export function toWriteProblem(error: unknown, ifMatch?: string): ProblemFields | null {
  if (error instanceof PreconditionFailedError) {
    const { version, revision } = error;
    return {
      ...toPreconditionProblem(version?.kind === 'object' ? { version, revision } : null, ifMatch),
      outcome: 'not-applied',
    };
  }
  if (!(error instanceof DhtError || error instanceof ModelError)) return null;
  const { code, message } = toDhtError(error);
  return { code, detail: message, outcome: isOutcomeUnknown(code) ? 'unknown' : 'not-applied' };
}

/** @param current - Null if the object does not exist. */
export function toPreconditionProblem(current: Validators | null, ifMatch: string | undefined): ProblemFields {
  return {
    code: 'DHT_ERR_PRECONDITION_FAILED',
    detail: current === null ? 'The object does not exist.' : describeMismatch(current, ifMatch),
    currentEtag: current && formatEtag(current.version),
    currentVersion: current?.revision ?? null,
  };
}
