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
  let bytes = 0;
  for (const [index, original] of root.children.filter(({ name }) => name === 'Rule').entries()) {
    const report = (reason: string): void =>
      void problems.push({ rule: nameRule(original, index), reason, isLost: isEnabled(original) });
    const rule = selectActions(original, report);
    if (rule === null) continue;
    const rejection = findRejection(() => (bytes += Buffer.byteLength(JSON.stringify(parseRule(rule)))));
    if (rejection !== null) report(rejection);
    else if (bytes > MAX_RULES_BYTES) report('the bucket has too many rules');
    else kept.push(rule);
  }
  return { document: kept.length === 0 ? null : formatDocument(ROOT, kept), problems };
}

/** Returns null if no action is left. */
function selectActions(rule: ResponseElement, report: (reason: string) => void): ResponseElement | null {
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
    const rejection = findRejection(() => parseRule(withActions([action])));
    if (rejection !== null) report(`its ${action.name} is dropped: ${rejection}`);
    return rejection === null ? [action] : [];
  });
  return actions.length === 0 ? null : withActions(actions);
}

function parseRule(rule: ResponseElement): unknown {
  return parseLifecycle(parseXml(formatDocument(ROOT, [rule]), ROOT), () => '');
}
