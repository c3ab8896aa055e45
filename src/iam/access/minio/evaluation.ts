/**
 * MinIO matches a request against more than its own action and resource. That is resolved for each request, and not by
 * widening the stored Allow, so that a Deny in any other policy sees the same request.
 */
import { BUILT_IN_BUCKET_NAME } from '../grants.ts';
import type { Policy, Statement } from '../policy-parser.ts';
import { evaluatePolicy, type PolicyRequest, type PolicyResult } from '../policy.ts';
import { IMPLIED_ACTIONS } from './resources.ts';

const PRECEDENCE: readonly PolicyResult[] = ['deny', 'unknown', 'allow'];

/** Like `evaluatePolicy`, but every Deny, and each Allow that was written for MinIO, matches as it does there. */
export function evaluateAsMinio(policy: Policy, request: PolicyRequest): PolicyResult {
  const results = [evaluatePolicy(policy, request)];
  const addReading = (reading: Partial<PolicyRequest>, isMatched: (statement: Statement) => boolean): void =>
    void results.push(evaluatePolicy(policy.filter(isMatched), { ...request, ...reading }));
  if (request.action === 's3:GetObject')
    addReading({ action: 's3:GetObjectVersion' }, ({ isDeny, readsCurrent }) => isDeny || readsCurrent === true);
  // The translation has already resolved each NotResource.
  else if (request.key === null && IMPLIED_ACTIONS.has(request.action) && request.bucket !== BUILT_IN_BUCKET_NAME)
    addReading({ key: '' }, ({ isDeny, isMinio, isNotResource }) => (isDeny || isMinio === true) && !isNotResource);
  return PRECEDENCE.find((result) => results.includes(result)) ?? 'none';
}
