/** What the translations of MinIO's rules share. They ask the S3 API's own parsers what dht accepts, and do no I/O. */
import { S3Error } from '../../../api/http/errors/s3-error.ts';
import { formatXml, getChildText, type ResponseElement } from '../../../common/s3-client/xml-response.ts';

export interface RuleProblem {
  /** The rule's ID, or its position from 1. */
  readonly rule: string;
  readonly reason: string;
  /** False if it only works differently in dht, or was disabled. */
  readonly isLost: boolean;
}

export interface RuleSelection {
  /** The configuration for dht, or null if no rule is left. */
  readonly document: Buffer | null;
  readonly problems: readonly RuleProblem[];
}

export function createElement(name: string, content: string | readonly ResponseElement[]): ResponseElement {
  return typeof content === 'string'
    ? { name, children: [], text: content }
    : { name, children: [...content], text: '' };
}

export function formatDocument(name: string, rules: readonly ResponseElement[]): Buffer {
  return Buffer.from(formatXml(createElement(name, rules)));
}

/** Returns a copy without the children that have these names. */
export function omitChildren(element: ResponseElement, names: readonly string[]): ResponseElement {
  return { ...element, children: element.children.filter(({ name }) => !names.includes(name)) };
}

export function nameRule(rule: ResponseElement, index: number): string {
  return getChildText(rule, 'ID') || getChildText(rule, 'Id') || String(index + 1);
}

export function isEnabled(rule: ResponseElement): boolean {
  return getChildText(rule, 'Status') !== 'Disabled';
}

/** Returns the message of the S3Error that `parse` throws, or null. */
export function findRejection(parse: () => unknown): string | null {
  try {
    parse();
    return null;
  } catch (error) {
    if (error instanceof S3Error) return error.message;
    throw error;
  }
}
