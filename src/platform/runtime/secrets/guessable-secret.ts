/** Detects weak secrets: placeholders and repetitive text. */
import { deflateRawSync } from 'node:zlib';

/** Placeholders commonly found in examples and templates. */
const PLACEHOLDER =
  /change[-_ ]?(me|this|it)|replace[-_ ]?(me|this|with)|example|placeholder|password|qwerty|your[-_ ]/i;

/** Whether the secret contains a placeholder or compresses to fewer than `minBytes`. */
export function isGuessable(secret: string, minBytes: number): boolean {
  return PLACEHOLDER.test(secret) || deflateRawSync(secret).length < minBytes;
}
