/** `dht cluster-secret`: keeps the secret off the drives, backs it up, and recovers from its loss. */
import type { Command } from 'commander';
import type { ClusterSecretJson, SecretState } from '../../../common/domain/http/encryption-types.ts';
import {
  GetClusterSecretStatus,
  ProtectClusterSecret,
  ResetClusterSecret,
} from '../../../common/operations/cluster-secret.ts';
import { sleep } from '../../../common/ports/clock.ts';
import type { CommandContext } from '../command-context.ts';
import { createPrivateFile } from '../recovery/config-command.ts';
import { resolveClusterSecret } from '../connection/connection-settings.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { createUsageError, ReportedFailure } from '../command-failure.ts';
import { NodeClient } from '../connection/node-client.ts';
import { formatTable, printNotice, printResult } from '../output.ts';

const POLL = { intervalMs: 500, attempts: 60 };

const STATES: Readonly<Record<SecretState, string>> = {
  absent: 'none: the settings provide it',
  encrypted: 'encrypted with the KMS key',
  protectable: 'plaintext, until "dht cluster-secret protect"',
  plaintext: 'plaintext',
  unknown: 'unknown: the member has not reported it',
};

export function registerClusterSecretCommand(program: Command, context: CommandContext): void {
  const status = async (): Promise<void> => print(context, await new NodeClient(context).call(GetClusterSecretStatus));
  const group = program.command('cluster-secret').description('protect the secret on the drives').action(status);
  group.command('status').description('show in which form each drive holds the secret').action(status);
  group
    .command('save <file>')
    .description('write the secret of --cluster-secret-file to a new file, decrypted with MINIO_KMS_SECRET_KEY')
    .action((file: string) => save(context, file));
  group
    .command('protect')
    .description('encrypt the copies on the drives with the static KMS key, or delete them if the secret is external')
    .option('--have-backup', 'confirm that you keep a copy of the secret outside the drives')
    .action(({ haveBackup = false }: { haveBackup?: boolean }) => protect(context, haveBackup));
  group
    .command('reset')
    .description('continue with a new secret after the previous one, or its KMS key, was lost')
    .option('--accept-data-loss', 'confirm that encrypted objects and stored secret keys stay unusable')
    .action(({ acceptDataLoss = false }: { acceptDataLoss?: boolean }) => reset(context, acceptDataLoss));
}

async function save(context: CommandContext, file: string): Promise<void> {
  const secret = await resolveClusterSecret(context);
  if (secret === null) throw createUsageError('pass --cluster-secret-file DRIVE/.dht/cluster-secret');
  await createPrivateFile(context, file, secret);
  printResult(context, { file }, [`Saved the cluster secret to ${file}. Keep it apart from the drives.`]);
}

async function protect(context: CommandContext, hasBackup: boolean): Promise<void> {
  if (!hasBackup)
    throw createUsageError(
      'afterward, the servers start only with their KMS key or external secret. Back up ' +
        'the secret with "dht cluster-secret save", and add --have-backup',
    );
  const client = new NodeClient(context);
  const isDone = ({ members }: ClusterSecretJson): boolean =>
    members.every(({ state }) => state === 'absent' || state === 'encrypted');
  let result = await client.call(ProtectClusterSecret);
  for (let i = 0; i < POLL.attempts && !isDone(result); i++) {
    await sleep(context.deps.clock, POLL.intervalMs);
    result = await client.call(GetClusterSecretStatus);
  }
  print(context, result);
  if (!isDone(result))
    throw new ReportedFailure(EXIT.UNKNOWN, 'the remaining members follow once they run and can write to their drives');
  printNotice(
    context.deps.terminal,
    'earlier snapshots, and drives that have left the cluster, still have the secret. Erase them, or see ' +
      'docs/operations/credentials.md#after-a-lost-drive',
  );
}

async function reset(context: CommandContext, isAccepted: boolean): Promise<void> {
  if (!isAccepted)
    throw createUsageError(
      'without the previous secret, encrypted objects and stored secret keys stay unusable. If you have no copy of ' +
        'it, add --accept-data-loss',
    );
  printResult(context, await new NodeClient(context).call(ResetClusterSecret), [
    'The cluster now uses the configured secret. Give users, replication targets and webhooks new secrets.',
  ]);
}

function print(context: CommandContext, result: ClusterSecretJson): void {
  const rows = result.members.map(({ name, state }) => [name, STATES[state]]);
  const warnings = result.warnings.map((warning) => `Warning: ${warning}`);
  printResult(context, result, [...formatTable([['MEMBER', 'SECRET ON THE DRIVE'], ...rows]), ...warnings]);
}
