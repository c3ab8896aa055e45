/** S3's limits on tags and user metadata, which apply to an object whichever way it arrives. */
import { MAX_META_BYTES, MAX_META_ENTRIES } from '../../common/domain/limits.ts';
import type { Meta } from '../../common/domain/registers/object-operation.ts';
import { NOT_IN_XML } from '../../common/domain/text/xml-characters.ts';
import type { Tags } from './object-version.ts';

const MAX_OBJECT_TAGS = 10;
const MAX_KEY_LENGTH = 128;
const MAX_VALUE_LENGTH = 256;

/** Returns why the tags are invalid, or null. */
export function findTagProblem(tags: Tags, maxCount = MAX_OBJECT_TAGS): string | null {
  if (tags.length > maxCount) return `At most ${maxCount} tags are allowed.`;
  if (new Set(tags.map(([name]) => name)).size < tags.length) return 'Cannot provide multiple Tags with the same key';
  for (const [name, value] of tags) {
    if (name === '' || [...name].length > MAX_KEY_LENGTH || NOT_IN_XML.test(name))
      return 'The TagKey you have provided is invalid';
    if ([...value].length > MAX_VALUE_LENGTH || NOT_IN_XML.test(value))
      return 'The TagValue you have provided is invalid';
  }
  return null;
}

export function measureUserMetadata(meta: Meta): number {
  return meta.reduce((sum, [name, value]) => sum + name.length + value.length, 0);
}

/** Returns why the user metadata is too large, or null. */
export function findMetadataProblem(meta: Meta): string | null {
  if (meta.length > MAX_META_ENTRIES) return `An object can have at most ${MAX_META_ENTRIES} metadata entries.`;
  const byteCount = measureUserMetadata(meta);
  return byteCount > MAX_META_BYTES
    ? `The metadata's names and values total ${byteCount} bytes (limit ${MAX_META_BYTES}).`
    : null;
}
