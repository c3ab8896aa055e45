/** Conditional puts and deletes, expressed as register updates. Tests and the simulator use them to drive registers. */
import { hash } from 'node:crypto';
import { assertNever } from '../../src/common/domain/errors/assert.ts';
import { equalBallots, getBallotWallMs, type Ballot } from '../../src/common/domain/registers/ballot.ts';
import type { ErrorCode } from '../../src/common/domain/errors/error-catalog.ts';
import type {
  BodySource,
  IsClientWaiting,
  Meta,
  WriteFailure,
  WriteIdentity,
  WriteReceipt,
} from '../../src/common/domain/registers/object-operation.ts';
import {
  KEEP,
  type RegisterChange,
  type Registers,
  type StagedBody,
  type UpdateRequest,
} from '../../src/common/domain/registers/register-update.ts';
import type { ObjectRecord } from '../../src/common/domain/registers/stored-object.ts';

/** Evaluated within the Paxos round, against the highest accepted value. */
export type WriteCondition =
  | { readonly kind: 'none' }
  /** `If-None-Match: *`. Requires that no live object exists. */
  | { readonly kind: 'absent' }
  /** `If-Match: *`. Requires a live object. */
  | { readonly kind: 'present' }
  /** `If-Match: "<etag>"`. Requires a live object with one of these versions. */
  | { readonly kind: 'version'; readonly versions: readonly Ballot[] }
  /** Requires a live object with this metadata, which recoding keeps, unlike the version. */
  | { readonly kind: 'meta'; readonly field: string; readonly value: string };

export interface PutRequest extends WriteIdentity {
  readonly name: string;
  /** The operation takes ownership of the buffer. */
  readonly body: Buffer;
  readonly contentType: string;
  readonly meta: Meta;
  readonly condition: WriteCondition;
  /** Defaults to CLIENT_ALWAYS_WAITING. */
  readonly isClientWaiting?: IsClientWaiting;
}

export interface PutStreamRequest extends Omit<PutRequest, 'body'> {
  readonly source: BodySource;
  /** Size declared by the client, or null if unknown. A body of any other length is rejected. */
  readonly expectedSize: number | null;
  /**
   * Called after the last byte and before the commit. Returns null to proceed, or an error such as a digest mismatch.
   */
  readonly verify: (sha256: () => string) => { readonly code: ErrorCode; readonly detail: string } | null;
}

export interface DeleteRequest extends WriteIdentity {
  readonly name: string;
  readonly condition: WriteCondition;
  readonly isClientWaiting?: IsClientWaiting;
}

export type ConditionalWriteFailure =
  | { readonly kind: 'precondition-failed'; readonly current: Ballot | null }
  | WriteFailure;
export type PutOutcome =
  | { readonly kind: 'stored'; readonly isCreated: boolean; readonly receipt: WriteReceipt }
  | ConditionalWriteFailure;
export type DeleteOutcome = { readonly kind: 'deleted'; readonly wasPresent: boolean } | ConditionalWriteFailure;

/** The operations of a simulated client. */
export interface ObjectService extends Pick<Registers, 'get' | 'list'> {
  put(request: PutRequest): Promise<PutOutcome>;
  putStream(request: PutStreamRequest): Promise<PutOutcome>;
  delete(request: DeleteRequest): Promise<DeleteOutcome>;
}

type Updater = Pick<Registers, 'update' | 'stage' | 'discardBody' | 'get'>;
type PutFields = Pick<PutRequest, 'condition' | 'contentType' | 'meta'>;

export function createObjectService(registers: Registers): ObjectService {
  return {
    get: (request) => registers.get(request),
    list: (request) => registers.list(request),
    put: (request) => put(registers, request),
    putStream: (request) => putStream(registers, request),
    delete: (request) => remove(registers, request),
  };
}

export function isConditionMet(condition: WriteCondition, current: ObjectRecord | null): boolean {
  const version = getLiveVersion(current);
  switch (condition.kind) {
    case 'none':
      return true;
    case 'absent':
      return version === null;
    case 'present':
      return version !== null;
    case 'version':
      return version !== null && condition.versions.some((expected) => equalBallots(expected, version));
    case 'meta':
      return current?.kind === 'object' && new Map(current.meta).get(condition.field) === condition.value;
    default:
      return assertNever(condition);
  }
}

/** Returns the change that a put makes to `current`. */
export function decidePut({ condition, contentType, meta }: PutFields, current: ObjectRecord | null): RegisterChange {
  if (!isConditionMet(condition, current)) return KEEP;
  return { kind: 'write', value: '', contentType, meta, body: 'staged', hasWork: false, isHidden: false };
}

