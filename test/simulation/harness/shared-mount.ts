/** One machine's mount of a network volume whose locks do not reach other machines, and the process that uses it. */
import { LOCK_FILES } from '../../../src/common/domain/drives/lock-files.ts';
import type { Disk, DiskLock } from '../../../src/common/ports/disk.ts';
import { removeIfExists } from '../../../src/storage/io/disk-errors.ts';
import { ProcessClock } from './process-clock.ts';
import { ProcessDisk } from './process-disk.ts';
import { ProcessGate } from './process-gate.ts';
import type { SimClock } from './sim-clock.ts';

type Method = (...args: unknown[]) => Promise<object>;

export class SharedMount {
  readonly process: ProcessGate;
  /** Pausing it holds back calls that the process has made, but that have not reached the file server. */
  readonly link: ProcessGate;
  readonly clock: ProcessClock;
  readonly disk: Disk;
  readonly skew = { skewMs: 0 };
  scope: string | null = null;
  isDrivePool = false;
  /** Whether the process locks with only a socket, and takes no lease. */
  hasOnlySocket = false;
  /** Called before each call is sent. */
  onCall: (method: string, path: string) => void = () => undefined;
  readonly #server: Disk;

  constructor(clock: SimClock, server: Disk) {
    this.#server = server;
    this.process = new ProcessGate(clock);
    this.link = new ProcessGate(clock);
    this.clock = new ProcessClock(clock, this.process, this.skew);
    this.disk = new ProcessDisk(this.#connect(server), this.process);
    this.disk.lock = (directory) => this.#lock(directory);
  }

  #connect<T extends object>(target: T, filePath?: string): T {
    const call = async (method: string, args: unknown[]): Promise<object> => {
      const path = filePath ?? (args[0] as string);
      this.onCall(method, path);
      await new Promise<void>((resolve) => {
        this.link.deliver(resolve);
      });
      const result = await (Reflect.get(target, method) as Method).apply(target, args);
      return method === 'open' ? this.#connect(result, path) : result;
    };
    return new Proxy(target, {
      get: (_, method) => (method in target ? (...args: unknown[]) => call(String(method), args) : undefined),
    });
  }

  async #lock(directory: string): Promise<DiskLock> {
    const socket = `${directory}/${LOCK_FILES.socket}`;
    const removeSocket = (): Promise<void> => removeIfExists(this.#server, socket);
    if (this.hasOnlySocket) return await this.#server.open(socket, 'create').then(() => ({ release: removeSocket }));
    const ignore = (): Promise<void> => Promise.resolve();
    const shared = {
      scope: this.scope,
      isDrivePool: this.isDrivePool,
      revalidate: ignore,
      copyOwner: ignore,
      revokeFileLock: ignore,
      pinSocket: ignore,
      replaceSocket: removeSocket,
    };
    return { release: ignore, shared };
  }
}
