const UTF8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const ASCII = /^[^\x80-\uffff]*$/;

/**
 * Returns the text of a header value. HTTP libraries, and therefore stored metadata, hold a value as one character per
 * byte, so that it is returned exactly as it was sent. Call this once, where a value becomes text, as in JSON.
 *
 * @returns The bytes as UTF-8, or as Latin-1 if they are not valid UTF-8. An encoded word (RFC 2047) stays as it is.
 */
export function decodeHeaderText(value: string): string {
  if (ASCII.test(value) || /[\u0100-\uffff]/.test(value)) return value;
  try {
    return UTF8.decode(Uint8Array.from(value, (character) => character.charCodeAt(0)));
  } catch {
    return value;
  }
}

/** Removes surrounding spaces and tabs. String.trim would also remove 0xA0, the last byte of "à" in UTF-8. */
export function trimHeaderValue(value: string): string {
  const isBlank = (at: number): boolean => value[at] === ' ' || value[at] === '\t';
  let start = 0;
  let end = value.length;
  while (start < end && isBlank(start)) start++;
  while (end > start && isBlank(end - 1)) end--;
  return value.slice(start, end);
}
