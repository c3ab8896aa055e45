/**
 * A write must not succeed without the encryption or Object Lock that it asks for. AWS ignores these headers where they
 * have no effect. Some clients repeat them there, so they are accepted if they ask for what the object gets anyway.
 */
import type { IncomingHttpHeaders } from 'node:http';
import { S3Error } from '../http/errors/s3-error.ts';

/** A bucket key only affects AWS's costs. operation-inputs.ts rejects an encryption context everywhere. */
const PROTECTION_HEADER = /^x-amz-(?:object-lock|server-side-encryption(?!-(?:bucket-key-enabled|context)$))/;

export function isProtectionHeader(name: string): boolean {
  return PROTECTION_HEADER.test(name);
}

/**
 * @param ignored - Headers that have no effect where the client has put them.
 * @param applied - The headers that determine the object's protection.
 * @param advice - Says where the header belongs.
 * @throws S3Error InvalidArgument if an ignored header asks for a protection that is not applied.
 */
export function rejectDroppedProtection(
  ignored: Iterable<readonly [name: string, value: IncomingHttpHeaders[string]]>,
  applied: IncomingHttpHeaders,
  advice: string,
): void {
  for (const [name, value] of ignored) {
    if (!isProtectionHeader(name)) continue;
    const [requested, actual] = [value, applied[name] ?? ''].map((text) => String(text).toUpperCase());
    if (requested !== actual && !(name === 'x-amz-object-lock-legal-hold' && requested === 'OFF' && actual === ''))
      throw new S3Error('InvalidArgument', `${name} would have no effect here. ${advice}`, {
        details: { ArgumentName: name },
      });
  }
}
