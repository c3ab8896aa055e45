import * as z from 'zod';
import type { AuditFields } from '../../../api/http/telemetry/audit-log.ts';
import type { KeyScope } from '../../../api/http/auth/gate.ts';
import { parseJsonBody, validate } from '../../../api/http/routing/json-requests.ts';
import type { RequestContext } from '../../../api/http/request/request-context.ts';
import type { Tracer } from '../../../api/trace/tracer.ts';
import type { AccessRule, StatedEffects } from '../../../common/operations/operation.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { IsClientWaiting } from '../../../common/domain/registers/object-operation.ts';
import type { ConditionValues } from '../../../iam/access/condition-keys.ts';
import type { User } from '../../../iam/access/principal.ts';
import type { Identities } from '../../../iam/identity/identities.ts';
import type { ObjectModel } from '../../../model/object-model.ts';
import type { RingView } from '../../../node/status/node-service.ts';

export interface AdminServices {
  readonly identities: Identities;
  readonly store: ObjectModel;
  readonly tracer: Tracer;
  readonly clock: Clock;
  readonly region: string;
  readonly version: string;
  /** The notification targets in this node's settings. */
  readonly declaredTargetIds: readonly string[];
  /** Of this node. */
  readonly getUptimeSeconds: () => number;
  readonly getGatewayOrigin: () => { readonly isTls: boolean; readonly port: number };
  readonly fetchCluster: () => Promise<
    Pick<RingView, 'clusterId' | 'members' | 'hosts' | 'replicationFactor' | 'coding' | 'tolerance'>
  >;
}

export interface CallRequest<Query = unknown> {
  readonly services: AdminServices;
  readonly context: RequestContext;
  /** An administrator, unless the call is self-service. */
  readonly caller: User;
  /** The caller, unless they are an administrator. */
  readonly selfServiceUser: User | null;
  /** A self-service call must pass this before it reads or changes a key. */
  readonly authorizeKeys: (scope: KeyScope) => Promise<void>;
  readonly conditionValues: ConditionValues;
  /** Every loop over stored records must end once this returns false. */
  readonly isClientWaiting: IsClientWaiting;
  readonly query: Query;
  /** Verified against the signature, and decrypted. */
  readonly body: Buffer;
  readonly audit: (fields: AuditFields) => void;
}

export interface AdminCall<Query = unknown> {
  /** The name in the audit log. */
  readonly operation: string;
  readonly access: AccessRule & StatedEffects;
  readonly query: z.ZodType<Query>;
  readonly isRequestEncrypted?: boolean;
  readonly isResponseEncrypted?: boolean;
  /** Whether `run` sends the response itself. */
  readonly isStreamed?: boolean;
  /** The memory to reserve for the call, if it needs more than its body does. */
  readonly memoryBytes?: number;
  /** Of a successful response. Defaults to 200. */
  readonly status?: number;
  /** Returns the response body, which is sent as JSON, or undefined for none. */
  run(request: CallRequest<Query>): Promise<unknown>;
}

export function defineCall<Query>(call: AdminCall<Query>): AdminCall {
  return call;
}

export const ADMIN_KEY: AccessRule = { port: 'gateway', permission: 'admin', credentials: ['access-key'] };
export const IDENTITY_ACCESS = { ...ADMIN_KEY, effects: [] } as const;

export const noQuery = z.strictObject({});
export const accessKeyQuery = z.strictObject({ accessKey: z.string() });
/** Of users, groups or policies in one call. */
export const MAX_NAMES = 1000;
/** A query parameter that may be repeated. Yields its distinct values. */
export const repeatedParameter = z
  .union([z.string().transform((value) => [value]), z.array(z.string()).max(MAX_NAMES)])
  .transform((values) => [...new Set(values)]);
export const statusSchema = z.enum(['enabled', 'disabled']);

/**
 * Parses a JSON body. As in MinIO, a field that is null or empty counts as absent.
 *
 * @throws DhtError DHT_ERR_REQUEST_INVALID
 */
export function parseBody<T>(schema: z.ZodType<T>, body: Buffer): T {
  const fields = validate(z.looseObject({}), parseJsonBody(body));
  // An empty string is not a policy, and dropping it would lift the restriction.
  const isEmpty = (name: string, value: unknown): boolean =>
    !/policy$/i.test(name) && (value === '' || (Array.isArray(value) && value.length === 0));
  const entries = Object.entries(fields).filter(([name, value]) => value !== null && !isEmpty(name, value));
  return validate(schema, Object.fromEntries(entries));
}

export function toStatus({ isDisabled }: { readonly isDisabled: boolean }): z.infer<typeof statusSchema> {
  return isDisabled ? 'disabled' : 'enabled';
}