/** Returns the change that a delete makes to `current`. Deleting an absent key writes nothing. */
export function decideDelete(condition: WriteCondition, current: ObjectRecord | null): RegisterChange {
  if (current?.kind === 'object') return isConditionMet(condition, current) ? { kind: 'delete' } : KEEP;
  return { kind: 'keep', ignoresEarlierAttempt: condition.kind === 'none' };
}

export async function put(registers: Updater, request: PutRequest): Promise<PutOutcome> {
  const staged = await registers.stage(request.name, request.body);
  return staged.kind === 'staged' ? await commitPut(registers, request, staged.body) : staged;
}

export async function putStream(registers: Updater, request: PutStreamRequest): Promise<PutOutcome> {
  const failure = await checkPrecondition(registers, request);
  if (failure !== null) return failure;
  const staged = await registers.stage(request.name, request.source);
  if (staged.kind !== 'staged') return staged;
  const { expectedSize } = request;
  const { size, digest } = staged.body.descriptor;
  const rejection =
    expectedSize === null || expectedSize === size
      ? request.verify(() => digest)
      : ({ code: 'DHT_ERR_REQUEST_INVALID', detail: `expected ${expectedSize} bytes but received ${size}` } as const);
  if (rejection === null) return await commitPut(registers, request, staged.body);
  registers.discardBody(staged.body);
  return { kind: 'not-applied', ...rejection };
}

export async function remove(registers: Updater, request: DeleteRequest): Promise<DeleteOutcome> {
  const { condition } = request;
  let current = null as ObjectRecord | null;
  const outcome = await registers.update({
    ...toUpdateFields(request, ['delete', condition]),
    freesSpace: true,
    change: ({ record }) => decideDelete(condition, (current = record)),
  });
  if (outcome.kind === 'written') return { kind: 'deleted', wasPresent: true };
  if (outcome.kind !== 'kept') return outcome;
  return isConditionMet(condition, current) ? { kind: 'deleted', wasPresent: false } : failPrecondition(current);
}

export async function commitPut(
  registers: Updater,
  request: Omit<PutRequest, 'body'>,
  body: StagedBody,
): Promise<PutOutcome> {
  const { condition, contentType, meta } = request;
  let current = null as ObjectRecord | null;
  const outcome = await registers.update({
    ...toUpdateFields(request, ['put', condition, body.descriptor.digest, contentType, meta]),
    body,
    change: ({ record }) => decidePut(request, (current = record)),
  });
  if (outcome.kind === 'written') return { kind: 'stored', isCreated: outcome.isCreated, receipt: outcome.receipt };
  if (outcome.kind !== 'unknown') registers.discardBody(body);
  return outcome.kind === 'kept' ? failPrecondition(current) : outcome;
}

/** Avoids uploading a body whose precondition already fails. The Paxos round evaluates the precondition again. */
async function checkPrecondition(
  registers: Updater,
  request: PutStreamRequest,
): Promise<ConditionalWriteFailure | null> {
  const { name, condition, opId, firstSentMs = null } = request;
  if (condition.kind === 'none') return null;
  const outcome = await registers.get({ name, wantBody: false });
  const record = outcome.kind === 'found' ? outcome.record : null;
  if (outcome.kind === 'unavailable' || isConditionMet(condition, record)) return null;
  // If the client is retrying, its earlier attempt may have changed the record. Only the Paxos round can detect that.
  const predatesRequest = firstSentMs !== null && record !== null && getBallotWallMs(record.version) < firstSentMs;
  return opId === null || predatesRequest ? failPrecondition(record) : null;
}

/** @param content - Distinguishes a retry from a different write with the same operation ID. */
function toUpdateFields(request: DeleteRequest, content: readonly unknown[]): Omit<UpdateRequest, 'change'> {
  const { name, opId, firstSentMs = null, isClientWaiting } = request;
  const fingerprint = opId && (request.fingerprint ?? hash('sha256', JSON.stringify(content), 'hex'));
  return { name, opId, firstSentMs, ...(fingerprint && { fingerprint }), ...(isClientWaiting && { isClientWaiting }) };
}

function failPrecondition(current: ObjectRecord | null): ConditionalWriteFailure {
  return { kind: 'precondition-failed', current: getLiveVersion(current) };
}

function getLiveVersion(record: ObjectRecord | null): Ballot | null {
  return record?.kind === 'object' && record.isHidden !== true ? record.version : null;
}
