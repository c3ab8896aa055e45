/** Refuses a data directory that release 0.3.0 protected with gateway tokens, before anything is written to it. */
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { Disk } from '../../../common/ports/disk.ts';
import { INITIAL_LOG_NAME, readIdentity } from '../../../storage/volume/identity-file.ts';

/** How the `token-state` file starts if the node has never loaded a token. */
const NO_TOKENS = '{"loaded":[],"revoked":[]}';

/**
 * Accepts a directory that it cannot read. The node reports that itself, and its cluster still does not start open
 * (iam/identity/auth-mode.ts).
 *
 * @param directory - The node's own directory.
 * @throws DhtError DHT_ERR_DATA_DIR_OLDER
 */
export async function rejectTokenVolume(disk: Disk, directory: string): Promise<void> {
  if (await needsTokenMigration(disk, directory).catch(() => false))
    throw new DhtError(
      'DHT_ERR_DATA_DIR_OLDER',
      `${directory} was protected by gateway tokens of release 0.3.0, and was left unchanged. Run release 0.4.0 ` +
        'on every node first. See docs/operations/upgrade.md',
    );
}

async function needsTokenMigration(disk: Disk, directory: string): Promise<boolean> {
  const file = await disk.open(`${directory}/token-state`, 'read');
  const start = await file.read(0, NO_TOKENS.length).finally(() => file.close());
  if (start.toString('utf8') === NO_TOKENS) return false;
  const outcome = await readIdentity(disk, directory);
  // Later releases store the members, except just after a new identity or a salvage, both of which rename the log.
  return (
    outcome.kind === 'identity' &&
    outcome.identity.members === undefined &&
    outcome.identity.logName === INITIAL_LOG_NAME
  );
}
