/**
 * The cluster secret of a node that was given none: the file `cluster-secret` in its data directory. Whoever founds a
 * ring makes it, so that no other user of the machine can join, read and delete.
 *
 * Nodes with and without a secret can't talk to each other. A ring that has run without one goes on without, until
 * all its nodes are stopped and started with the same file.
 */
import { readdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LocalFiles } from '../../common/ports/local-files.ts';
import type { Log, LogFields } from '../../common/ports/log.ts';
import { isNodeDirectory } from './file-walk.ts';

interface OwnSecretDeps {
  readonly files: Pick<LocalFiles, 'read' | 'makeDirectory' | 'createSecret'>;
  readonly random: { hex(byteCount: number): string };
  readonly log: Log;
}

const SECRET_BYTES = 32;
const FILE_BYTES_MAX = 4096;
/** Milliseconds that a new node which joins others waits for the file. */
const MAKER_TIMEOUT_MS = 3_000;
const POLL_MS = 100;

/** Null: this node goes on without. `isJoining`, now or later: other nodes decide whether its ring has a secret. */
export async function ownSecret(
  { files, random, log }: OwnSecretDeps,
  { dataDir, isJoining }: { readonly dataDir: string; readonly isJoining: boolean },
): Promise<string | null> {
  const file = resolve(dataDir, 'cluster-secret');
  // Looked for before the secret: beside a node that is just being founded, the secret is there first.
  const hasNodes = await hasNodeDirectory(dataDir);
  const read = async (): Promise<string | null> => {
    const bytes = await files.read(file, FILE_BYTES_MAX).catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return null;
      throw error;
    });
    return bytes?.toString('utf8') ?? null;
  };
  let kept = await read();
  // The node that makes it may have been started by the same script, a moment ago.
  for (let waitedMs = 0; kept === null && isJoining && !hasNodes && waitedMs < MAKER_TIMEOUT_MS; waitedMs += POLL_MS) {
    await sleep(POLL_MS);
    kept = await read();
  }
  if (kept !== null) {
    log.info('The cluster secret in the data directory is in use', { file });
    return kept;
  }
  if (hasNodes || isJoining) {
    log.warn('No cluster secret', isJoining ? adviceToJoiner(file) : adviceToRing(file));
    return null;
  }
  await files.makeDirectory(dataDir);
  await files.createSecret(file, `${random.hex(SECRET_BYTES)}\n`);
  log.info('Made a cluster secret', {
    file,
    detail: 'nodes with this data directory use it; others need a copy of it to join: --cluster-secret-file FILE',
  });
  return await read();
}

/** A secret of its own making would keep the node out of the ring. */
function adviceToJoiner(file: string): LogFields {
  return {
    detail:
      'if the ring has a secret, this node joins only with the same one. Copy the file cluster-secret from the data ' +
      `directory of a node of the ring to ${file}, or name it with --cluster-secret-file FILE, and start this node ` +
      'again. A ring without a secret takes it as it is',
  };
}

function adviceToRing(file: string): LogFields {
  return {
    detail:
      'every user of this machine can join the ring, read and delete. To give it a secret: stop all its nodes, put ' +
      'the same file cluster-secret into the data directory of each, and start them again',
    newSecret: `(umask 077; openssl rand -hex ${SECRET_BYTES} > ${file})`,
  };
}

async function hasNodeDirectory(dataDir: string): Promise<boolean> {
  const names = await readdir(dataDir).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return [];
    throw error;
  });
  for (const name of names) if (await isNodeDirectory(join(dataDir, name))) return true;
  return false;
}
