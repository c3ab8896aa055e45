/** Generates docs/reference/settings.md from the settings schema. */
import { COMMAND_LINE_ENVIRONMENT, SETTINGS, type Setting } from '../../src/config/settings.ts';
import { formatHelpAsMarkdown } from './help-markdown.ts';

interface Section {
  readonly title: string;
  /** Selects settings by their key. The first matching section wins. */
  readonly keys: RegExp;
  readonly introduction?: string;
}

const SECTIONS: readonly Section[] = [
  {
    title: 'Addresses and ports',
    keys: /^(host|port|advertise|listen|publicUrl)$|(Listen|Port)$/,
    introduction:
      'The *gateway* is the HTTP server for S3 clients. The *peer port* carries the traffic between nodes.\n' +
      'Port 0 selects any free port.',
  },
  {
    title: 'Storage and capacity',
    keys: /^(dataDir|weight|diskReserve|indexMemory)$/,
  },
  {
    title: 'Creating and joining a cluster',
    keys: /^(join|bootstrapExpect|noJoin|replicas|code|keyBits|tokens|candidates|protocolMax)$/,
    introduction:
      '*Bootstrap* is the creation of a new, empty cluster. Some settings apply only at that time.\n' +
      '[Concepts](../concepts.md) explains the ring, tokens, replicas and shards.',
  },
  {
    title: 'Failure domains',
    keys: /^(zone|machine|outAfter)$/,
    introduction:
      'dht spreads the copies of each object over [zones and hosts](../operations/failure-domains.md), so that one\n' +
      'failure cannot take all of them. With several `--data-dir` directories, `--machine` defaults to the host in\n' +
      '`--advertise`, or else to `--host`, so the nodes of those directories count as one machine.\n\n' +
      'For `--out-after`, at least as many members must be up as each object has replicas or shards.\n' +
      '[Outages](../operations/failure-domains.md#outages) lists the other conditions for a removal.',
  },
  { title: 'Restore and conversion', keys: /^(restore|minio)/ },
  {
    title: 'Authentication and TLS',
    keys: /^(clusterSecret|insecureTransport|root|anonymous|untilFirstKey|oidc|sts|tls|allowedHosts|trustedProxies)/,
    introduction:
      'Set `--allowed-hosts` if a node without authentication rejects the host name that your clients use, with\n' +
      '`Host "NAME" is not allowed`. **Web pages from a listed host can then read and delete all objects** through\n' +
      "a visitor's browser, so list only hosts whose pages you control.",
  },
  {
    title: 'Vault',
    keys: /^vault/,
    introduction: 'These settings let [Vault](vault.md) protect the keys with which dht encrypts objects.',
  },
  { title: 'Buckets and S3', keys: /^(buckets|declaration|s3|cors|staleUpload|lifecycle|website)/ },
  { title: 'Notifications', keys: /^(webhooks|brokers|event)/ },
  {
    title: 'Kubernetes',
    keys: /^(kubernetes|leavePolicy|reapAfter)/,
    introduction:
      'The Helm chart sets these for you. For the Secrets that they name, see [Secrets](kubernetes.md#secrets).',
  },
  {
    title: 'Request limits and shutdown',
    keys: /^(http|drain|driveProcesses|hashThreads)/,
    introduction:
      '`--hash-threads` has two defaults. With 8 cores and 4 drives on a host, each process has 2 cores, so it uses\n' +
      '1 thread for uploads. To recompute shards, it counts all 8 cores, and so uses the default maximum of 2 threads.',
  },
  { title: 'Metrics and logs', keys: /^(metrics|log|audit)/ },
];

function findSection({ key }: Setting): Section {
  const section = SECTIONS.find(({ keys }) => keys.test(key));
  if (section === undefined) throw new Error(`No section matches setting ${key}; add it in settings-document.ts`);
  return section;
}

function formatSection(section: Section): string {
  const entries = SETTINGS.filter((setting) => findSection(setting) === section).map(formatSetting);
  const introduction = section.introduction === undefined ? [] : [section.introduction];
  return [`## ${section.title}`, ...introduction, ...entries].join('\n\n');
}

function formatSetting(setting: Setting): string {
  const { flag, placeholder, isList, environment, help, defaultText, allowedValues } = setting;
  const name = flag === null ? environment : `--${flag} ${placeholder}${isList === true ? ',...' : ''}`.trimEnd();
  const facts = [flag === null ? 'This variable has no flag.' : `Variable: ${environment}.`];
  if (defaultText !== 'none') facts.push(`Default: ${defaultText}.`);
  // Only an enumeration, a range or a length is worth stating. The placeholder implies the others.
  if (/^(?:one of|an integer|a number|up to|K\+M|\d+ to)/.test(allowedValues))
    facts.push(`Allowed: ${allowedValues.replace(/^(?:one of|an integer from) |, in MiB$| \(repeat.*/g, '')}.`);
  return `### \`${name}\`\n\n${formatHelpAsMarkdown(help)}\n\n${formatHelpAsMarkdown(facts.join(' '))}`;
}

export function renderSettingsDocument(): string {
  return `# Settings

This page lists every setting of a dht [node](../glossary.md#node), which serves one drive. Most deployments
need only a few of them. \`dht node --help\` prints the same list. The page is generated by \`npm run generate\`.

## How to set them

Pass a setting to [\`dht server\` or \`dht node\`](../glossary.md#dht-server-and-dht-node) as a flag, or as an
environment variable. A flag takes precedence, and an empty variable counts as unset.

- For a flag that takes no value, set the variable to \`true\` or \`false\`.
- For a list, shown as \`,...\`, repeat the flag or separate the values with commas.
- Secrets have no flag, because other users could see them in the process list.

An invalid or unknown setting, including any unknown \`DHT_*\` variable, makes the node exit with code 2 and a one-line
error. In your own Kubernetes manifests, therefore set \`enableServiceLinks: false\`. Otherwise, a Service named \`dht\`
injects variables such as \`DHT_PORT=tcp://...\`.

A node ignores the variables of the [command-line client](cli.md):
${COMMAND_LINE_ENVIRONMENT.map((name) => `\`${name}\``).join(', ')}.

### Differences with \`dht server\`

The defaults below are those of \`dht node\`. \`dht server\` uses [MinIO's ports and arguments](minio-server.md),
and also reads MinIO's variables. If you set something in both ways, dht's setting wins, with these exceptions:

- Its drive arguments replace \`--data-dir\`, and \`--anonymous\` has no effect.
- It ignores the variables \`DHT_HTTP_PORT\` and \`DHT_CONSOLE_PORT\`, and a host in \`MINIO_ADDRESS\` overrides
  \`DHT_HTTP_LISTEN\`. The flags \`--http-port\`, \`--console-port\` and \`--http-listen\` do override
  MinIO's addresses.
- If the drives are given as [URLs](../glossary.md#drive-url), it derives the cluster's addresses from them. It then
  rejects \`--host\`, \`--port\`, \`--advertise\`, \`--join\`, \`--bootstrap-expect\` and
  \`--insecure-transport\`.
- MinIO's variables for CORS origins and stale uploads [take precedence](s3-profiles.md#overrides).
- It refuses to start if the root key, the erasure code, OpenID providers or notification targets are set in both ways.

${SECTIONS.map(formatSection).join('\n\n')}
`;
}
