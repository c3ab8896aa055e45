/** Inspects untrusted JSON. Measure a text before parsing it: a value takes up to 100 bytes, even a short one. */
const [QUOTE, BACKSLASH, COMMA, OPEN_BRACKET, OPEN_BRACE] = Buffer.from('"\\,[{');

/** Returns an upper bound on the array elements and object members in a JSON text, without allocating them. */
export function countJsonValues(bytes: Buffer): number {
  let count = 0;
  let isInString = false;
  for (let i = 0; i < bytes.length; i++) {
    const byte = bytes[i];
    if (byte === QUOTE) isInString = !isInString;
    else if (byte === BACKSLASH) i++;
    else if (!isInString && (byte === COMMA || byte === OPEN_BRACKET || byte === OPEN_BRACE)) count++;
  }
  return count;
}

export type JsonObject = Readonly<Record<string, unknown>>;

export function isJsonObject(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
