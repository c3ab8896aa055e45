/** `npm run generate -- mc` writes the table from MinIO's commands to ours. A test checks the result. */
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { EQUIVALENTS } from '../../src/compat/minio/admin/equivalents.ts';

export const MC_COMMANDS_PATH = path.resolve(import.meta.dirname, '../../docs/reference/mc-commands.md');

/** MinIO's command, its scope, and our equivalent. */
const SUPPORTED = [
  ['`mc admin user`, `group`', '`add`, `info`, `ls`, `rm`, `enable`, `disable`', '`dht user`, `dht group`'],
  [
    '`mc admin policy`',
    '`create`, `info`, `ls`, `rm`, `attach`, `detach`, `entities`; in older clients, `add` and `set`',
    '`dht policy`',
  ],
  [
    '`mc admin accesskey`, `user svcacct`',
    '`add` or `create`, `info`, `ls`, `rm`, `edit`, `enable`, `disable`',
    '`dht key`',
  ],
  ['`mc admin info`', 'Lists the nodes. With `--json`, it adds disk space and usage.', '`dht status`'],
  ['`mc admin trace`', 'HTTP requests only', '[`dht trace`](trace.md)'],
  [
    '`mc admin prometheus`',
    "See [MinIO's metrics](minio-metrics.md).",
    '`/metrics` on the [admin port](../glossary.md#admin-port)',
  ],
  ['`mc quota`', '`set`, `info`, `clear`', '`dht bucket quota`'],
];

export function renderMcCommands(): string {
  const rows = EQUIVALENTS.filter(({ commands }) => commands.length > 0).map(
    ({ commands, advice }) => `| ${commands.map((command) => `\`mc ${command}\``).join(', ')} | ${advice}. |`,
  );
  return `# MinIO's commands and their equivalents

<!-- Generated from src/compat/minio/admin/equivalents.ts by "npm run generate -- mc". -->

This page says which commands of MinIO's client \`mc\` work with dht, and what to use in place of the others.
The \`dht\` command has nothing like \`mc alias\`. Instead,
[set \`DHT_URL\` and \`DHT_TOKEN\`](cli.md#finding-the-server).

## Commands that work

The commands for buckets and objects work, such as \`mc cp\`, \`ls\`, \`mirror\`, \`ilm rule\` and \`event\`.
A few of their [options are rejected](minio-differences.md#s3-differences).
The following [administrative commands](../guides/mc-admin.md) work too, with
[a few differences](minio-differences.md#mc-admin).

| MinIO | Subcommands or scope | Also available as |
|---|---|---|
${SUPPORTED.map((cells) => `| ${cells.join(' | ')} |`).join('\n')}

\`mc admin\` gives a policy file the meaning that it has in MinIO, whereas \`dht policy\` and \`dht key\` read it as AWS
does. The same file [can therefore allow less](policies.md#policies-written-for-minio) if you store
it with \`dht policy\`.

## Commands that behave differently

- \`mc admin info\` lists every node with the same version and uptime: those of the node that responded.
  Ignore its erasure sets, because dht has none.
- \`mc admin service restart\` succeeds **without restarting**. With \`--json\`, it says so with \`"dryRun": true\`.
  Restart the process yourself, for example with \`systemctl restart dht\`.
- \`mc admin config set\` succeeds only if it sets the region that is already in effect. Pass settings as
  [variables](minio-variables.md) instead.
- \`mc replicate status\` and \`mc replicate resync\` fail. Use the [metrics](../operations/replication.md#monitor) and
  \`dht replication verify BUCKET\`.
- \`mc replicate rm --all\` works, but reports the successful status 204 as an error.

## Unsupported commands

Apart from the cases above, the following commands fail with status 501, and print this advice:

| MinIO | Instead |
|---|---|
${rows.join('\n')}

Before you run \`dht leave\`, read [how to remove a drive](../operations/capacity.md#remove-a-drive-or-a-pool). For
\`dht drive\`, see [drives](../operations/drives.md). For \`dht sse-key\`, see [Vault](vault.md).
[\`dht config import\`](replication.md#the-configuration-file) only creates what the cluster lacks, and never
overwrites.

If you remove an access key to revoke its temporary credentials, you also cut off all clients that use the key itself.
`;
}

if (process.argv[1] === import.meta.filename) writeFileSync(MC_COMMANDS_PATH, renderMcCommands());
