/**
 * Translates a policy that was written for MinIO into one with AWS's semantics, which is what every node enforces.
 * Source: docs/guides/identity-policies.md, "Policies written for MinIO". test/e2e/minio-volume/policies.release.ts
 * compares the result with a real MinIO.
 */
import { isJsonObject, type JsonObject } from '../../../common/domain/http/json-values.ts';
import { parseIdentityPolicy } from '../identity-policy.ts';
import { ARN_PREFIX, omitEmptyLists, parsePolicy } from '../policy-parser.ts';
import {
  allowVersionReads,
  confineVersionActions,
  extendExcludedActions,
  listAdminDenials,
  removeActions,
  toStrings,
} from './actions.ts';
import {
  addTest,
  assumeAbsent,
  findLaxKey,
  listNewTagDenials,
  renameUserKeys,
  translateConditions,
  withTests,
} from './conditions.ts';
import { addBucketResources, confineToObjects } from './resources.ts';

export interface TranslationOptions {
  /** The bucket of a bucket policy. Omitted for an identity policy. */
  readonly bucket?: string | undefined;
  /** Whether an Allow in an identity policy gains the reads and listings that MinIO implies. */
  readonly widensAllows: boolean;
  /**
   * Whether to remove what would allow more than in MinIO, and what dht rejects but need not enforce. If not, an
   * invalid policy has no result.
   */
  readonly reduces: boolean;
}

/** For a policy that a client sends to a running server. Only its exclusions grow. */
export const ON_SERVER = { widensAllows: false, reduces: false } as const satisfies TranslationOptions;
/** For a policy that MinIO has enforced. The result allows no more than MinIO did. */
export const ON_IMPORT = { widensAllows: true, reduces: true } as const satisfies TranslationOptions;

export interface TranslatedPolicy {
  /** JSON. Null if `error` is set, or if no statement has an effect. */
  readonly document: string | null;
  /** Why dht cannot enforce the policy. */
  readonly error: string | null;
  /** Whether the original may have a Deny statement. If so, its users must not be enabled without it. */
  readonly hasDeny: boolean;
  /** What was dropped, and why. */
  readonly problems: readonly string[];
}

/** In dht, only roles allow these. */
const ADMIN_ACTION = /^(?:admin|kms):/;
const KNOWN_VARIABLES =
  'aws:(?:username|groups|principaltype|Referer|SourceIp|UserAgent|SecureTransport|CurrentTime|EpochTime)\\}|' +
  's3:(?:authType|signature|x-amz-content-sha256|LocationConstraint)|jwt:|ldap:';
/** Starts what MinIO takes as literal text, because it does not know such a variable. */
const LITERAL_VARIABLE = new RegExp(`\\$\\{(?![*?$]\\}|${KNOWN_VARIABLES})`, 'g');
const CALLER_KEY = /["{](?:aws:(?:username|principaltype)|jwt:\w+|s3:(?:authtype|signature\w+|x-amz-content-\w+))["}]/i;
const IS_ANONYMOUS = ['StringEquals', 'aws:PrincipalType', ['Anonymous']] as const;
const ANY_STATEMENT = { Effect: 'Allow', Principal: '*', Resource: `${ARN_PREFIX}*` };
const NAMED_PRINCIPALS =
  'Dropped the statements for users, because MinIO applies a bucket policy only to anonymous clients.';

