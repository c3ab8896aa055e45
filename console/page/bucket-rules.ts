/**
 * Converts lifecycle, CORS, notification and replication rules between XML and form values. Unsupported settings are
 * written back unchanged.
 */
import { formatTargetArn, parseTargetArn } from '../../src/common/domain/targets/notification-target.ts';
import { useRef, useState } from 'preact/hooks';
import { ApiError, apiFetch, escapeXml, parseXml, getElementText } from './api.ts';
import { useRead, type Read } from './data.ts';
import { toBucketUrl } from './objects.ts';

export interface LifecycleRule {
  readonly id: string;
  readonly prefix: string;
  /** The day counts are raw form input; "" disables the action. */
  readonly expirationDays: string;
  readonly noncurrentDays: string;
  readonly abortUploadDays: string;
}

export interface UnsupportedRule {
  readonly id: string;
  readonly xml: string;
}

export interface LoadedRules<T> {
  readonly rules: readonly T[];
  /** The document that the rules were read from, or null if there was none. */
  readonly storedConfig: string | null;
}

export interface Lifecycle extends LoadedRules<LifecycleRule> {
  /** Rules that the form cannot represent. */
  readonly unsupported: readonly UnsupportedRule[];
}

export interface CorsRule {
  /** Separated by spaces or commas. */
  readonly origins: string;
  readonly methods: readonly string[];
  /** The remaining child elements of the rule, as XML. */
  readonly extraXml: string;
}

/** Returns a bucket subresource such as "cors" or "policy", or null if it is not set. */
async function getSetting(bucket: string, name: string, signal?: AbortSignal): Promise<string | null> {
  try {
    return await (await apiFetch(`${toBucketUrl(bucket)}?${name}`, { signal })).text();
  } catch (error) {
    if (error instanceof ApiError && error.status === 404) return null;
    throw error;
  }
}

/**
 * Replaces a bucket setting, or deletes it if `body` is null. Throws if the stored value differs from `expected`. S3
 * has no conditional write for settings, so a change between the GET and the PUT goes undetected.
 */
async function setSetting(bucket: string, name: string, body: string | null, expected: string | null): Promise<void> {
  if ((await getSetting(bucket, name)) !== expected)
    throw new Error('Nothing was saved: this setting has changed since it was loaded. Reopen the settings.');
  await apiFetch(`${toBucketUrl(bucket)}?${name}`, body === null ? { method: 'DELETE' } : { method: 'PUT', body });
}

export interface Setting {
  /** Null if the setting is not set, and undefined until it has loaded. */
  readonly stored: string | null | undefined;
  readonly read: Read<unknown>;
  /** @see setSetting */
  readonly save: (body: string | null) => Promise<void>;
}

export function useSetting(bucket: string, name: string): Setting {
  const load = async (signal: AbortSignal): Promise<Pick<Setting, 'stored'>> => ({
    stored: await getSetting(bucket, name, signal),
  });
  const read = useRead(['bucket-setting', bucket, name], load);
  const [saved, setSaved] = useState<{ readonly stored: string | null; readonly at: number } | null>(null);
  const stored = (saved !== null && saved.at > (read.readAt ?? 0) ? saved : read.value)?.stored;
  // Several controls edit one policy. Concurrent saves would both pass the check, and one would undo the other.
  const isSaving = useRef(false);
  const save = async (body: string | null): Promise<void> => {
    if (isSaving.current) throw new Error('Nothing was saved: another change of this setting is still running.');
    isSaving.current = true;
    try {
      await setSetting(bucket, name, body, stored ?? null);
      // The save has succeeded even if this reload fails. In that case the next save may be rejected as stale.
      setSaved({ stored: await getSetting(bucket, name).catch(() => body), at: performance.now() });
    } finally {
      isSaving.current = false;
    }
  };
  return { stored, read, save };
}

const SUPPORTED_ELEMENTS = [
  'ID',
  'Status',
  'Prefix',
  'Filter',
  'Expiration',
  'Days',
  'NoncurrentVersionExpiration',
].concat('NoncurrentDays', 'AbortIncompleteMultipartUpload', 'DaysAfterInitiation');

