/**
 * Parses identity policies: the policies of users and groups, the inline policies of access keys, and session policies.
 *
 * Policies written for MinIO also name actions of other services, such as "admin:ServerInfo". Such an action never
 * allows anything. Denying one denies the whole service, because dht cannot deny only a part of it.
 *
 * Source: [IAM] "Identity-based policies and resource-based policies".
 */
import type { JsonObject } from '../../common/domain/http/json-values.ts';
import { KNOWN_ACTIONS, MINIO_ACTIONS, toEnforcedAction } from './actions.ts';
import {
  ARN_PREFIX,
  catchInvalid,
  createActionExpander,
  DENY_ALL,
  fail,
  findVariableError,
  MATCH_ALL,
  parseConditions,
  parseEffect,
  parseNegatable,
  parseStatements,
  requireObject,
  STATEMENT_ELEMENTS,
  type ActionExpander,
  type Policy,
  type Statement,
} from './policy-parser.ts';
import { parsePattern, type Pattern } from './wildcard.ts';

export const MAX_IDENTITY_POLICY_BYTES = 20 * 1024;
/** The translation of a policy that was written for MinIO is longer, most of all that of a Deny. */
const MAX_TRANSLATION_BYTES = 48 * 1024;

/**
 * Marks an Allow that was written for MinIO, where some actions also authorize the requests of others
 * (minio/actions.ts). Earlier releases ignore it, and so allow less.
 */
export const MINIO_SID = 'dht:minio';

const OTHER_SERVICES = ['admin', 'kms', 'sts', 's3tables', 's3express'] as const;
export type OtherService = (typeof OTHER_SERVICES)[number];

const S3_ACTIONS = [...KNOWN_ACTIONS, ...MINIO_ACTIONS].map((action) => action.toLowerCase());
const ANY_PRINCIPAL = /^(?:\{"AWS":)?\[?"\*"\]?\}?$/;
const OTHER_RESOURCE = /^arn:(?:minio|aws):(?:kms|iam|sts|s3tables|s3express):/;

/** Takes the place of a policy that is missing or unreadable, which may have contained a Deny. */
export const DENY_EVERYTHING: Policy = [{ ...DENY_ALL, source: 'unreadable', deniedServices: OTHER_SERVICES }];

/**
 * @param text - JSON of at most MAX_IDENTITY_POLICY_BYTES, without a Principal other than "*".
 * @param isTranslation - Allows a longer text.
 * @returns The policy, or an error message.
 */
export function parseIdentityPolicy(text: string, isTranslation = false): Policy | string {
  const maxBytes = isTranslation ? MAX_TRANSLATION_BYTES : MAX_IDENTITY_POLICY_BYTES;
  if (Buffer.byteLength(text) > maxBytes)
    return `The policy exceeds ${maxBytes} bytes${isTranslation ? " with MinIO's meaning spelled out" : ''}.`;
  return catchInvalid(() => {
    const { statements, hasVariables } = parseStatements(text, false);
    if (statements.length === 0) fail('The policy has no Statement.');
    const expandAction = createActionExpander(S3_ACTIONS);
    return statements.map((statement) => parseStatement(statement, hasVariables, expandAction));
  });
}

/** Like `parseIdentityPolicy`, but a policy that this release cannot parse denies everything. */
export function parseStoredIdentityPolicy(text: unknown): Policy {
  const policy = typeof text === 'string' ? parseIdentityPolicy(text, true) : '';
  return typeof policy === 'string' ? DENY_EVERYTHING : policy;
}

/** Whether the policy denies any action of the service, under any condition. */
export function deniesService(policy: Policy, service: OtherService): boolean {
  return policy.some(({ deniedServices }) => deniedServices?.includes(service) === true);
}

function parseStatement(value: unknown, hasVariables: boolean, expandAction: ActionExpander): Statement {
  const elements = requireObject(value, 'A Statement', STATEMENT_ELEMENTS);
  // MinIO ignores a Principal, so its policies often have "*", which restricts nothing.
  if (!ANY_PRINCIPAL.test(JSON.stringify(elements['Principal'] ?? '*')))
    fail('An identity policy has no Principal: it applies to whom it is attached.');
  const isDeny = parseEffect(elements);
  const [names, isNotAction] = parseNegatable(elements, 'Action');
  const actions = [...new Set(names)].flatMap((name) => parseAction(name, isDeny && !isNotAction, expandAction));
  const isForS3 = isNotAction || actions.length > 0;
  const [resources, isNotResource] = isForS3 ? parseNegatable(elements, 'Resource') : [[], false];
  const conditions = isForS3 ? parseConditions(elements['Condition'], { isStored: false, hasVariables }) : [];
  const coversOtherResources = resources.includes('*') !== isNotResource;
  const isMinio = !isDeny && elements['Sid'] === MINIO_SID;
  return {
    isDeny,
    ...(isMinio && { isMinio, readsCurrent: !isNotAction && names.includes('s3:GetObjectVersion') }),
    principals: ['*'],
    actions,
    isNotAction,
    resources: resources.flatMap((resource) => parseResource(resource, hasVariables)),
    isNotResource,
    conditions: conditions.map((condition) => (typeof condition === 'string' ? fail(condition) : condition)),
    source: toSource(elements, hasVariables) + (isMinio ? MINIO_SID : ''),
    deniedServices: isDeny ? listServices(names, isNotAction, coversOtherResources) : [],
  };
}

export function isOtherServiceAction(name: string): boolean {
  const action = name.toLowerCase();
  return OTHER_SERVICES.some((service) => action.startsWith(`${service}:`)) && /^\w+:[a-z\d*?]+$/.test(action);
}

/** Returns no pattern for an action of another service. */
function parseAction(name: string, isDenied: boolean, expandAction: ActionExpander): readonly Pattern[] {
  const action = name.toLowerCase();
  if (isOtherServiceAction(name)) return [];
  const enforced = toEnforcedAction(action, isDenied);
  const pattern = /^(?:s3:[a-z*?]+|\*)$/.test(action)
    ? parsePattern(enforced, { hasWildcards: true, hasVariables: false })
    : null;
  if (pattern === null || expandAction(enforced, pattern).length === 0) fail(`Unknown action "${name}".`);
  return [pattern];
}

/** Returns no pattern for a resource of another service. */
function parseResource(resource: string, hasVariables: boolean): readonly Pattern[] {
  if (resource === '*') return [MATCH_ALL];
  if (OTHER_RESOURCE.test(resource)) return [];
  if (!resource.startsWith(ARN_PREFIX) || resource === ARN_PREFIX)
    fail(`Invalid resource "${resource}". Use "${ARN_PREFIX}BUCKET", "${ARN_PREFIX}BUCKET/KEY" or "*".`);
  const pattern =
    parsePattern(resource, { hasWildcards: true, hasVariables }) ?? fail(`Malformed policy variable in "${resource}".`);
  const error = findVariableError([pattern]);
  return error === null ? [pattern] : fail(error);
}

/** Returns the other services of which the statement covers at least one action. */
function listServices(names: readonly string[], isNotAction: boolean, coversResources: boolean): OtherService[] {
  const actions = names.map((name) => name.toLowerCase());
  return OTHER_SERVICES.filter((service) =>
    isNotAction
      ? coversResources && !actions.includes('*') && !actions.includes(`${service}:*`)
      : actions.some((action) => action.startsWith(`${service}:`) || (action === '*' && coversResources)),
  );
}

function toSource({ Sid: _sid, ...elements }: JsonObject, hasVariables: boolean): string {
  return JSON.stringify([hasVariables, elements]);
}
