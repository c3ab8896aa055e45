/**
 * Keeps the lifecycle actions that dht supports. Actions only add deletions, so omitting one never deletes more. A
 * condition is never omitted.
 */
import { MAX_RULES_AND_TAGS_BYTES } from '../../../api/s3/bucket-configuration.ts';
import { parseLifecycle } from '../../../api/s3/operations/bucket-lifecycle.ts';
import { parseXml } from '../../../api/s3/xml.ts';
import { getChildText, type ResponseElement } from '../../../common/s3-client/xml-response.ts';
import {
  findRejection,
  formatDocument,
  isEnabled,
  nameRule,
  omitChildren,
  type RuleProblem,
  type RuleSelection,
} from './rule-selection.ts';

type LifecycleRule = ReturnType<typeof parseLifecycle>[number];

const ROOT = 'LifecycleConfiguration';
const ACTIONS = [
  ...['Expiration', 'NoncurrentVersionExpiration', 'AbortIncompleteMultipartUpload'],
  ...['Transition', 'NoncurrentVersionTransition', 'DelMarkerExpiration', 'AllVersionsExpiration'],
];
const ALL_VERSIONS = 'ExpiredObjectAllVersions';
/** Leaves room for the bucket's tags, and for generated IDs. */
const MAX_RULES_BYTES = MAX_RULES_AND_TAGS_BYTES * 0.75;

export function selectLifecycleRules(root: ResponseElement): RuleSelection {
  const kept: ResponseElement[] = [];
  const problems: RuleProblem[] = [];
  const limits: LifecycleRule[] = [];
  let bytes = 0;
  for (const [index, original] of root.children.filter(({ name }) => name === 'Rule').entries()) {
    const report = (reason: string): void =>
      void problems.push({ rule: nameRule(original, index), reason, isLost: isEnabled(original) });
    const rule = selectActions(original, limits, report);
    if (rule === null) continue;
    const rejection = findRejection(() => (bytes += Buffer.byteLength(JSON.stringify(parseRule(rule)))));
    if (rejection !== null) report(rejection);
    else if (bytes > MAX_RULES_BYTES) report('the bucket has too many rules');
    else kept.push(rule);
  }
  return { document: kept.length === 0 ? null : formatDocument(ROOT, kept), problems };
}

/**
 * Returns null if no action is left.
 *
 * @param limits - The earlier rules that limit the number of versions. This rule is added if it is one.
 */
function selectActions(
  rule: ResponseElement,
  limits: LifecycleRule[],
  report: (reason: string) => void,
): ResponseElement | null {
  const conditions = omitChildren(rule, ACTIONS);
  const withActions = (actions: ResponseElement[]): ResponseElement => ({
    ...conditions,
    children: [...conditions.children, ...actions],
  });
  const actions = rule.children.flatMap((child) => {
    if (!ACTIONS.includes(child.name)) return [];
    if (getChildText(child, ALL_VERSIONS) === 'true')
      report(`dht does not support ${ALL_VERSIONS}, so only the current version expires`);
    const action = omitChildren(child, [ALL_VERSIONS]);
    if (action.children.length === 0) return [];
    const parse = (): readonly LifecycleRule[] => parseRule(withActions([action]));
    const rejection = findRejection(parse) ?? admitLimit(parse(), limits);
    if (rejection !== null) report(`its ${action.name} is dropped: ${rejection}`);
    return rejection === null ? [action] : [];
  });
  return actions.length === 0 ? null : withActions(actions);
}

/**
 * Until 2025-04, MinIO applied only the first limit on the number of a key's versions, and matched it without tags
 * and sizes. Returns why this rule could therefore delete versions that MinIO has kept, or null.
 */
function admitLimit([rule]: readonly LifecycleRule[], limits: LifecycleRule[]): string | null {
  if (rule?.isEnabled !== true || !rule.noncurrent?.kept) return null;
  const { prefix, tags, sizeAbove, noncurrent: own } = rule;
  const describe = (circumstance: string): string =>
    `MinIO before 2025-04 ignores it ${circumstance}, so dht could delete versions that MinIO has kept`;
  if (tags.length > 0 || (sizeAbove ?? 0) > 0) return describe('with this filter');
  const isOverridden = limits.some(
    ({ prefix: other, noncurrent }) =>
      (prefix.startsWith(other) || other.startsWith(prefix)) &&
      noncurrent !== null &&
      (noncurrent.kept > own.kept || noncurrent.days > own.days),
  );
  limits.push(rule);
  return isOverridden ? describe('where an earlier rule applies') : null;
}

function parseRule(rule: ResponseElement): readonly LifecycleRule[] {
  return parseLifecycle(parseXml(formatDocument(ROOT, [rule]), ROOT), () => '');
}
