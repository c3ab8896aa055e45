/** Keeps a converted cluster from serving if MinIO has changed its own files. Source: docs/internals/conversion.md. */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import { rejectConversion } from '../sources/minio-volume/volume-refusal.ts';
import { scanForChanges } from './change-scan.ts';
import { decideChange, type DriveFinding, type Observation } from './conversion-rules.ts';
import { selectState, type ConversionState } from './conversion-state.ts';
import { indexUncarried } from './deletion/reclaim.ts';
import type { MinioHost } from './minio-host.ts';
import { readRecordedList } from './uncarried-list.ts';

const TRACE_POLL_MS = 1_000;
const RETRY_MS = 30_000;

export class ChangeCheck {
  readonly #host: MinioHost;
  readonly #scope: TaskScope;
  #state: ConversionState;

  constructor(host: MinioHost, scope: TaskScope, state: ConversionState) {
    this.#host = host;
    this.#scope = scope;
    this.#state = state;
  }

  get state(): ConversionState {
    return this.#state;
  }

  /** Whether MinIO has run, or its files lie beside a cluster that has no record of them. */
  async needsScan(): Promise<boolean> {
    if (this.#isUnrecorded) return (await this.#host.readTraces()).length > 0;
    return await this.#host.hasMinioRun(this.#state.traces);
  }

  get #isUnrecorded(): boolean {
    return this.#state.fingerprint.identities === '' && !this.#state.hasDiverged;
  }

  /** Makes sure that no drive is left with a state that would resume the copy over what clients have written. */
  async seal(drives: readonly DriveFinding[]): Promise<void> {
    const isOutdated = ({ state }: DriveFinding): boolean =>
      state !== null && state !== 'corrupt' && state.phase !== 'converted';
    const outdated = drives.filter(isOutdated).map(({ directory }) => directory);
    if (outdated.length > 0) this.#state = await this.#host.files.write(this.#state, outdated);
  }

  /** Scans the volume, and records the result. @throws DhtError DHT_ERR_MINIO_VOLUME if dht must not serve. */
  async run(): Promise<void> {
    const { files, setup, log } = this.#host;
    do {
      const before = this.#selectState(await files.inspect());
      const seen = await this.#observe(before);
      const isRecorded = await this.#update(before, () => {
        const decision = decideChange(before, seen, setup.settings.minioAccept);
        if (decision.kind === 'refuse') rejectConversion(decision.message);
        if (decision.warning !== null) log.warn('MinIO has run since the conversion', { detail: decision.warning });
        return decision.state;
      });
      if (isRecorded) return;
      // `dht minio-files delete` has disturbed the scan, and stops because MinIO has run.
      await this.#scope.wait(TRACE_POLL_MS);
    } while (!this.#scope.isStopped && (await this.needsScan()));
  }

  /** Returns why a start would be refused, or null. Writes nothing. */
  async findRefusal(): Promise<string | null> {
    if (!(await this.needsScan())) return null;
    const decision = decideChange(this.#state, await this.#observe(this.#state), this.#host.setup.settings.minioAccept);
    return decision.kind === 'refuse' ? decision.message : null;
  }

  /** Scans whenever MinIO runs. Rejects if dht must stop serving. */
  async watch(): Promise<void> {
    const { log } = this.#host;
    await this.#refreshState().catch((error: unknown) =>
      log.warn('Cannot update the record of the conversion', { detail: String(error) }),
    );
    while (!this.#scope.isStopped) {
      await this.#scope.wait(TRACE_POLL_MS);
      if (this.#scope.isStopped || !(await this.needsScan())) continue;
      log.warn('MinIO is using this volume; checking whether its data has changed');
      await this.run().catch(async (error: unknown) => {
        if (error instanceof DhtError) throw error;
        // For example, clients may have used up the file descriptors.
        log.warn("Cannot check MinIO's files; retrying", { detail: String(error) });
        await this.#scope.wait(RETRY_MS);
      });
    }
  }

  /** Gives new drives a copy of the state, and takes files that were deleted by hand out of the status. */
  async #refreshState(): Promise<void> {
    if (this.#isUnrecorded) return;
    const drives = await this.#host.files.inspect();
    const stored = this.#selectState(drives);
    const areFilesGone = drives.every(({ failure, hasMinioFiles }) => failure === null && !hasMinioFiles);
    const minioBytes = areFilesGone ? 0 : stored.minioBytes;
    const isCurrent = ({ hasNode, state }: DriveFinding): boolean =>
      !hasNode || (state !== 'corrupt' && state?.generation === stored.generation);
    if (minioBytes !== stored.minioBytes || !drives.every(isCurrent))
      await this.#update(stored, () => ({ ...stored, minioBytes }));
  }

  /** Returns false, and does not call `compute`, if another process is writing the state or has since `before`. */
  async #update(before: ConversionState, compute: () => ConversionState): Promise<boolean> {
    const { files } = this.#host;
    const lock = await files.lock();
    try {
      if (lock === null || this.#selectState(await files.inspect()).generation !== before.generation) return false;
      this.#state = await files.write(compute(), []);
      return true;
    } finally {
      await lock?.release();
    }
  }

  #selectState(drives: readonly DriveFinding[]): ConversionState {
    return selectState([this.#state, ...drives.map(({ state }) => state)]) ?? this.#state;
  }

  async #observe(state: ConversionState): Promise<Observation> {
    return { traces: await this.#host.readTraces(), contents: await this.#readContents(state) };
  }

  /** Retries a scan that has failed without the stalled drives, because that says nothing about MinIO's files. */
  async #readContents(state: ConversionState): Promise<Observation['contents']> {
    const { files } = this.#host;
    const stalled = files.directories.filter((directory) => files.isStalled(directory));
    try {
      return await this.#scan(state);
    } catch (error) {
      if (!(error instanceof DhtError && error.code === 'DHT_ERR_MINIO_VOLUME')) throw error;
      const hasResumed = (): boolean => stalled.some((directory) => !files.isStalled(directory));
      const mayRetry = stalled.length > 0 && (await this.#scope.waitUntil(hasResumed, TRACE_POLL_MS));
      return mayRetry ? await this.#readContents(state) : error.message;
    }
  }

  async #scan(state: ConversionState): Promise<Observation['contents']> {
    const host = this.#host;
    const { files, progress } = host;
    progress.begin('checking');
    const listed = await indexUncarried(readRecordedList(files.responsiveDataDirectories, state.uncarried)).catch(
      () => null,
    );
    return await scanForChanges(
      {
        volume: await host.openVolume(),
        scan: (volume) => host.scan(volume, state, ({ versions }) => progress.add(versions.length, 0)),
        isListed: (bucket, key) => listed?.has(bucket, key) ?? false,
      },
      state,
    );
  }
}
