/** Removes network addresses from messages, which may quote a peer, an identity provider or the operating system. */

export const HIDDEN_ADDRESS = '[address]';

const ADDRESS = new RegExp(
  [
    // A URL, without the punctuation that follows it.
    String.raw`\bhttps?://[^\s"]*[^\s".,:;)]`,
    // IPv6 in brackets, compressed, or in full. An ARN has other letters before its "::".
    String.raw`\[[\da-f.]*:[\da-f:.]*(?:%\w+)?\](?::\d+)?`,
    String.raw`(?<![\w:])(?:[\da-f]{1,4}(?::[\da-f]{1,4}){0,6})?::[\da-f:.]{0,40}[\da-f](?!\w)`,
    String.raw`(?<![\w:])[\da-f]{1,4}(?::[\da-f]{1,4}){7,8}(?!\w)`,
    // IPv4.
    String.raw`(?<![\w.])\d{1,3}(?:\.\d{1,3}){3}(?::\d+)?(?!\.?\w)`,
    // The name of a node, HOST:PORT. A time of day has no letter, or a further colon.
    String.raw`(?<![\w.:-])(?=[\d._-]*[a-z])[\w.-]+:\d{2,5}(?!\w|:\d)`,
    // Host names in the errors of DNS and TLS.
    String.raw`(?<=\bgetaddrinfo \w{1,20} |\bHost: |\bDNS:|\bCN: )[\w*.-]*\w`,
  ].join('|'),
  'gi',
);

export function hideAddresses(message: string): string {
  return message.replace(ADDRESS, HIDDEN_ADDRESS);
}
