/** Rewords messages for `dht server`, which rejects the flags of `dht node` but reads its variables. */

/** The flags that messages recommend. `dht server` has flags of its own, so other ones stay as they are. */
export const VARIABLE_FLAGS: readonly string[] = [
  ...['--index-memory', '--out-after', '--protocol-max', '--weight', '--replicas', '--code', '--key-bits', '--tokens'],
  ...['--candidates', '--cluster-secret-file', '--admin-listen', '--listen', '--host', '--advertise', '--restore'],
  ...['--restore-without', '--http-connections-max', '--oidc-providers-file', '--webhooks-file', '--root-key-file'],
  ...['--brokers-file', '--website-port', '--website-domain', '--disk-reserve'],
  ...['--vault-address', '--vault-namespace', '--vault-mount', '--vault-key', '--vault-token-file', '--vault-ca-file'],
  ...['--vault-kubernetes-role', '--vault-kubernetes-mount', '--vault-kubernetes-token-file', '--vault-allow-http'],
  ...['--vault-cache-duration'],
];
const PHRASES: Readonly<Record<string, string>> = {
  '--data-dir': 'the list of drives',
  '--join': 'the list of hosts',
  '--tls-cert-file': 'public.crt in --certs-dir',
  '--tls-key-file': 'private.key in --certs-dir',
};
const QUOTED_COMMAND = /("(?:dht|kubectl|helm) [^"]*")/;
/** A flag, with a following address or number. */
const FLAG = /(?<![\w-])(--[a-z-]+)(?: (\S+:\d+|\d[\d+]*))?/g;

export function toVariableName(flag: string): string {
  return `DHT_${flag.slice(2).replaceAll('-', '_').toUpperCase()}`;
}

/** Applies `rewrite` to all but the quoted commands, which must stay as they are to be run. */
export function rewriteProse(text: string, rewrite: (prose: string) => string): string {
  return text
    .split(QUOTED_COMMAND)
    .map((part, index) => (index % 2 === 0 ? rewrite(part) : part))
    .join('');
}

export function translateNodeFlags(text: string): string {
  const translate = (match: string, flag: string, value: string | undefined): string => {
    if (!VARIABLE_FLAGS.includes(flag)) return PHRASES[flag] ?? match;
    return value === undefined ? toVariableName(flag) : `${toVariableName(flag)}=${value}`;
  };
  return rewriteProse(text, (prose) => prose.replace(FLAG, translate));
}
