/** Validates a host: a DNS name, or an IP address without brackets, port or zone ID. */

const LABEL = '[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?';
const NAME = new RegExp(`^${LABEL}(?:\\.${LABEL})*\\.?$`);
const MAX_NAME_LENGTH = 253;

export function isHost(text: string): boolean {
  if (text.includes(':')) return /^[0-9a-fA-F:.]+$/.test(text) && URL.canParse(`http://[${text}]`);
  // Resolvers treat a name that ends in a number as an IPv4 address ("10.1" is 10.0.0.1). Require the canonical form.
  if (/(?:^|\.)\d+\.?$/.test(text)) return URL.parse(`http://${text}`)?.hostname === text;
  return text.length <= MAX_NAME_LENGTH && NAME.test(text);
}
