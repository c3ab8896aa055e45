/**
 * The Range header. Only a single byte range is supported. Multiple ranges, other units and malformed headers yield the
 * whole object, as the RFC allows. Source: [RFC 9110] "Range Requests", "Byte Ranges".
 */
import type { ByteRange } from '../../../common/domain/registers/object-operation.ts';

export type RangeSelection =
  | { readonly kind: 'whole' }
  | { readonly kind: 'part'; readonly range: ByteRange }
  | { readonly kind: 'unsatisfiable' };

const FULL_OBJECT: RangeSelection = { kind: 'whole' };
const SINGLE_RANGE = /^bytes=[ \t]*(?:(\d+)-(\d*)|-(\d+))[ \t]*$/i;

export function resolveByteRange(header: string | undefined, size: number): RangeSelection {
  const match = header === undefined ? null : SINGLE_RANGE.exec(header);
  if (match === null) return FULL_OBJECT;
  const [, first = '', last = '', suffix = ''] = match;
  if (suffix !== '') {
    const length = Math.min(Number(suffix), size);
    if (Number(suffix) === 0) return { kind: 'unsatisfiable' };
    // A suffix range of an empty object is satisfiable, but Content-Range cannot express it.
    return length === 0 ? FULL_OBJECT : { kind: 'part', range: { offset: size - length, length } };
  }
  const offset = Number(first);
  if (last !== '' && Number(last) < offset) return FULL_OBJECT;
  if (offset >= size) return { kind: 'unsatisfiable' };
  const end = last === '' ? size : Math.min(Number(last) + 1, size);
  return { kind: 'part', range: { offset, length: end - offset } };
}
