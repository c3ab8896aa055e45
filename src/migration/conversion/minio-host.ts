/** What the conversion and the later checks share: the settings, the state files, and read access to MinIO's files. */
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Log } from '../../common/ports/log.ts';
import { AdminError } from '../../compat/minio/admin/admin-error.ts';
import { BodyCipher } from '../../compat/minio/admin/body-cipher.ts';
import type { ServerOptions } from '../../compat/minio/server/server-options.ts';
import { MINIO_DIRECTORY } from '../../compat/minio/server/server-volume.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { isEmptyDirectory, readCreationTime } from '../../platform/runtime/conversion/minio-activity.ts';
import { NodeFileRemover } from '../../platform/runtime/conversion/node-file-remover.ts';
import { NodeReadOnlyFiles } from '../../platform/runtime/conversion/node-read-only-files.ts';
import { deriveArgon2Key } from '../../platform/runtime/secrets/node-argon2.ts';
import { NodeRandom } from '../../platform/runtime/secrets/node-random.ts';
import { hasFsFormat, readActivityTrace } from '../sources/minio-volume/activity-trace.ts';
import type { MinioKey, MinioVolume } from '../sources/minio-volume/minio-volume.ts';
import { openMinioVolume } from '../sources/minio-volume/open-volume.ts';
import type { SystemFiles } from '../sources/minio-volume/system-files.ts';
import type { Checkpoint, ConversionState } from './conversion-state.ts';
import type { SystemRemovalDeps } from './deletion/system-removal.ts';
import type { ServerSetup } from './private-cluster.ts';
import { Progress } from './progress.ts';
import { hasMinioRun, type DriveTrace } from './run-evidence.ts';
import { StateFiles } from './state-files.ts';
import { scanVolume, type VolumeScan } from './volume-scan.ts';

/** Stands in for a hung drive. The reader takes it for a lost one. */
const NO_DIRECTORY = '/dev/null';

/** What a conversion needs from the process of `dht server`. */
export interface ConversionDeps {
  readonly log: Log;
  /** Returns the access key of the root user, if one is set. */
  readonly readRootUser: () => Promise<string | null>;
  readonly readRootPassword: () => Promise<string | null>;
  /** Holds the public ports and reports the progress, until the returned function is called. */
  readonly showProgress: (options: ServerOptions, progress: Progress, scope: TaskScope) => Promise<() => Promise<void>>;
  /** Must end the process, because MinIO has changed the volume that it serves. */
  readonly stopServing: (error: unknown) => never;
}

/** The part that needs no settings, which `dht minio-files` uses too. */
export class MinioDrives {
  readonly clock = new NodeClock();
  readonly files: StateFiles;
  readonly #minioFiles = new NodeReadOnlyFiles();

  constructor(directories: readonly string[], onStall?: () => void) {
    this.files = new StateFiles(directories, this.clock, onStall);
  }

  /** Returns a trace for each readable drive that MinIO could start on. Waits while all are stalled. Never rejects. */
  async readTraces(): Promise<readonly string[]> {
    return (await this.#readDriveTraces()).map(({ text }) => text);
  }

  /** Whether there is evidence that MinIO has run since `readTraces` returned these traces. Never rejects. */
  async hasMinioRun(recorded: readonly string[]): Promise<boolean> {
    return hasMinioRun(recorded, await this.#readDriveTraces());
  }

  async #readDriveTraces(): Promise<readonly DriveTrace[]> {
    const read = async (directory: string): Promise<DriveTrace | null> => {
      const text = await readActivityTrace(this.#minioFiles, [directory]);
      const tmpCreatedMs = await readCreationTime(`${directory}/${MINIO_DIRECTORY}/tmp`).catch(() => 0);
      const isTrashEmpty = await isEmptyDirectory(`${directory}/${MINIO_DIRECTORY}/tmp/.trash`).catch(() => false);
      // A drive with a trash has another format, and is spared a read at every poll.
      const isFileSystemMode =
        text.endsWith('missing') && (await hasFsFormat(this.#minioFiles, directory).catch(() => false));
      // format.json is deleted first, so if it is still there, the trace was not one of our own deletions.
      const formatCreatedMs = await readCreationTime(`${directory}/${MINIO_DIRECTORY}/format.json`);
      return { text, formatCreatedMs, tmpCreatedMs, isTrashEmpty, isFileSystemMode };
    };
    return (await this.files.readAll(read, () => null)).filter((trace) => trace !== null);
  }

  /** @throws DhtError DHT_ERR_MINIO_VOLUME */
  openVolume(decryptWithRootKey?: SystemFiles['decryptWithRootKey']): Promise<MinioVolume> {
    const directories = this.files.directories.map((it) => (this.files.isStalled(it) ? NO_DIRECTORY : it));
    return openMinioVolume(this.#minioFiles, directories, decryptWithRootKey);
  }

  /** @param drives - Those on which the state must be durable before anything is deleted. */
  createDeletionDeps(drives = this.files.directories): SystemRemovalDeps {
    const saveState = (state: ConversionState): Promise<ConversionState> => this.files.write(state, drives);
    return { files: this.#minioFiles, remover: new NodeFileRemover(), drives, saveState };
  }
}

export class MinioHost extends MinioDrives {
  readonly setup: ServerSetup;
  readonly deps: Omit<ConversionDeps, 'showProgress' | 'stopServing'>;
  readonly log: Log;
  readonly progress = new Progress(this.clock);
  /** MinIO encrypts its users and settings with it. */
  readonly kmsKey: Buffer | undefined;

  constructor(setup: ServerSetup, deps: MinioHost['deps']) {
    const { log } = deps;
    const { volumes, kmsKey } = setup.options;
    super(volumes, () => log.warn('Drive I/O is stalled; waiting', { drives: volumes.join(', ') }));
    this.setup = setup;
    this.deps = deps;
    this.log = log;
    this.kmsKey = kmsKey === null ? undefined : Buffer.from(kmsKey.key, 'base64');
  }

  override openVolume(): Promise<MinioVolume> {
    const cipher = new BodyCipher({ clock: this.clock, random: new NodeRandom(), deriveArgon2Key });
    return super.openVolume(async (bytes) => {
      const password = `${(await this.deps.readRootUser()) ?? ''}:${(await this.deps.readRootPassword()) ?? ''}`;
      return await cipher.decrypt(password, bytes).catch((error: unknown) => {
        if (error instanceof AdminError) return undefined;
        throw error;
      });
    });
  }

  /** @throws DhtError DHT_ERR_MINIO_VOLUME */
  scan(
    volume: MinioVolume,
    state: ConversionState | null,
    visit: (key: MinioKey, bucket: string) => Promise<void> | void,
    checkpoints: readonly Checkpoint[] = [],
  ): Promise<VolumeScan> {
    return scanVolume(volume, this.kmsKey, visit, state, checkpoints);
  }
}
