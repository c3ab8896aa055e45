/** Converts between the attributes of a version and HTTP headers. */
import { normalizeHeaderValue } from '../../common/domain/http/import-state.ts';
import type { HttpClientResponse } from '../../common/ports/http-client.ts';
import { SSE_HEADER, type Fields } from '../../common/s3-client/s3-client.ts';
import { encodeComponent } from '../../common/s3-client/signing.ts';
import type { Protection } from './source.ts';

const METADATA_HEADER =
  /^(?:x-amz-(?:meta|website)-|(?:content-(?:type|encoding|disposition|language)|cache-control|expires)$)/;

export function isEncrypted(headers: HttpClientResponse['headers']): boolean {
  return headers.has(SSE_HEADER) || headers.has(`${SSE_HEADER}-customer-algorithm`);
}

/** Returns the user metadata and content headers, sorted by name. */
export function pickMetadata(headers: HttpClientResponse['headers']): Fields {
  const entries = [...headers].filter(([name]) => METADATA_HEADER.test(name));
  return Object.fromEntries(entries.toSorted(([a], [b]) => (a < b ? -1 : 1)));
}

/**
 * Returns the names of the user metadata and content headers that differ.
 *
 * @param isStrict - Includes the content headers that only the copy has, although a proxy may have added them.
 */
export function findMetadataDifferences(
  source: HttpClientResponse['headers'],
  copy: HttpClientResponse['headers'],
  isStrict: boolean,
): string[] {
  const [expected, actual] = [pickMetadata(source), pickMetadata(copy)];
  // dht gives an object without a content type the default one.
  const isCompared = (name: string): boolean => (isStrict ? name !== 'content-type' : name.startsWith('x-amz-'));
  const added = Object.keys(actual).filter((name) => !(name in expected) && isCompared(name));
  return [...Object.keys(expected), ...added].filter(
    (name) => normalize(name, expected[name]) !== normalize(name, actual[name]),
  );
}

/** Some stores keep "aws-chunked", which describes only the upload's request. dht drops it, as AWS does. */
function normalize(name: string, value: string | undefined): string {
  const text = normalizeHeaderValue(value);
  if (name !== 'content-encoding') return text;
  return text
    .split(',')
    .filter((coding) => !/^(?:aws-chunked)?$/i.test(coding))
    .join();
}

/** Returns the request headers that set the tags and lock. Equal protections have equal headers. */
export function toProtectionHeaders({ tags, retention, legalHold }: Protection): Fields {
  const tagging = tags.map((tag) => tag.map(encodeComponent).join('=')).toSorted();
  return {
    ...(tags.length > 0 && { 'x-amz-tagging': tagging.join('&') }),
    ...(retention !== null && {
      'x-amz-object-lock-mode': retention.mode,
      'x-amz-object-lock-retain-until-date': new Date(retention.untilMs).toISOString(),
    }),
    ...(legalHold === 'ON' && { 'x-amz-object-lock-legal-hold': legalHold }),
  };
}
