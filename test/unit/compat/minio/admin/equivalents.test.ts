import { readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { MC_COMMANDS_PATH, updateMcCommands } from '../../../../../scripts/generate/mc-commands.ts';
import { findAdvice } from '../../../../../src/compat/minio/admin/equivalents.ts';

// The targets are those that mc sends.
test.each([
  ['background-heal/status?', 'dht fsck'],
  ['heal/photos?', 'dht fsck'],
  ['pools/decommission?pool=%2Fa', 'dht leave HOST:PORT'],
  ['rebalance/start?', 'dht topology rebalance'],
  ['service?action=freeze', 'systemctl stop'],
  ['update?dry-run=false', 'Install the new release'],
  ['log?limit=0', 'journalctl'],
  ['metrics?types=1', 'dht status'],
  ['get-config-kv?key=subnet', 'dht explain'],
  ['get-config-kv?key=api', 'dht server --help'],
  ['list-config-history-kv?count=10', 'dht server --help'],
  ['config?', 'dht server --help'],
  ['export-iam?', 'dht config export'],
  ['import-iam-v2?', 'dht import --iam'],
  ['kms/v1/key/list?pattern=%2A', 'dht kms list'],
  ['site-replication/add?', 'no site replication'],
  ['set-remote-target?bucket=b', 'put-bucket-replication'],
  ['revoke-tokens/builtin?', 'dht key remove'],
  ['idp-config/ldap?', 'no LDAP'],
  ['idp/ldap/policy-entities?', 'no LDAP'],
  ['idp-config/openid/a?', 'MINIO_IDENTITY_OPENID'],
  ['tier-stats?', 'no remote tiers'],
  ['list-jobs?jobType=', 'mc mirror'],
  ['unknown?', 'dht help'],
])('the advice for %s mentions "%s"', (target, text) => {
  expect(findAdvice(target)).toContain(text);
});

test('the table in the documentation is current', () => {
  const page = readFileSync(MC_COMMANDS_PATH, 'utf8');
  expect(page).toBe(updateMcCommands(page));
});