/** @returns `text` itself as the document, if the policy needs no change. */
export function translatePolicy(text: string, options: TranslationOptions): TranslatedPolicy {
  const { bucket, reduces } = options;
  const invalidity = reduces ? null : findError(text, bucket);
  const policy = parseDocument(text);
  if (policy === null || invalidity !== null)
    return { document: null, error: invalidity ?? 'The policy is malformed.', hasDeny: true, problems: [] };
  // On a running server, a bucket policy may name users, and does so by their canonical ID.
  const statements = bucket === undefined || reduces ? policy.statements.map(renameUserKeys) : policy.statements;
  const translation = new Translation(statements, options);
  const Statement = translation.run();
  const result = { hasDeny: policy.statements.some(isDeny), problems: [...translation.problems] };
  if (translation.error !== null || (reduces && Statement.length === 0))
    return { document: null, error: translation.error, ...result };
  // MinIO expands policy variables whatever the version is.
  const expanded = reduces || bucket === undefined ? Statement : Statement.filter(isDeny);
  const version = JSON.stringify(expanded).includes('${') && { Version: '2012-10-17' };
  const header = reduces && bucket === undefined ? { Version: '2012-10-17' } : { ...policy.header, ...version };
  const translated = JSON.stringify({ ...header, Statement });
  const isSame = translated === JSON.stringify({ ...policy.header, Statement: policy.statements });
  const document = isSame ? text : translated;
  // A stored bucket policy may have statements that cannot apply.
  const error = bucket === undefined || reduces ? findError(document, bucket) : null;
  return { document: error === null ? document : null, error, ...result };
}

/**
 * MinIO applies a bucket policy only to anonymous clients. An import does the same if the policy can tell a user from
 * one, because it could then allow a user more than is public.
 */
export function testsCaller(json: string): boolean {
  return CALLER_KEY.test(json);
}

class Translation {
  readonly problems = new Set<string>();
  error: string | null = null;
  readonly #statements: readonly JsonObject[];
  readonly #options: TranslationOptions;

  constructor(statements: readonly JsonObject[], options: TranslationOptions) {
    this.#statements = statements;
    this.#options = options;
  }

