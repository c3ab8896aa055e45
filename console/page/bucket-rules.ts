/** Lifecycle and CORS rules, as far as forms show them; what they don't show goes back as it came. */
import { ApiError, ask, escapeXml, parseXml, textIn } from './api.ts';
import { bucketPath } from './objects.ts';

export interface LifecycleRule {
  readonly id: string;
  /** What the names of its files begin with. */
  readonly prefix: string;
  /** Days, as they are typed; "": never. */
  readonly files: string;
  readonly versions: string;
  readonly uploads: string;
}

export interface KeptRule {
  readonly id: string;
  readonly xml: string;
}

export interface LoadedRules<T> {
  readonly rules: readonly T[];
  /** The document that the rules were read from, or null if there was none. */
  readonly stored: string | null;
}

export interface Lifecycle extends LoadedRules<LifecycleRule> {
  /** Those that a form can't show. */
  readonly kept: readonly KeptRule[];
}

export interface CorsRule {
  /** With spaces between them. */
  readonly sites: string;
  readonly methods: readonly string[];
  /** XML of everything else. */
  readonly others: string;
}

/** A setting of the bucket as it is stored; null: there is none. */
export async function getSetting(bucket: string, name: string): Promise<string | null> {
  try {
    return await (await ask(`${bucketPath(bucket)}?${name}`)).text();
  } catch (error) {
    if (error instanceof ApiError && error.status === 404) return null;
    throw error;
  }
}

/**
 * Replaces a bucket setting, or deletes it if `body` is null. Throws if the stored one is no longer `expected`.
 * S3 has no conditional write for settings, so a change between the two requests still goes unnoticed.
 */
export async function setSetting(
  bucket: string,
  name: string,
  body: string | null,
  expected: string | null,
): Promise<void> {
  if ((await getSetting(bucket, name)) !== expected)
    throw new Error('Nothing was saved: this setting has changed since it was loaded. Reopen the settings.');
  await ask(`${bucketPath(bucket)}?${name}`, body === null ? { method: 'DELETE' } : { method: 'PUT', body });
}

const SHOWN = ['ID', 'Status', 'Prefix', 'Filter', 'Expiration', 'Days', 'NoncurrentVersionExpiration'].concat(
  'NoncurrentDays',
  'AbortIncompleteMultipartUpload',
  'DaysAfterInitiation',
);

export async function getLifecycle(bucket: string): Promise<Lifecycle> {
  const rules: LifecycleRule[] = [];
  const kept: KeptRule[] = [];
  const stored = await getSetting(bucket, 'lifecycle');
  for (const rule of elementsOf(stored, 'Rule')) {
    const isShown = [...rule.getElementsByTagName('*')].every(({ tagName }) => SHOWN.includes(tagName));
    const id = textIn(rule, 'ID');
    // A text input drops line breaks, which would change the objects that the rule applies to.
    if (!isShown || /[\r\n]/.test(textIn(rule, 'Prefix')) || textIn(rule, 'Status') !== 'Enabled')
      kept.push({ id, xml: xmlOf(rule) });
    else
      rules.push({
        id,
        prefix: textIn(rule, 'Prefix'),
        files: textIn(rule, 'Days'),
        versions: textIn(rule, 'NoncurrentDays'),
        uploads: textIn(rule, 'DaysAfterInitiation'),
      });
  }
  return { rules, kept, stored };
}

export async function setLifecycle(bucket: string, { rules, kept, stored }: Lifecycle): Promise<void> {
  const all = [...kept.map(({ xml }) => xml), ...rules.map(lifecycleXml)];
  const body = `<LifecycleConfiguration>${all.join('')}</LifecycleConfiguration>`;
  await setSetting(bucket, 'lifecycle', all.length === 0 ? null : body, stored);
}

function lifecycleXml({ id, prefix, files, versions, uploads }: LifecycleRule): string {
  const action = (name: string, unit: string, days: string): string =>
    days === '' ? '' : element(name, element(unit, escapeXml(days)));
  return element(
    'Rule',
    (id === '' ? '' : element('ID', escapeXml(id))) +
      element('Status', 'Enabled') +
      element('Filter', element('Prefix', escapeXml(prefix))) +
      action('Expiration', 'Days', files) +
      action('NoncurrentVersionExpiration', 'NoncurrentDays', versions) +
      action('AbortIncompleteMultipartUpload', 'DaysAfterInitiation', uploads),
  );
}

/** Enough for pages that read files and upload them, in parts too. */
export const CORS_DEFAULTS = '<AllowedHeader>*</AllowedHeader><ExposeHeader>ETag</ExposeHeader>';

export const sitesOf = ({ sites }: CorsRule): readonly string[] => sites.trim().split(/\s+/);

export async function getCors(bucket: string): Promise<LoadedRules<CorsRule>> {
  const stored = await getSetting(bucket, 'cors');
  const rules = elementsOf(stored, 'CORSRule').map((rule) => {
    const texts = (name: string): string[] =>
      [...rule.getElementsByTagName(name)].map(({ textContent }) => textContent ?? '');
    const others = [...rule.children].filter(({ tagName }) => !/^Allowed(?:Origin|Method)$/.test(tagName));
    return {
      sites: texts('AllowedOrigin').join(' '),
      methods: texts('AllowedMethod'),
      others: others.map(xmlOf).join(''),
    };
  });
  return { rules, stored };
}

export async function setCors(bucket: string, { rules, stored }: LoadedRules<CorsRule>): Promise<void> {
  const each = (name: string, texts: readonly string[]): string =>
    texts.map((text) => element(name, escapeXml(text))).join('');
  const nodes = rules.map((rule) =>
    element('CORSRule', each('AllowedOrigin', sitesOf(rule)) + each('AllowedMethod', rule.methods) + rule.others),
  );
  await setSetting(bucket, 'cors', rules.length === 0 ? null : element('CORSConfiguration', nodes.join('')), stored);
}

function elementsOf(text: string | null, name: string): readonly Element[] {
  if (text === null) return [];
  const parsed = parseXml(text);
  // DOMParser returns the part before an error. Saving that would drop the remaining rules.
  if (parsed.querySelector('parsererror') !== null)
    throw new Error('These rules cannot be shown. Edit them with an S3 client.');
  return [...parsed.getElementsByTagName(name)];
}

function element(name: string, content: string): string {
  return `<${name}>${content}</${name}>`;
}

function xmlOf(node: Element): string {
  return new XMLSerializer().serializeToString(node).replace(/ xmlns="[^"]*"/, '');
}
