/** `npm run generate -- mc` writes the table from MinIO's commands to ours. A test checks the result. */
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { EQUIVALENTS } from '../../src/compat/minio/admin/equivalents.ts';

export const MC_COMMANDS_PATH = path.resolve(import.meta.dirname, '../../docs/reference/mc-commands.md');

export function renderMcCommands(): string {
  const rows = EQUIVALENTS.filter(({ commands }) => commands.length > 0).map(
    ({ commands, advice }) => `| ${commands.map((command) => `\`mc ${command}\``).join(', ')} | ${advice}. |`,
  );
  return `# MinIO's commands and their equivalents

<!-- Generated from src/compat/minio/admin/equivalents.ts by "npm run generate -- mc". -->

For \`dht\`, [set \`DHT_URL\` and \`DHT_TOKEN\`](cli.md#finding-the-server) instead of an alias.

These [work unchanged](../guides/mc-admin.md):

| MinIO | Also available as |
|---|---|
| \`mc admin info\` | \`dht status\` |
| \`mc admin trace\` | [\`dht trace\`](trace.md) |
| \`mc admin user\`, \`group\`, \`policy\` | \`dht user\`, \`dht group\`, \`dht policy\` |
| \`mc admin accesskey\`, \`user svcacct\` | \`dht key\` |
| \`mc admin prometheus\` | \`/metrics\` on the admin port |
| \`mc quota\` | \`dht bucket\` |

\`dht policy\` and \`dht key\` read a policy file as AWS does, even one that \`mc admin\` has stored before, so it
[can allow less](../guides/identity-policies.md#policies-written-for-minio).

\`mc admin service restart\` succeeds without restarting; run \`systemctl restart dht\`.
\`mc replicate status\` and \`resync\` fail; use the [metrics](../operations/replication.md#monitor)
and \`dht replication verify BUCKET\`.
\`mc replicate rm --all\` reports the successful status 204 as an error.

The following commands fail with status 501, and print this advice:

| MinIO | Instead |
|---|---|
${rows.join('\n')}
`;
}

if (process.argv[1] === import.meta.filename) writeFileSync(MC_COMMANDS_PATH, renderMcCommands());