export async function getLifecycle(bucket: string, signal?: AbortSignal): Promise<Lifecycle> {
  const rules: LifecycleRule[] = [];
  const unsupported: UnsupportedRule[] = [];
  const storedConfig = await getSetting(bucket, 'lifecycle', signal);
  for (const rule of parseElements(storedConfig, 'Rule')) {
    const isSupported = [...rule.getElementsByTagName('*')].every(({ tagName }) =>
      SUPPORTED_ELEMENTS.includes(tagName),
    );
    const id = getElementText(rule, 'ID');
    // A text input drops line breaks, which would change the objects that the rule applies to.
    if (!isSupported || /[\r\n]/.test(getElementText(rule, 'Prefix')) || getElementText(rule, 'Status') !== 'Enabled')
      unsupported.push({ id, xml: toXml(rule) });
    else
      rules.push({
        id,
        prefix: getElementText(rule, 'Prefix'),
        expirationDays: getElementText(rule, 'Days'),
        noncurrentDays: getElementText(rule, 'NoncurrentDays'),
        abortUploadDays: getElementText(rule, 'DaysAfterInitiation'),
      });
  }
  return { rules, unsupported, storedConfig };
}

export async function setLifecycle(bucket: string, { rules, unsupported, storedConfig }: Lifecycle): Promise<void> {
  const ruleElements = [...unsupported.map(({ xml }) => xml), ...rules.map(toLifecycleXml)];
  const body = `<LifecycleConfiguration>${ruleElements.join('')}</LifecycleConfiguration>`;
  await setSetting(bucket, 'lifecycle', ruleElements.length === 0 ? null : body, storedConfig);
}

function toLifecycleXml({ id, prefix, expirationDays, noncurrentDays, abortUploadDays }: LifecycleRule): string {
  const buildAction = (name: string, unit: string, days: string): string =>
    days === '' ? '' : buildElement(name, buildElement(unit, escapeXml(days)));
  return buildElement(
    'Rule',
    (id === '' ? '' : buildElement('ID', escapeXml(id))) +
      buildElement('Status', 'Enabled') +
      buildElement('Filter', buildElement('Prefix', escapeXml(prefix))) +
      buildAction('Expiration', 'Days', expirationDays) +
      buildAction('NoncurrentVersionExpiration', 'NoncurrentDays', noncurrentDays) +
      buildAction('AbortIncompleteMultipartUpload', 'DaysAfterInitiation', abortUploadDays),
  );
}

/** Sufficient for browser downloads and uploads. Multipart uploads need the ETag header exposed. */
export const CORS_DEFAULTS = '<AllowedHeader>*</AllowedHeader><ExposeHeader>ETag</ExposeHeader>';

export const parseOrigins = ({ origins }: CorsRule): readonly string[] => origins.match(/[^\s,]+/g) ?? [origins];

export async function getCors(bucket: string, signal?: AbortSignal): Promise<LoadedRules<CorsRule>> {
  const storedConfig = await getSetting(bucket, 'cors', signal);
  const rules = parseElements(storedConfig, 'CORSRule').map((rule) => {
    const getTexts = (name: string): string[] =>
      [...rule.getElementsByTagName(name)].map(({ textContent }) => textContent ?? '');
    const extraElements = [...rule.children].filter(({ tagName }) => !/^Allowed(?:Origin|Method)$/.test(tagName));
    return {
      origins: getTexts('AllowedOrigin').join(' '),
      methods: getTexts('AllowedMethod'),
      extraXml: extraElements.map(toXml).join(''),
    };
  });
  return { rules, storedConfig };
}

export async function setCors(bucket: string, { rules, storedConfig }: LoadedRules<CorsRule>): Promise<void> {
  const buildElements = (name: string, texts: readonly string[]): string =>
    texts.map((text) => buildElement(name, escapeXml(text))).join('');
  const ruleElements = rules.map((rule) =>
    buildElement(
      'CORSRule',
      buildElements('AllowedOrigin', parseOrigins(rule)) + buildElements('AllowedMethod', rule.methods) + rule.extraXml,
    ),
  );
  await setSetting(
    bucket,
    'cors',
    rules.length === 0 ? null : buildElement('CORSConfiguration', ruleElements.join('')),
    storedConfig,
  );
}

export interface NotificationRule {
  readonly id: string;
  /** The name of a registered webhook, or NAME:TYPE for a broker. */
  readonly webhook: string;
  readonly events: readonly string[];
  readonly prefix: string;
  readonly suffix: string;
}

export async function getNotifications(bucket: string, signal?: AbortSignal): Promise<LoadedRules<NotificationRule>> {
  const storedConfig = await getSetting(bucket, 'notification', signal);
  const rules = parseElements(storedConfig, 'QueueConfiguration').map((rule) => {
    const getFilter = (name: string): string => {
      const filter = [...rule.getElementsByTagName('FilterRule')].find((each) => getElementText(each, 'Name') === name);
      return filter === undefined ? '' : getElementText(filter, 'Value');
    };
    return {
      id: getElementText(rule, 'Id'),
      webhook: parseTargetArn(getElementText(rule, 'Queue')) ?? '',
      events: [...rule.getElementsByTagName('Event')].map(({ textContent }) => textContent ?? ''),
      prefix: getFilter('prefix'),
      suffix: getFilter('suffix'),
    };
  });
  return { rules, storedConfig };
}

