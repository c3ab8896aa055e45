/** Lifecycle rules as a document. What isn't supported is refused, never left out. */
import type { Tags } from '../../s3/attributes.ts';
import { DAY_MS, type LifecycleRule } from '../../s3/lifecycle-rules.ts';
import { S3Error } from '../../s3/s3-error.ts';
import { isoDate } from './dates.ts';
import { malformed, type XmlElement, type XmlNode } from './xml.ts';

const RULES_MAX = 1000;
const ID_CHARACTERS_MAX = 255;

/** `newId`: for a rule without an id. MalformedXML, InvalidArgument, InvalidRequest, NotImplemented. */
export function parseLifecycle(root: XmlElement, newId: () => string): readonly LifecycleRule[] {
  const rules = root.all('Rule').map((rule) => parseRule(rule, newId));
  if (rules.length === 0 || rules.length > RULES_MAX) throw malformed(`it needs 1 to ${RULES_MAX} rules`);
  if (new Set(rules.map(({ id }) => id)).size < rules.length)
    throw new S3Error('InvalidArgument', 'Rule ID must be unique. Found same ID for more than one rule');
  return rules;
}

function parseRule(rule: XmlElement, newId: () => string): LifecycleRule {
  const id = rule.textOf('ID') ?? '';
  if (id.length > ID_CHARACTERS_MAX)
    throw new S3Error('InvalidArgument', `ID length should not exceed allowed limit of ${ID_CHARACTERS_MAX}`);
  const status = rule.oneOf('Status', ['Enabled', 'Disabled']);
  const transition = rule.children.find(({ name }) => name.endsWith('Transition'));
  // What is wrong with it is said first: a client that hears of something missing looks no further.
  if (transition !== undefined) parseDate(transition);
  if (transition !== undefined)
    throw new S3Error('NotImplemented', `${transition.name} is not supported: all objects are kept in the same way.`);
  const expiration = parseExpiration(rule.child('Expiration'));
  const noncurrent = rule.child('NoncurrentVersionExpiration');
  const abort = rule.child('AbortIncompleteMultipartUpload');
  if (expiration === null && noncurrent === null && abort === null) throw malformed('a Rule has no action');
  return {
    id: id === '' ? newId() : id,
    isEnabled: status === 'Enabled',
    ...parseFilter(rule),
    expiration,
    noncurrent:
      noncurrent === null
        ? null
        : {
            days: noncurrent.integerOf('NoncurrentDays', 1) ?? 0,
            kept: noncurrent.integerOf('NewerNoncurrentVersions', 0) ?? 0,
          },
    abortUploadsDays: abort === null ? null : (abort.integerOf('DaysAfterInitiation', 1) ?? 0),
  };
}

type Filter = Pick<LifecycleRule, 'prefix' | 'tags' | 'sizeAbove' | 'sizeBelow' | 'form'>;

function parseFilter(rule: XmlElement): Filter {
  const filter = rule.child('Filter');
  if (filter === null) {
    const prefix = rule.textOf('Prefix');
    if (prefix === null) throw malformed('a Rule has no Filter');
    return { prefix, tags: [], sizeAbove: null, sizeBelow: null, form: 'prefix' };
  }
  const and = filter.child('And');
  const part = and ?? filter;
  const tags: Tags = part.all('Tag').map((tag) => [tag.need('Key').text, tag.need('Value').text] as const);
  return {
    prefix: part.textOf('Prefix') ?? '',
    tags,
    sizeAbove: part.integerOf('ObjectSizeGreaterThan', 0, Number.MAX_SAFE_INTEGER),
    sizeBelow: part.integerOf('ObjectSizeLessThan', 0, Number.MAX_SAFE_INTEGER),
    form: and === null ? 'filter' : 'and',
  };
}

function parseExpiration(element: XmlElement | null): LifecycleRule['expiration'] {
  if (element === null) return null;
  const days = element.integerOf('Days', 1);
  const date = element.textOf('Date');
  const markers = element.textOf('ExpiredObjectDeleteMarker');
  if ([days, date, markers].filter((one) => one !== null).length !== 1)
    throw malformed('an Expiration has one of Days, Date and ExpiredObjectDeleteMarker');
  if (days !== null) return { days };
  const atMs = parseDate(element);
  if (atMs === null) return markers === 'true' ? { markers: true } : null;
  return { atMs };
}

/** Null: it has none. */
function parseDate(element: XmlElement): number | null {
  const date = element.textOf('Date');
  if (date === null) return null;
  const atMs = Date.parse(date);
  if (Number.isNaN(atMs)) throw malformed(`the Date of an ${element.name} is no date`);
  if (atMs % DAY_MS !== 0) throw new S3Error('InvalidArgument', "'Date' must be at midnight GMT");
  return atMs;
}

export function lifecycleDocument(rules: readonly LifecycleRule[]): XmlNode {
  return ['LifecycleConfiguration', rules.map(ruleNode)];
}

function ruleNode(rule: LifecycleRule): XmlNode {
  const { expiration, noncurrent, abortUploadsDays } = rule;
  return [
    'Rule',
    [
      expiration === null ? null : ['Expiration', expirationNodes(expiration)],
      ['ID', rule.id],
      filterNode(rule),
      ['Status', rule.isEnabled ? 'Enabled' : 'Disabled'],
      noncurrent === null
        ? null
        : [
            'NoncurrentVersionExpiration',
            [
              ['NoncurrentDays', noncurrent.days],
              noncurrent.kept === 0 ? null : ['NewerNoncurrentVersions', noncurrent.kept],
            ],
          ],
      abortUploadsDays === null
        ? null
        : ['AbortIncompleteMultipartUpload', [['DaysAfterInitiation', abortUploadsDays]]],
    ],
  ];
}

function expirationNodes(expiration: NonNullable<LifecycleRule['expiration']>): readonly XmlNode[] {
  if ('days' in expiration) return [['Days', expiration.days]];
  if ('atMs' in expiration) return [['Date', isoDate(expiration.atMs)]];
  return [['ExpiredObjectDeleteMarker', true]];
}

function filterNode({ form, prefix, tags, sizeAbove, sizeBelow }: LifecycleRule): XmlNode {
  if (form === 'prefix') return ['Prefix', prefix];
  const parts: readonly XmlNode[] = [
    prefix === '' && (tags.length > 0 || sizeAbove !== null || sizeBelow !== null) ? null : ['Prefix', prefix],
    ...tags.map(([name, value]): XmlNode => [
      'Tag',
      [
        ['Key', name],
        ['Value', value],
      ],
    ]),
    sizeAbove === null ? null : ['ObjectSizeGreaterThan', sizeAbove],
    sizeBelow === null ? null : ['ObjectSizeLessThan', sizeBelow],
  ];
  return ['Filter', form === 'and' ? [['And', parts]] : parts];
}
