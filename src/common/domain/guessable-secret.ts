/** Secrets that people put where random text belongs. It costs a few microseconds. */
import { deflateRawSync } from 'node:zlib';

/** What examples and templates have in the place of a secret. */
const PLACEHOLDER =
  /change[-_ ]?(me|this|it)|replace[-_ ]?(me|this|with)|example|placeholder|password|qwerty|your[-_ ]/i;

/** Random text hardly gets shorter when compressed; what is repeated does. `bytesMin`: bytes that must be left. */
export function isGuessable(secret: string, bytesMin: number): boolean {
  return PLACEHOLDER.test(secret) || deflateRawSync(secret).length < bytesMin;
}
