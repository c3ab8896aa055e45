/** Whether a text is a host as DNS and the system take it: a name, or an IP address without brackets, port or zone. */

const LABEL = '[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?';
const NAME = new RegExp(`^${LABEL}(?:\\.${LABEL})*\\.?$`);
const NAME_CHARACTERS_MAX = 253;

export function isHost(text: string): boolean {
  if (text.includes(':')) return /^[0-9a-fA-F:.]+$/.test(text) && URL.canParse(`http://[${text}]`);
  // Systems take a name that ends with a number for an IPv4 address: "10.1" is 10.0.0.1.
  if (/(?:^|\.)\d+\.?$/.test(text)) return URL.parse(`http://${text}`)?.hostname === text;
  return text.length <= NAME_CHARACTERS_MAX && NAME.test(text);
}
