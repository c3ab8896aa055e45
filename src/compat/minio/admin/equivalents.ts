/**
 * What replaces each `mc` command that dht does not serve. The error of an unsupported call quotes its row, and
 * `npm run generate -- mc` writes the table to docs/reference/minio-differences.md#mc-commands.
 */

export interface Equivalent {
  /** The commands, without the leading `mc`. */
  readonly commands: readonly string[];
  /** Matches the path that follows the API version, with "?" and the query. */
  readonly calls: RegExp;
  /** Markdown, without a final period, which `mc` adds. */
  readonly advice: string;
}

/** The first match applies. */
export const EQUIVALENTS: readonly Equivalent[] = [
  {
    commands: ['admin heal'],
    calls: /^(?:background-)?heal\b/,
    advice:
      'Repair is automatic. `dht status` shows its progress, `dht fsck` checks every object, and ' +
      '`dht drive replace DRIVE` accepts a new drive',
  },
  {
    commands: ['admin decommission'],
    calls: /^pools\//,
    advice: 'Run `dht leave HOST:PORT` for each drive, with the address in the NODE column of `dht status`',
  },
  {
    commands: ['admin rebalance'],
    calls: /^rebalance\//,
    advice:
      'Data moves to new drives automatically. `dht topology rebalance` evens it out; `dht status` shows progress',
  },
  {
    commands: ['admin service stop', 'admin service freeze', 'admin service unfreeze'],
    calls: /^service\?/,
    advice:
      'Run `systemctl stop dht` or send SIGTERM. `dht drive offline DRIVE` stops one drive. Nothing freezes requests',
  },
  {
    commands: ['admin update'],
    calls: /^(?:cancel-)?update\?/,
    advice: 'Install the new release and restart one host at a time, waiting for `dht status` to be healthy',
  },
  {
    commands: ['admin logs'],
    calls: /^logs?\b/,
    advice: 'Run `journalctl -u dht`, `docker logs` or `kubectl logs`. `dht trace --errors` shows failed requests',
  },
  {
    commands: ['admin scanner', 'admin trace --call TYPE'],
    calls: /^(?:metrics|scanner|trace)\b/,
    advice:
      '`dht status` and the metrics show background work, and `dht bucket` shows usage. `dht trace` and ' +
      '`mc admin trace` show only HTTP requests',
  },
  {
    // Each of these first reads the setting "subnet", and fails there.
    commands: ['support', 'license', 'admin top', 'admin speedtest', 'admin inspect', 'admin profile'],
    calls: /^(?:[\w-]+-kv\?.*=(?:subnet|callhome)\b|healthinfo|speedtest|profil|inspect|top\/|force-unlock|license)/,
    advice:
      'dht contacts no vendor. Use `dht status --json` for diagnostics, `dht trace` to watch requests, ' +
      '`dht explain BUCKET/KEY` to inspect an object, and an S3 benchmark such as warp to measure speed',
  },
  {
    commands: ['admin config'],
    calls: /^(?:[\w-]+-kv|config)\?/,
    advice:
      'Set the `MINIO_*` or `DHT_*` variable and restart; see `dht server --help`. `dht webhook add` registers a ' +
      'webhook at run time',
  },
  {
    commands: ['admin cluster bucket export', 'admin cluster iam export'],
    calls: /^export-/,
    advice: '`dht config export FILE` saves bucket settings, users, policies and keys',
  },
  {
    commands: ['admin cluster bucket import', 'admin cluster iam import'],
    calls: /^import-/,
    advice:
      '`dht import --iam` copies buckets and users from MinIO. `dht config import FILE` restores an export of dht',
  },
  {
    commands: ['admin kms'],
    calls: /^kms\//,
    advice: 'Use `dht kms list` and `dht kms add NAME`. `dht sse-key status` checks Vault',
  },
  {
    commands: ['admin replicate'],
    calls: /^site-replication\//,
    advice:
      'There is no site replication. Replicate each bucket one way with `dht target add` and a replication rule, and ' +
      'copy users with `dht config export FILE` and `dht config import FILE`',
  },
  {
    commands: ['replicate add', 'replicate backlog', 'admin bucket remote'],
    calls: /^(?:[a-z]+-remote-targets?|replication|bandwidth)\b/,
    advice:
      'Register the destination with `dht target add`, then use `aws s3api put-bucket-replication`. ' +
      '`dht replication verify BUCKET` finds missing copies',
  },
  {
    commands: ['admin user sts info', 'admin accesskey sts-revoke', 'idp openid accesskey'],
    calls: /^(?:temporary-account-info|revoke-tokens|idp\/openid)\b/,
    advice:
      'Temporary credentials are not stored. `dht sts whoami` describes those in use. To revoke them, remove the ' +
      'access key that requested them with `dht key remove`. For an OpenID user, `dht key remove-all USER` ends ' +
      'all keys and sessions, and `mc admin accesskey` manages single keys',
  },
  {
    commands: ['idp ldap'],
    calls: /^idp(?:-config)?\/ldap\b/,
    advice:
      'There is no LDAP client. Connect the directory to an OpenID provider such as Keycloak, and give its groups ' +
      'policies with `dht group add`',
  },
  {
    commands: ['idp openid'],
    calls: /^idp-config\b/,
    advice: 'Set the `MINIO_IDENTITY_OPENID_*` variables and restart; see `dht server --help`',
  },
  {
    commands: ['ilm tier'],
    calls: /^tier\b/,
    advice:
      'There are no remote tiers. To archive a bucket, first replicate it with `dht target add` and a rule that has ' +
      '`DeleteMarkerReplication` disabled, or expiration deletes the copies too. Then expire objects with ' +
      '`mc ilm rule add`',
  },
  {
    commands: ['batch'],
    calls: /^(?:[a-z]+-jobs?|list-supported-job-types)\?/,
    advice:
      'Use `dht import` or `mc mirror` to copy, `mc ilm rule add` to expire, and `dht kms rotate` to rotate a key',
  },
  {
    commands: [],
    calls: /^(?:storageinfo|datausageinfo|accountinfo)\?/,
    advice: '`dht status` shows drives and capacity, and `dht bucket` shows usage',
  },
];

/** @param target - The path that follows the API version, with "?" and the query. */
export function findAdvice(target: string): string {
  const advice = EQUIVALENTS.find(({ calls }) => calls.test(target))?.advice;
  return (advice ?? 'See `dht help` and docs/reference/minio-differences.md#mc-commands').replaceAll('`', '"');
}
