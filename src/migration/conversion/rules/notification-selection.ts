/** Keeps the notification rules whose target dht has, with the events that it accepts. */
import { isUnsentEvent } from '../../../api/s3/event-filter.ts';
import { parseNotificationRules } from '../../../api/s3/operations/bucket-notification.ts';
import { parseXml } from '../../../api/s3/xml.ts';
import { parseTargetArn } from '../../../common/domain/targets/notification-target.ts';
import { getChildText, type ResponseElement } from '../../../common/s3-client/xml-response.ts';
import {
  findRejection,
  formatDocument,
  nameRule,
  omitChildren,
  type RuleProblem,
  type RuleSelection,
} from './rule-selection.ts';

const ROOT = 'NotificationConfiguration';

/** @param targetIds - Those of dht's webhooks and brokers. */
export function selectNotificationRules(root: ResponseElement, targetIds: ReadonlySet<string>): RuleSelection {
  const kept: ResponseElement[] = [];
  const problems: RuleProblem[] = [];
  for (const [index, original] of root.children.entries()) {
    const report = (reason: string, isLost = true): void =>
      void problems.push({ rule: nameRule(original, index), reason, isLost });
    const arn = getChildText(original, 'Queue');
    const targetId = parseTargetArn(arn);
    if (targetId === null) report(`dht does not support the type of its target ${arn}`);
    else if (!targetIds.has(targetId)) report(`its target ${arn} is not defined by MINIO_NOTIFY_* variables`);
    else {
      const rule = selectEvents(original, report);
      const rejection = findRulesRejection([...kept, rule]);
      if (rejection === null) kept.push(rule);
      else report(rejection);
    }
  }
  return { document: kept.length === 0 ? null : formatDocument(ROOT, kept), problems };
}

/** Returns the rule unchanged if none of its events would be sent. */
function selectEvents(rule: ResponseElement, report: (reason: string, isLost?: boolean) => void): ResponseElement {
  const rest = omitChildren(rule, ['Event']);
  const withEvents = (events: ResponseElement[]): ResponseElement => ({
    ...rest,
    children: [...rest.children, ...events],
  });
  const events = rule.children.filter(({ name }) => name === 'Event');
  const unsent = events.filter(({ text }) => isUnsentEvent(text));
  const rejected = events.filter((it) => !unsent.includes(it) && findRulesRejection([withEvents([it])]) !== null);
  if (unsent.length + rejected.length === events.length) return rule;
  const describe = (list: ResponseElement[]): string => `dht does not send ${list.map(({ text }) => text).join(', ')}`;
  // `mc event add` includes reads unless it is told otherwise, so they do not block.
  if (unsent.length > 0) report(describe(unsent), false);
  if (rejected.length > 0) report(describe(rejected));
  return withEvents(events.filter((event) => !rejected.includes(event)));
}

function findRulesRejection(rules: readonly ResponseElement[]): string | null {
  return findRejection(() => parseNotificationRules(parseXml(formatDocument(ROOT, rules), ROOT)));
}