  run(): readonly JsonObject[] {
    const { bucket, reduces, widensAllows } = this.#options;
    const originals = reduces ? this.#statements.flatMap((it) => this.#normalize(it)) : this.#statements;
    let statements: readonly JsonObject[] = originals
      .flatMap((statement) => this.#translateConditions(statement))
      .flatMap(extendExcludedActions);
    if (reduces) statements = statements.flatMap((statement, _, all) => this.#narrow(statement, all));
    if (bucket === undefined) {
      statements = statements.flatMap((it) => (reduces || isDeny(it) ? this.#confineToObjects(it) : it));
      statements = addBucketResources(widensAllows ? statements.map(allowVersionReads) : statements, widensAllows);
      statements = [...statements, ...originals.flatMap(listAdminDenials)];
    } else if (reduces && testsCaller(JSON.stringify(originals)))
      statements = statements.map((statement) => addTest(statement, IS_ANONYMOUS));
    return reduces ? statements.flatMap((statement) => this.#removeRejected(statement)) : statements;
  }

  /** Spells out what MinIO reads in the statement, and drops it if it applies to no client there. */
  #normalize(original: JsonObject): readonly JsonObject[] {
    const statement = JSON.parse(JSON.stringify(original).replace(LITERAL_VARIABLE, () => '${$}{')) as JsonObject;
    if (this.#options.bucket === undefined) {
      const { Principal: _ignored, ...rest } = statement;
      return [rest];
    }
    const { Principal: principal } = statement;
    const names = toStrings(isJsonObject(principal) ? principal['AWS'] : principal);
    if (names.join() === '*') return [statement];
    this.problems.add(NAMED_PRINCIPALS);
    return names.includes('*') ? [{ ...statement, Principal: '*' }] : [];
  }

  #translateConditions(statement: JsonObject): readonly JsonObject[] {
    const { bucket, reduces } = this.#options;
    if (!reduces && !isDeny(statement)) return [statement];
    const translated = translateConditions(statement, bucket !== undefined);
    const key = translated && findLaxKey(translated, bucket !== undefined);
    if (key !== null) return this.#reject(statement, `The condition key "${key}" has other values in dht.`);
    if (!isDeny(statement)) return translated === null ? [] : [translated];
    const inMinio = translated === null ? [] : [translated, ...listNewTagDenials(translated)];
    if (translated === statement || reduces) return inMinio;
    return [statement, ...inMinio.map(({ Sid: _sid, ...rest }) => rest)];
  }

  /** Removes from an Allow what MinIO does not allow with it. */
  #narrow(statement: JsonObject, all: readonly JsonObject[]): readonly JsonObject[] {
    if (isDeny(statement)) return [statement];
    const confined = confineVersionActions(statement, all);
    // MinIO never lets an anonymous client change a retention.
    return this.#options.bucket === undefined
      ? confined
      : confined.flatMap((it) => removeActions(it, ['s3:PutObjectRetention']));
  }

  #confineToObjects(statement: JsonObject): readonly JsonObject[] {
    const confined = confineToObjects(statement);
    if (confined[0] !== statement)
      this.problems.add('Dropped the actions on buckets from a resource that matches no bucket in MinIO.');
    return confined;
  }

  /** An action that dht rejects either does not exist in dht, or cannot apply to the statement's resources. */
  #removeRejected(statement: JsonObject): readonly JsonObject[] {
    const { bucket } = this.#options;
    const check = (candidate: JsonObject): string | null =>
      findError(JSON.stringify({ Version: '2012-10-17', Statement: [candidate] }), bucket);
    const element = 'NotAction' in statement ? 'NotAction' : 'Action';
    const isAllowed = !isDeny(statement) && element === 'Action';
    const names = toStrings(statement[element]);
    const isAdmin = (name: string): boolean => isAllowed && ADMIN_ACTION.test(name);
    if (!names.some(isAdmin) && check(statement) === null) return [statement];
    const isInapplicable = (candidate: JsonObject): boolean => /not apply to|^No action/.test(check(candidate) ?? '');
    const isRejected = (name: string): boolean =>
      isAdmin(name) ||
      /^Unknown action/.test(check({ ...ANY_STATEMENT, Action: name }) ?? '') ||
      (element === 'Action' && isInapplicable({ ...withTests(statement, []), Action: name }));
    const { kept = [], dropped = [] } = Object.groupBy(names, (name) => (isRejected(name) ? 'dropped' : 'kept'));
    if (isAllowed && dropped.length > 0)
      this.problems.add(`Dropped the unsupported actions ${dropped.toSorted().join(', ')}.`);
    if (kept.length === 0 && names.length > 0 && element === 'Action') return [];
    const { NotAction: _names, ...rest } = statement;
    const named =
      kept.length === 0 && names.length > 0 ? { ...rest, Action: 's3:*' } : { ...statement, [element]: kept };
    if (isInapplicable(withTests(named, []))) return [];
    const reduced = assumeAbsent(named, (test) => isInapplicable(withTests(named, [test])));
    const error = reduced && check(reduced);
    return reduced === null ? [] : error === null ? [reduced] : this.#reject(statement, error);
  }

  #reject(statement: JsonObject, reason: string): readonly JsonObject[] {
    if (isDeny(statement)) this.error ??= reason;
    else this.problems.add(`Dropped an Allow statement: ${reason}`);
    return [];
  }
}

/** Returns null unless the text is an object with statements. */
function parseDocument(
  text: string,
): { readonly header: JsonObject; readonly statements: readonly JsonObject[] } | null {
  let document: unknown;
  try {
    document = JSON.parse(text);
  } catch {
    return null;
  }
  if (!isJsonObject(document) || !('Statement' in document)) return null;
  const { Statement: value, ...header } = document;
  const statements = [value ?? []].flat().map(omitEmptyLists);
  return statements.every(isJsonObject) ? { header, statements } : null;
}

/** A statement with an invalid effect may have been meant as a Deny. */
function isDeny({ Effect }: JsonObject): boolean {
  return Effect !== 'Allow';
}

function findError(text: string, bucket: string | undefined): string | null {
  const policy = bucket === undefined ? parseIdentityPolicy(text) : parsePolicy(text, bucket);
  return typeof policy === 'string' ? policy : null;
}