export async function setNotifications(
  bucket: string,
  { rules, storedConfig }: LoadedRules<NotificationRule>,
): Promise<void> {
  const buildFilter = (name: string, value: string): string =>
    buildElement('FilterRule', buildElement('Name', name) + buildElement('Value', escapeXml(value)));
  const ruleElements = rules.map(({ id, webhook, events, prefix, suffix }) =>
    buildElement(
      'QueueConfiguration',
      buildElement('Id', escapeXml(id)) +
        buildElement('Queue', escapeXml(formatTargetArn(webhook))) +
        events.map((name) => buildElement('Event', escapeXml(name))).join('') +
        buildElement('Filter', buildElement('S3Key', buildFilter('prefix', prefix) + buildFilter('suffix', suffix))),
    ),
  );
  await setSetting(
    bucket,
    'notification',
    buildElement('NotificationConfiguration', ruleElements.join('')),
    storedConfig,
  );
}

export interface ReplicationRule {
  readonly id: string;
  readonly prefix: string;
  /** Raw form input. */
  readonly priority: string;
  readonly isEnabled: boolean;
  readonly includesExisting: boolean;
  readonly includesDeletes: boolean;
}

export interface Replication extends LoadedRules<ReplicationRule> {
  /** The name of a registered target. */
  readonly target: string;
  /** A bucket at the target. */
  readonly destination: string;
}

const ARN_PREFIX = 'arn:aws:s3:::';

export async function getReplication(bucket: string, signal?: AbortSignal): Promise<Replication> {
  const storedConfig = await getSetting(bucket, 'replication', signal);
  const rules = parseElements(storedConfig, 'Rule').map((rule) => {
    const isEnabled = (parent: string): boolean => rule.querySelector(`${parent} > Status`)?.textContent === 'Enabled';
    return {
      id: getElementText(rule, 'ID'),
      prefix: getElementText(rule, 'Prefix'),
      priority: getElementText(rule, 'Priority'),
      isEnabled: isEnabled(':scope'),
      includesExisting: isEnabled('ExistingObjectReplication'),
      includesDeletes: isEnabled('DeleteMarkerReplication'),
    };
  });
  const arn = parseElements(storedConfig, 'Bucket')[0]?.textContent ?? '';
  const [target = '', destination = ''] = arn.slice(ARN_PREFIX.length).split('/');
  return { rules, storedConfig, target, destination };
}

export async function setReplication(bucket: string, replication: Replication): Promise<void> {
  const { rules, storedConfig, target, destination } = replication;
  const buildStatus = (isEnabled: boolean): string => buildElement('Status', isEnabled ? 'Enabled' : 'Disabled');
  const ruleElements = rules.map((rule) =>
    buildElement(
      'Rule',
      (rule.id === '' ? '' : buildElement('ID', escapeXml(rule.id))) +
        buildElement('Priority', escapeXml(rule.priority)) +
        buildElement('Filter', buildElement('Prefix', escapeXml(rule.prefix))) +
        buildStatus(rule.isEnabled) +
        buildElement('ExistingObjectReplication', buildStatus(rule.includesExisting)) +
        buildElement('Destination', buildElement('Bucket', escapeXml(`${ARN_PREFIX}${target}/${destination}`))) +
        buildElement('DeleteMarkerReplication', buildStatus(rule.includesDeletes)),
    ),
  );
  const role = parseElements(storedConfig, 'Role').map(toXml);
  const body = buildElement('ReplicationConfiguration', [...role, ...ruleElements].join(''));
  await setSetting(bucket, 'replication', rules.length === 0 ? null : body, storedConfig);
}

function parseElements(text: string | null, name: string): readonly Element[] {
  if (text === null) return [];
  const parsed = parseXml(text);
  // On a syntax error, DOMParser returns a partial document. Saving it would drop the remaining rules.
  if (parsed.querySelector('parsererror') !== null)
    throw new Error('These rules cannot be displayed. Edit them with an S3 client.');
  return [...parsed.getElementsByTagName(name)];
}

export function buildElement(name: string, content: string): string {
  return `<${name}>${content}</${name}>`;
}

function toXml(node: Element): string {
  return new XMLSerializer().serializeToString(node).replace(/ xmlns="[^"]*"/, '');
}
