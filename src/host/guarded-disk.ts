import { EXIT } from '../common/domain/errors/exit-codes.ts';
import type { Disk } from '../common/ports/disk.ts';
import type { LogFields } from '../common/ports/log.ts';
import { exitProcess } from '../platform/runtime/process/exit-process.ts';
import { NodeClock } from '../platform/runtime/node-clock.ts';
import { NodeDisk } from '../platform/runtime/disk/node-disk.ts';
import { NodeRandom } from '../platform/runtime/secrets/node-random.ts';
import { DirectoryGuard } from '../storage/directory/directory-guard.ts';

/** Returns the disk with which a conversion or a command locks `directory`. The process exits if it loses the lock. */
export function createGuardedDisk(directory: string, onWait: () => void = () => undefined): Disk {
  const warn = (message: string, fields?: LogFields): void =>
    void process.stderr.write(`${message} ${JSON.stringify(fields)}\n`);
  const onLost = (error: unknown): void => {
    warn('Lost the directory lock', { directory, detail: String(error) });
    exitProcess(EXIT.ERROR);
  };
  const deps = { disk: new NodeDisk(), clock: new NodeClock(), random: new NodeRandom() };
  return new DirectoryGuard({ ...deps, log: { warn }, onWait, onLost }, directory).disk;
}
