/**
 * Parses XML request bodies and serializes XML responses. A body is validated against its schema while it is parsed,
 * so the schema also bounds the depth and size of the tree.
 */
import sax from 'sax';
import { decodeText } from '../../common/domain/text/decode-text.ts';
import { CONTROL_REFERENCES, stripDeclaration } from '../../common/domain/text/lenient-xml.ts';
import { NOT_IN_XML } from '../../common/domain/text/xml-characters.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import { TextWriter, type Escapes } from './text-writer.ts';
import { ROOT_ALIASES, XML_SCHEMAS, type ChildRule, type Content, type XmlDocumentName } from './xml-schemas.ts';

const MAX_CDATA_SECTIONS = 10_000;
const MAX_ELEMENT_ATTRIBUTES = 100;
const NO_ATTRIBUTES = {};
/** The sax parser limits names, comments and other markup to 64 KiB, but checks that limit only between writes. */
const PARSER_CHUNK_LENGTH = 16 * 1024;
/** Parser writes between yields to the event loop. One such batch takes about 10 ms on the slowest input. */
const WRITES_PER_TICK = 4;
/** Characters of client input that an error message quotes. */
const MAX_QUOTED_LENGTH = 100;
export const XML_TYPE = 'application/xml';
export const XML_DECLARATION = '<?xml version="1.0" encoding="UTF-8"?>\n';
const NAMESPACE = 'http://s3.amazonaws.com/doc/2006-03-01/';
/** `strictEntities` stops sax from expanding HTML entities. */
const PARSER_OPTIONS = { xmlns: false, trim: false, position: false, strictEntities: true } as const;

/** A parsed element that conforms to its schema. Namespace prefixes are removed from element names. */
export class XmlElement {
  readonly name: string;
  /** Empty except for Grantee. */
  readonly attributes: Readonly<Record<string, string>>;
  readonly children: XmlElement[] = [];
  /** Verbatim for strings, and trimmed for other types. A boolean is "true" or "false". */
  text = '';

  constructor(name: string, attributes: Readonly<Record<string, string>>) {
    this.name = name;
    this.attributes = attributes;
  }

  child(name: string): XmlElement | null {
    return this.children.find((child) => child.name === name) ?? null;
  }

  childrenNamed(name: string): readonly XmlElement[] {
    return this.children.filter((child) => child.name === name);
  }

  childText(name: string): string | null {
    return this.child(name)?.text ?? null;
  }

  /** @throws S3Error MalformedXML if the child is missing. */
  requireChild(name: string): XmlElement {
    const found = this.child(name);
    if (found === null) throw malformedXml(`${this.name} requires ${name}`);
    return found;
  }

  /** @throws S3Error MalformedXML if the child is missing or has another value. */
  childEnum<T extends string>(name: string, values: readonly T[]): T {
    const { text } = this.requireChild(name);
    const found = values.find((value) => value === text);
    if (found === undefined) throw malformedXml(`${name} must be one of ${values.join(', ')}`);
    return found;
  }

  /**
   * Returns the value of an integer child, or null if it is missing.
   *
   * @throws S3Error InvalidArgument unless it is within [min, max].
   */
  childInteger(name: string, min: number, max = 2 ** 31 - 1): number | null {
    const text = this.childText(name);
    if (text === null) return null;
    if (Number(text) >= min && Number(text) <= max) return Number(text);
    throw new S3Error('InvalidArgument', `${name} must be an integer from ${min} to ${max}.`);
  }
}

interface OpenElement {
  readonly element: XmlElement;
  readonly content: Content;
  readonly counts: Map<string, number>;
}

/**
 * Parses and validates a small request body. Use `parseXmlInSlices` for one that can exceed 256 KiB.
 *
 * @throws S3Error MalformedXML (MalformedACLError for an ACL), or NotImplemented for an unsupported element.
 */
export function parseXml(bytes: Buffer, document: XmlDocumentName): XmlElement {
  const steps = parseSteps(bytes, document);
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}

/** Like `parseXml`, but yields to the event loop. The caller must account for the memory that is held meanwhile. */
export async function parseXmlInSlices(
  bytes: Buffer,
  document: XmlDocumentName,
  waitToParse: (length: number) => Promise<void>,
): Promise<XmlElement> {
  const steps = parseSteps(bytes, document);
  for (let count = 1; ; count++) {
    const step = steps.next();
    if (step.done === true) return step.value;
    // Most documents fit in the first batch, and need no timer.
    if (count > WRITES_PER_TICK && count % WRITES_PER_TICK === 1)
      await waitToParse(WRITES_PER_TICK * PARSER_CHUNK_LENGTH);
  }
}

