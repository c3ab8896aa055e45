/**
 * Translates a policy that was written for MinIO into one with AWS's semantics, which is what every node enforces.
 * Source: docs/guides/policies.md, "Policies written for MinIO". test/e2e/minio-volume/policies.release.ts
 * compares the result with a real MinIO.
 */
import { isDeepStrictEqual } from 'node:util';
import { isJsonObject } from '../../../common/domain/http/json-values.ts';
import { parseIdentityPolicy } from '../identity-policy.ts';
import { parsePolicy, toStrings } from '../policy-parser.ts';
import { confineVersionActions, extendExcludedActions, listAdminDenials, removeActions } from './actions.ts';
import { removeInapplicable } from './applicability.ts';
import { findLaxKey, listNewTagDenials, renameUserKeys, translateConditions } from './conditions.ts';
import { addBucketResources, confineToObjects } from './resources.ts';
import { formatPolicy, listTexts, mapTexts, readPolicy, type Statement } from './statement.ts';

export interface TranslationOptions {
  /** The bucket of a bucket policy. Omitted for an identity policy. */
  readonly bucket?: string | undefined;
  /**
   * Whether to remove what would allow more than in MinIO, and what dht rejects but need not enforce. If not, an
   * invalid policy has no result.
   */
  readonly reduces: boolean;
  /** An earlier translation of the same identity policy, whose statements the result keeps. */
  readonly previous?: string;
}

/** For a policy that a client sends to a running server. Its Denies also keep what they cover on AWS. */
export const ON_SERVER = { reduces: false } as const satisfies TranslationOptions;
/** For a policy that MinIO has enforced. The result allows no more than MinIO did. */
export const ON_IMPORT = { reduces: true } as const satisfies TranslationOptions;

export interface TranslatedPolicy {
  /** JSON. Null if `error` is set, or if no statement has an effect. */
  readonly document: string | null;
  /** Why dht cannot enforce the policy. */
  readonly error: string | null;
  /** Whether the original may have a Deny statement. If so, its users must not be enabled without it. */
  readonly hasDeny: boolean;
  /** What was dropped, and why. */
  readonly problems: readonly string[];
  /** Whether that includes an Allow that has an effect in MinIO. */
  readonly hasLostAllow: boolean;
}

/** A part of the policy that the translation lacks. Only a Deny makes it fail. */
interface Omission {
  readonly kind: 'deny' | 'allow' | 'part';
  readonly reason: string;
}

/** Each step replaces a statement with any number of these. */
type Item = Statement | Omission;

const VERSION = '2012-10-17';
const KNOWN_VARIABLES =
  'aws:(?:username|groups|principaltype|Referer|SourceIp|UserAgent|SecureTransport|CurrentTime|EpochTime)\\}|' +
  's3:(?:authType|signature|x-amz-content-sha256|LocationConstraint)|jwt:|ldap:';
/** Starts what MinIO takes as literal text, because it does not know such a variable. */
const LITERAL_VARIABLE = new RegExp(`\\$\\{(?![*?$]\\}|${KNOWN_VARIABLES})`, 'g');
const IS_ANONYMOUS = ['StringEquals', 'aws:PrincipalType', ['Anonymous']] as const;
const NAMED_PRINCIPALS: Omission = {
  kind: 'part',
  reason: 'Dropped the statements for users, because MinIO applies a bucket policy only to anonymous clients.',
};
const UNMATCHED_BUCKETS: Omission = {
  kind: 'part',
  reason: 'Dropped the actions on buckets from a resource that matches no bucket in MinIO.',
};

/** @returns `text` itself as the document, if the policy needs no change. */
export function translatePolicy(text: string, options: TranslationOptions): TranslatedPolicy {
  const { bucket, reduces } = options;
  const policy = (reduces ? null : findError(text, bucket)) ?? readPolicy(text);
  if (typeof policy === 'string')
    return { document: null, error: policy, hasDeny: true, problems: [], hasLostAllow: false };
  const items = translateStatements(policy.statements, options);
  const statements = keepPrevious(items.filter(isStatement), options);
  const omissions = items.filter((item) => 'kind' in item);
  const result = {
    hasDeny: policy.statements.some(({ isDeny }) => isDeny),
    problems: [...new Set(omissions.filter(({ kind }) => kind !== 'deny').map(({ reason }) => reason))],
    hasLostAllow: omissions.some(({ kind }) => kind === 'allow'),
  };
  const lostDeny = omissions.find(({ kind }) => kind === 'deny')?.reason ?? null;
  if (lostDeny !== null || (reduces && statements.length === 0)) return { document: null, error: lostDeny, ...result };
  // MinIO expands policy variables whatever the version is.
  const expanded = statements.filter(({ isDeny }) => isDeny || reduces || bucket === undefined);
  const hasVariables = expanded.flatMap(listTexts).some((value) => value.includes('${'));
  const translated = { version: hasVariables || reduces ? VERSION : policy.version, statements };
  const document = isDeepStrictEqual(translated, policy) ? text : formatPolicy(translated);
  // A stored bucket policy may have statements that cannot apply.
  const error = bucket === undefined || reduces ? findError(document, bucket, true) : null;
  return { document: error === null ? document : null, error, ...result };
}

