/**
 * The default cluster secret: the file `cluster-secret` in the data directory. The bootstrap node generates it, so that
 * other local users cannot join the cluster and read or delete its data.
 *
 * A node with a secret cannot communicate with a node without one. To add a secret to an existing cluster, all nodes
 * must be stopped and restarted with the same file.
 */
import { readdir, rm } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { decodeKeySource } from '../../../common/domain/text/decode-text.ts';
import { quoteArgument } from '../../../common/domain/formatting/shell-command.ts';
import type { LocalFiles } from '../../../common/ports/local-files.ts';
import type { Log, LogFields } from '../../../common/ports/log.ts';
import { isNodeDirectory } from '../cli-files/file-walk.ts';

interface LocalSecretDeps {
  readonly files: Pick<LocalFiles, 'read' | 'makeDirectory' | 'createSecret'>;
  /** Returns the text of a new file. */
  readonly generate: () => string;
  readonly log: Log;
}

interface LocalSecretOptions {
  readonly dataDir: string;
  readonly isJoining: boolean;
  /** Whether existing data always has a secret, as under `dht server`. */
  readonly isRequired?: boolean;
}

/** An empty file in place of a deleted secret, so that the node never runs without one. */
export const EXTERNAL_SECRET_MARKER = 'needs-external-secret';
const MAX_FILE_BYTES = 4096;
/** How long a new joining node waits for the bootstrap node to create the file. */
const SECRET_WAIT_MS = 3_000;
const POLL_MS = 100;

/**
 * Reads or generates the secret. Returns null if the node must run without one.
 *
 * A joining node never generates a secret, because it would not match the cluster's.
 *
 * @throws DhtError DHT_ERR_SETTING_INVALID if a required secret is missing.
 */
export async function loadLocalSecret(
  { files, generate, log }: LocalSecretDeps,
  { dataDir, isJoining, isRequired = false }: LocalSecretOptions,
): Promise<string | null> {
  const file = resolve(dataDir, 'cluster-secret');
  // Check for node directories first. A bootstrapping node writes the secret before it creates its node directory, so
  // this order cannot observe the directory and miss the secret.
  const hasNodes = await hasNodeDirectory(dataDir);
  const read = async (): Promise<string | null> => {
    const bytes = await files.read(file, MAX_FILE_BYTES).catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return null;
      throw error;
    });
    return bytes && decodeKeySource(bytes, file).text;
  };
  let secret = await read();
  // A startup script may launch all nodes at once, so give the bootstrap node time to write the file.
  for (let waitedMs = 0; secret === null && isJoining && !hasNodes && waitedMs < SECRET_WAIT_MS; waitedMs += POLL_MS) {
    await sleep(POLL_MS);
    secret = await read();
  }
  if (secret !== null) {
    await removeTempFiles(dataDir);
    log.info('Using the cluster secret from the data directory', { file });
    return secret;
  }
  if (hasNodes && (isRequired || (await readdir(dataDir)).includes(EXTERNAL_SECRET_MARKER)))
    throw new DhtError(
      'DHT_ERR_SETTING_INVALID',
      `the drive holds data, but no cluster secret. Nothing was changed. Set DHT_CLUSTER_SECRET_FILE as before, or ` +
        `restore ${file}. If the secret is lost, see docs/operations/credentials.md#lost-cluster-secret`,
    );
  if (hasNodes || isJoining) {
    log.warn('No cluster secret', isJoining ? getJoinAdvice(file) : getClusterAdvice(file));
    return null;
  }
  await files.makeDirectory(dataDir);
  await files.createSecret(file, generate());
  await removeTempFiles(dataDir);
  log.info('Generated a cluster secret', {
    file,
    detail:
      'nodes that share this data directory use it automatically; other nodes need a copy, passed with ' +
      '--cluster-secret-file FILE',
  });
  return await read();
}

/** Removes what a killed `createSecret` left behind. Best effort, because the directory may be read-only. */
async function removeTempFiles(dataDir: string): Promise<void> {
  for (const name of await readdir(dataDir).catch(() => []))
    if (/^cluster-secret\.\d+\.part$/.test(name)) await rm(join(dataDir, name)).catch(() => undefined);
}

function getJoinAdvice(file: string): LogFields {
  return {
    detail:
      "if the cluster has a secret, this node needs it to join. Copy cluster-secret from a member's data " +
      `directory to ${file}, or pass it with --cluster-secret-file FILE, and restart this node. No action is ` +
      'needed if the cluster has no secret',
  };
}

function getClusterAdvice(file: string): LogFields {
  return {
    detail:
      'any local user can join the cluster and read or delete its data. To add a secret, stop all nodes, put ' +
      'the same cluster-secret file in each data directory, and restart them',
    newSecret: `(umask 077; openssl rand -hex 32 > ${quoteArgument(file)})`,
  };
}

export async function hasNodeDirectory(dataDir: string): Promise<boolean> {
  const names = await readdir(dataDir).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return [];
    throw error;
  });
  for (const name of names) if (await isNodeDirectory(join(dataDir, name))) return true;
  return false;
}