function* parseSteps(bytes: Buffer, document: XmlDocumentName): Generator<void, XmlElement> {
  try {
    return yield* buildTree(decode(bytes), document);
  } catch (error) {
    if (error instanceof S3Error && error.code !== 'MalformedXML') throw error;
    const failure = error instanceof S3Error ? error : malformedXml(getFirstLine(error));
    throw document === 'AccessControlPolicy' ? new S3Error('MalformedACLError', failure.message) : failure;
  }
}

/** Decodes strictly: replacing invalid bytes with U+FFFD would silently change an object key. */
function decode(bytes: Buffer): string {
  const text = decodeText(bytes, 'the document', malformedXml);
  const encoding = /^\s*<\?xml[^>]{1,80}?encoding\s?=\s?["']([\w-]{1,40})/.exec(text)?.[1] ?? 'UTF-8';
  if (!/^utf-?8$/i.test(encoding) && text.length !== bytes.length) throw malformedXml('the encoding must be UTF-8');
  return escapeCarriageReturns(stripDeclaration(text));
}

/** XML turns a raw carriage return into a line feed. Clients such as s3cmd send one, and would delete another key. */
function escapeCarriageReturns(text: string): string {
  if (!text.includes('\r')) return text;
  return text.replace(/<(?:Key|Prefix)>[^<]+/g, (element) => element.replaceAll('\r', '&#13;'));
}

function* buildTree(text: string, document: XmlDocumentName): Generator<void, XmlElement> {
  const parser = sax.parser(true, PARSER_OPTIONS);
  Object.assign(parser.ENTITIES, CONTROL_REFERENCES);
  const openElements: OpenElement[] = [];
  const roots: XmlElement[] = [];
  let cdataCount = 0;
  let attributeCount = 0;
  parser.onattribute = ({ value }) => {
    if (++attributeCount > MAX_ELEMENT_ATTRIBUTES) throw malformedXml('too many attributes');
    flattenAndCheck(value, 'an attribute');
  };
  parser.onopentag = ({ name, attributes }) => {
    attributeCount = 0;
    const localName = name.slice(name.lastIndexOf(':') + 1);
    const element = new XmlElement(localName, selectAttributes(localName, attributes as XmlElement['attributes']));
    const parent = openElements.at(-1);
    if (
      parent === undefined &&
      (roots.push(element) > 1 || (ROOT_ALIASES.get(element.name) ?? element.name) !== document)
    )
      throw malformedXml(`expected a single ${document} element`);
    const content = parent === undefined ? XML_SCHEMAS[document] : appendChild(parent, element);
    openElements.push({ element, content, counts: new Map() });
  };
  parser.onclosetag = () => {
    const closed = openElements.pop();
    const parent = openElements.at(-1);
    if (closed === undefined) return;
    const isAbsent =
      findRule(parent?.content, closed.element)?.isEmptyAbsent === true && closed.element.text.trim() === '';
    if (!isAbsent) validateContent(closed, parent?.element.name);
    if (isAbsent || closed.content instanceof RegExp) parent?.element.children.pop();
  };
  const appendText = (fragment: string): void => {
    const element = openElements.at(-1)?.element;
    if (element === undefined) return;
    flattenAndCheck(fragment, element.name);
    element.text += fragment;
  };
  parser.ontext = appendText;
  parser.oncdata = (fragment) => {
    if (++cdataCount > MAX_CDATA_SECTIONS) throw malformedXml('too many CDATA sections');
    appendText(fragment);
  };
  parser.ondoctype = () => {
    throw malformedXml('DOCTYPE is not allowed');
  };
  parser.onerror = (error) => {
    throw error;
  };
  for (let offset = 0; offset < text.length; offset += PARSER_CHUNK_LENGTH) {
    parser.write(text.slice(offset, offset + PARSER_CHUNK_LENGTH));
    parser.flush();
    yield;
  }
  parser.close();
  if (roots[0] === undefined) throw malformedXml(`expected a single ${document} element`);
  return roots[0];
}

/**
 * Rejects NUL. The search also makes V8 flatten the string, which sax builds one character at a time, at 32 bytes each.
 */
function flattenAndCheck(text: string, label: string): void {
  if (text.includes('\0')) throw malformedXml(`${label} contains an invalid character`);
}

/**
 * Returns the attributes to keep. Only Grantee may have any besides those of XML itself. If they were ignored, a
 * lifecycle rule with `<Filter Prefix="tmp/"/>` would expire the whole bucket.
 */
function selectAttributes(name: string, attributes: XmlElement['attributes']): XmlElement['attributes'] {
  if (name === 'Grantee') return attributes;
  const unknown = Object.keys(attributes).find((attribute) => !/^xmlns$|^(?:xmlns|xml|xsi):/.test(attribute));
  if (unknown !== undefined) throw malformedXml(`unexpected attribute ${unknown.slice(0, MAX_QUOTED_LENGTH)}`);
  return NO_ATTRIBUTES;
}

function findRule(parent: Content | undefined, { name }: XmlElement): ChildRule | undefined {
  return typeof parent !== 'object' || parent instanceof RegExp ? undefined : parent.get(name);
}

/** Validates and appends a child element. Returns the schema of the child's content. */
function appendChild({ element, content, counts }: OpenElement, child: XmlElement): Content {
  const rule = findRule(content, child);
  if (rule === undefined)
    throw malformedXml(`unexpected element ${child.name.slice(0, MAX_QUOTED_LENGTH)} in ${element.name}`);
  if (rule.content === 'unsupported') throw new S3Error('NotImplemented', `${child.name} is not supported.`);
  const count = (counts.get(child.name) ?? 0) + 1;
  if (count > rule.max) throw malformedXml(`${element.name} allows at most ${rule.max} ${child.name}`);
  counts.set(child.name, count);
  element.children.push(child);
  return rule.content;
}

function validateContent({ element, content, counts }: OpenElement, parentName = ''): void {
  const { name, text } = element;
  // A lone surrogate cannot be stored in a key or sent in a header.
  if (!text.isWellFormed()) throw malformedXml(`${name} contains an invalid character`);
  // Object keys may contain control characters, and tags are validated separately by `checkTags`.
  if (name !== 'Key' && name !== 'Value' && NOT_IN_XML.test(text))
    throw malformedXml(`${name} contains an invalid character`);
  if (content === 'string') return;
  element.text = text.trim();
  if (content instanceof RegExp) {
    if (content.test(element.text)) return;
    throw new S3Error('NotImplemented', `${parentName}.${name} is not supported.`);
  }
  if (content === 'integer' && !/^-?\d{1,19}$/.test(element.text)) throw malformedXml(`${name} must be an integer`);
  if (content === 'boolean') {
    if (!/^(?:true|false|1|0)$/i.test(element.text)) throw malformedXml(`${name} must be true or false`);
    element.text = String(/^[t1]/i.test(element.text));
  }
  if (typeof content === 'string') return;
  if (element.text !== '') throw malformedXml(`${name} must not contain text`);
  for (const [child, { min }] of content)
    if ((counts.get(child) ?? 0) < min) throw malformedXml(`${name} requires ${child}`);
}

function getFirstLine(error: unknown): string {
  return (error instanceof Error ? error.message : '').split('\n', 1)[0]?.slice(0, MAX_QUOTED_LENGTH) ?? '';
}

export function malformedXml(detail: string): S3Error {
  return new S3Error('MalformedXML', `The XML is not well-formed or does not match the schema: ${detail}.`);
}

/** An element to serialize: its name and its text or children. Null and undefined are omitted. */
export type XmlNode = readonly [name: string, content: XmlContent] | null | undefined;
export type XmlContent = string | number | boolean | Iterable<XmlNode>;

/** Root elements that AWS sends without a namespace. Clients match them by their unqualified names. */
const UNQUALIFIED_ROOTS: readonly string[] = ['Error', 'PostResponse'];
const [LESS_THAN, SLASH, GREATER_THAN] = [0x3c, 0x2f, 0x3e];
const ESCAPES: Readonly<Record<string, string>> = { '&': '&amp;', '<': '&lt;', '>': '&gt;', '"': '&quot;' };
/** Control characters become character references. XML 1.0 forbids these, but S3 clients accept them. */
const TEXT_ESCAPES: Escapes = Array.from({ length: 0x80 }, (_, code) => {
  const character = String.fromCharCode(code);
  return ESCAPES[character] ?? (/[\x00-\x08\x0b-\x1f]/.test(character) ? `&#${code};` : null);
});
/** As on AWS, quotes are escaped in ETags but not in error messages, which some clients match without parsing. */
const MESSAGE_ESCAPES = TEXT_ESCAPES.with('"'.charCodeAt(0), null);

export function serializeXml(root: XmlNode, namespace = NAMESPACE): Buffer {
  const writer = new TextWriter();
  writer.write(XML_DECLARATION);
  if (root) writeElement(writer, root, UNQUALIFIED_ROOTS.includes(root[0]) ? '' : ` xmlns="${namespace}"`);
  return writer.finish();
}

function writeElement(writer: TextWriter, node: NonNullable<XmlNode>, attributes = ''): void {
  const name = node[0];
  const content = node[1];
  writer.writeByte(LESS_THAN);
  writer.write(name + attributes);
  writer.writeByte(GREATER_THAN);
  if (typeof content !== 'object') writer.write(String(content), name === 'Message' ? MESSAGE_ESCAPES : TEXT_ESCAPES);
  else for (const child of content) if (child) writeElement(writer, child);
  // The name may be followed by attributes, such as xsi:type.
  const tagLength = name.indexOf(' ');
  writer.writeByte(LESS_THAN);
  writer.writeByte(SLASH);
  writer.write(tagLength < 0 ? name : name.slice(0, tagLength));
  writer.writeByte(GREATER_THAN);
}