function translateStatements(statements: readonly Statement[], options: TranslationOptions): readonly Item[] {
  const { bucket, reduces } = options;
  // On a running server, a bucket policy may name users, and does so by their canonical ID.
  const renamed = bucket === undefined || reduces ? statements.map(renameUserKeys) : statements;
  const originals = reduces ? renamed.flatMap((it) => normalize(it, options)) : renamed;
  let items = applyStep(originals, (it) => translateTests(it, options));
  items = applyStep(items, extendExcludedActions);
  if (reduces) {
    const all = items.filter(isStatement);
    items = applyStep(items, (it) => narrow(it, all, options));
  }
  if (bucket === undefined) {
    items = applyStep(items, (it) => translateResources(it, options));
    items = [
      ...addBucketResources(items.filter(isStatement)),
      ...originals.filter(isStatement).flatMap(listAdminDenials),
      ...items.filter((item) => !isStatement(item)),
    ];
  } else if (reduces) items = applyStep(items, (it) => [{ ...it, tests: [...it.tests, IS_ANONYMOUS] }]);
  return reduces ? applyStep(items, (it) => removeRejected(it, bucket)) : items;
}

function keepPrevious(statements: readonly Statement[], { previous }: TranslationOptions): readonly Statement[] {
  const kept = previous === undefined ? null : readPolicy(previous);
  if (kept === null || typeof kept === 'string') return statements;
  const describe = ({ isDeny, actions, resources, tests }: Statement): string =>
    JSON.stringify([isDeny, actions, resources, tests]);
  const existing = new Set(statements.map(describe));
  return [...statements, ...kept.statements.filter((statement) => !existing.has(describe(statement)))];
}

function applyStep(items: readonly Item[], step: (statement: Statement) => readonly Item[]): readonly Item[] {
  return items.flatMap((item) => (isStatement(item) ? step(item) : item));
}

function isStatement(item: Item): item is Statement {
  return !('kind' in item);
}

/** Spells out what MinIO reads in the statement, and drops it if it applies to no client there. */
function normalize(original: Statement, { bucket }: TranslationOptions): readonly Item[] {
  const statement = mapTexts(original, (text) => text.replace(LITERAL_VARIABLE, () => '${$}{'));
  if (bucket === undefined) return [{ ...statement, principal: undefined }];
  const { principal } = statement;
  const names = toStrings(isJsonObject(principal) ? principal['AWS'] : principal) ?? [];
  const forAnonymous = names.includes('*') ? [{ ...statement, principal: '*' }] : [];
  return names.join() === '*' ? forAnonymous : [NAMED_PRINCIPALS, ...forAnonymous];
}

function translateTests(statement: Statement, { bucket, reduces }: TranslationOptions): readonly Item[] {
  const isBucketPolicy = bucket !== undefined;
  const translated = translateConditions(statement, isBucketPolicy);
  const laxKey = translated && findLaxKey(translated, isBucketPolicy);
  if (!reduces && !statement.isDeny)
    return isBucketPolicy || translated === null || laxKey !== null ? [statement] : widen(statement, translated);
  if (laxKey !== null) return [omit(statement, `The condition key "${laxKey}" has other values in dht.`)];
  if (!statement.isDeny)
    return translated === null ? [] : [{ ...translated, ...(!isBucketPolicy && { isMinio: true }) }];
  const inMinio = translated === null ? [] : [translated, ...listNewTagDenials(translated)];
  return translated === statement || reduces ? inMinio : [statement, ...inMinio];
}

/** An Allow gains MinIO's meaning only for the requests that meet its conditions both there and on AWS. */
function widen(allow: Statement, translated: Statement): readonly Statement[] {
  if (translated === allow) return [{ ...allow, isMinio: true }];
  return [allow, { ...allow, tests: [...allow.tests, ...translated.tests], isMinio: true }];
}

/** Removes from an Allow what MinIO does not allow with it. */
function narrow(statement: Statement, all: readonly Statement[], { bucket }: TranslationOptions): readonly Statement[] {
  if (statement.isDeny) return [statement];
  const confined = confineVersionActions(statement, all);
  // MinIO never lets an anonymous client change a retention.
  return bucket === undefined ? confined : confined.flatMap((it) => removeActions(it, ['s3:PutObjectRetention']));
}

function translateResources(statement: Statement, { reduces }: TranslationOptions): readonly Item[] {
  const confined = statement.isDeny || statement.isMinio === true ? confineToObjects(statement) : [statement];
  if (statement.isDeny || confined[0] === statement) return confined;
  return [reduces ? UNMATCHED_BUCKETS : { ...statement, isMinio: false }, ...confined];
}

/** What dht rejects and cannot do without is found by the parser. */
function removeRejected(original: Statement, bucket: string | undefined): readonly Item[] {
  const { statement, droppedActions } = removeInapplicable(original, bucket);
  const reason = `Dropped the unsupported actions ${droppedActions.toSorted().join(', ')}.`;
  const isReported = droppedActions.length > 0 && !original.isDeny && !original.actions.isNegated;
  const omissions = isReported ? [{ kind: 'part', reason } as const] : [];
  if (statement === null) return omissions;
  const error = findError(formatPolicy({ version: VERSION, statements: [statement] }), bucket, true);
  return [...omissions, error === null ? statement : omit(statement, error)];
}

function omit({ isDeny }: Statement, reason: string): Omission {
  return isDeny ? { kind: 'deny', reason } : { kind: 'allow', reason: `Dropped an Allow statement: ${reason}` };
}

function findError(text: string, bucket: string | undefined, isTranslation = false): string | null {
  const policy = bucket === undefined ? parseIdentityPolicy(text, isTranslation) : parsePolicy(text, bucket);
  return typeof policy === 'string' ? policy : null;
}
