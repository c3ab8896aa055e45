/** Parses, validates and serializes tags, both as the x-amz-tagging header and as a Tagging document. */
import { compareNames } from '../../common/domain/registers/name-order.ts';
import type { Tags } from '../../model/records/object-version.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import { parseParameters } from './s3-request.ts';
import { NOT_IN_XML, type XmlElement, type XmlNode } from './xml.ts';

const MAX_OBJECT_TAGS = 10;
export const MAX_BUCKET_TAGS = 50;
const MAX_KEY_LENGTH = 128;
const MAX_VALUE_LENGTH = 256;

/** Carries the tags of a new object, encoded as a query string. */
export const TAGS_HEADER = 'x-amz-tagging';

export function encodeTagQuery(tags: Tags): string {
  return tags.map((tag) => tag.map(encodeURIComponent).join('=')).join('&');
}

export function parseTagQuery(text: string): Tags {
  return text === '' ? [] : parseParameters(text);
}

export function parseTagging(root: XmlElement): Tags {
  return root.childrenNamed('TagSet').flatMap(parseTags);
}

export function parseTags(parent: XmlElement): Tags {
  return parent
    .childrenNamed('Tag')
    .map((tag) => [tag.requireChild('Key').text, tag.childText('Value') ?? ''] as const);
}

/** @throws S3Error InvalidTag. */
export function checkTags(tags: Tags, maxCount = MAX_OBJECT_TAGS): void {
  if (tags.length > maxCount) throw new S3Error('InvalidTag', `At most ${maxCount} tags are allowed.`);
  if (new Set(tags.map(([name]) => name)).size < tags.length)
    throw new S3Error('InvalidTag', 'Cannot provide multiple Tags with the same key');
  for (const [name, value] of tags) {
    if (name === '' || [...name].length > MAX_KEY_LENGTH || NOT_IN_XML.test(name))
      throw new S3Error('InvalidTag', 'The TagKey you have provided is invalid');
    if ([...value].length > MAX_VALUE_LENGTH || NOT_IN_XML.test(value))
      throw new S3Error('InvalidTag', 'The TagValue you have provided is invalid');
  }
}

export function buildTaggingDocument(tags: Tags): XmlNode {
  const tagNodes = tags
    .toSorted(([a], [b]) => compareNames(a, b))
    .map(([name, value]): XmlNode => [
      'Tag',
      [
        ['Key', name],
        ['Value', value],
      ],
    ]);
  return ['Tagging', [['TagSet', tagNodes]]];
}
