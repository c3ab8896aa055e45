/** MinIO's listing extension, which adds the tags, lock and metadata of each version. */
import { digestMetadata, digestProtection } from '../../../common/domain/http/import-state.ts';
import { SSE_HEADER } from '../../../common/s3-client/s3-client.ts';
import { isResponse } from '../../../common/s3-client/s3-error.ts';
import {
  findElements,
  getChildText,
  parseXmlResponse,
  type ResponseElement,
} from '../../../common/s3-client/xml-response.ts';
import { ignoreRejection, LISTING_ROOT, type ListingExtension } from '../../copy/listing-details.ts';
import { isReportable, retry, type RetryScope } from '../../copy/run.ts';
import type { DetailedVersion, ListedDetails } from '../../copy/source.ts';
import { addressVersion, readProtection, type S3Bucket } from './s3-object.ts';

/** A comment, a tag with attributes, or any other markup that is not a plain tag. */
const IRREGULAR_MARKUP = /<(?!\/[\w.:-]+>|[\w.:-]+\/?>)/;

export function createMinioExtension(scope: RetryScope, bucket: S3Bucket): ListingExtension {
  return {
    async send(message) {
      const request = { ...message, query: { ...message.query, metadata: 'true' } };
      const response = await bucket.endpoint.send('GET', request).catch(ignoreRejection);
      return response && parseMinioPage(response.body);
    },
    parse: parseMinioEntry,
    // MinIO silently omits the tags that the key may not read, so two versions of each page are read directly.
    async isReliable(page) {
      const detailed = page.filter(({ details }) => details !== undefined);
      const untagged = detailed.filter(({ details }) => details?.hasTags === false);
      const candidates = untagged.length > 0 ? untagged : detailed;
      const samples = new Set([...candidates.slice(0, 1), ...candidates.slice(-1)]);
      return !(await Promise.all([...samples].map((sample) => isConfirmed(scope, bucket, sample)))).includes(false);
    },
  };
}

/**
 * MinIO writes the names of user metadata into the XML without escaping them, so any uploader can break a page, or
 * hide entries in it. That takes irregular markup, or an element inside a metadata element.
 */
function parseMinioPage(body: Buffer): ResponseElement | null {
  const root = parseXmlResponse(body);
  if (root?.name !== LISTING_ROOT) return null;
  const content = body.toString('latin1', body.indexOf(`<${LISTING_ROOT}`) + 1);
  const isNested = ({ children }: ResponseElement): boolean => children.some((child) => child.children.length > 0);
  return IRREGULAR_MARKUP.test(content) || findElements(root, 'UserMetadata').some(isNested) ? null : root;
}

/** UserMetadata has the lock, and is absent if the key may not read the object. */
function parseMinioEntry(entry: ResponseElement): { details?: ListedDetails } {
  const metadata = entry.children.find(({ name }) => name === 'UserMetadata');
  if (metadata === undefined || entry.name !== 'Version') return {};
  const headers = new Map(metadata.children.map(({ name, text }) => [name.toLowerCase(), text]));
  const tags = [...new URLSearchParams(getChildText(entry, 'UserTags'))];
  const mode = headers.get('x-amz-object-lock-mode')?.toUpperCase() ?? '';
  const untilMs = Date.parse(headers.get('x-amz-object-lock-retain-until-date') ?? '');
  const legalHold = headers.get('x-amz-object-lock-legal-hold')?.toUpperCase() ?? null;
  const protection = digestProtection({ tags, retention: mode === '' ? null : { mode, untilMs }, legalHold });
  const isEncrypted = headers.has(SSE_HEADER) || headers.has(`${SSE_HEADER}-customer-algorithm`);
  const digests = { protection, metadata: digestMetadata([...headers]) };
  return { details: { ...digests, grantCount: 0, hasTags: tags.length > 0, hasOpaqueEtag: isEncrypted } };
}

async function isConfirmed(scope: RetryScope, bucket: S3Bucket, sample: DetailedVersion): Promise<boolean> {
  try {
    const protection = await retry(scope, () => readProtection(bucket, addressVersion(bucket, sample)));
    return digestProtection(protection) === sample.details?.protection;
  } catch (error) {
    if (!isReportable(error)) throw error;
    // It was deleted after it was listed.
    return isResponse(error, 404) && /^NoSuch(?:Key|Version)$/.test(error.code);
  }
}
