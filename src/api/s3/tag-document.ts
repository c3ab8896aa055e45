/** Parses, validates and serializes tags, both as the x-amz-tagging header and as a Tagging document. */
import { compareNames } from '../../common/domain/registers/name-order.ts';
import { findTagProblem } from '../../model/records/object-limits.ts';
import type { Tags } from '../../model/records/object-version.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import { parseParameters } from './s3-request.ts';
import type { XmlElement, XmlNode } from './xml.ts';

export const MAX_BUCKET_TAGS = 50;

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
export function checkTags(tags: Tags, maxCount?: number): void {
  const problem = findTagProblem(tags, maxCount);
  if (problem !== null) throw new S3Error('InvalidTag', problem);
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
