/** Keeps a converted cluster from serving if MinIO has changed its own files. Source: docs/internals/conversion.md. */
import { isDeepStrictEqual } from 'node:util';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import { rejectConversion } from '../sources/minio-volume/volume-refusal.ts';
import { decideChange, hasMinioRun, type DriveFinding, type Observation } from './conversion-rules.ts';
import { selectState, type ConversionState } from './conversion-state.ts';
import type { MinioHost } from './minio-host.ts';

const TRACE_POLL_MS = 1_000;
const RETRY_MS = 30_000;
/** A scan in the background pauses this many times as long as it works. */
const PAUSE_FACTOR = 9;
const WORK_SLICE_MS = 50;

export class ChangeCheck {
  readonly #host: MinioHost;
  readonly #scope: TaskScope;
  #state: ConversionState;
  /** Whether the scan leaves most of the time to clients. */
  #isThrottled = false;

  constructor(host: MinioHost, scope: TaskScope, state: ConversionState) {
    this.#host = host;
    this.#scope = scope;
    this.#state = state;
  }

  get state(): ConversionState {
    return this.#state;
  }

  async hasMinioRun(): Promise<boolean> {
    return hasMinioRun(this.#state, await this.#host.readTraces());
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
    const { files } = this.#host;
    do {
      const before = this.#selectState(await files.inspect());
      const seen = await this.#observe(before);
      const lock = await files.lock();
      try {
        const drives = await files.inspect();
        const stored = this.#selectState(drives);
        if (lock !== null && stored.generation === before.generation) return await this.#record(drives, stored, seen);
      } finally {
        await lock?.release();
      }
      // `dht minio-files delete` has disturbed the scan. It has made its own, and stops if MinIO runs.
      if (!seen.hasMinioRun) return;
      await this.#scope.wait(TRACE_POLL_MS);
    } while (!this.#scope.isStopped);
  }

  #selectState(drives: readonly DriveFinding[]): ConversionState {
    return selectState([this.#state, ...drives.map(({ state }) => state)]) ?? this.#state;
  }

  async #record(drives: readonly DriveFinding[], stored: ConversionState, seen: Observation): Promise<void> {
    const { setup, files, log } = this.#host;
    const decision = decideChange(stored, seen, setup.settings.minioAccept);
    if (decision.kind === 'refuse') {
      // Otherwise the next start would serve while it scans.
      if (this.#isThrottled && !seen.hasMinioRun) await files.write({ ...stored, traces: [] }, []);
      rejectConversion(decision.message);
    }
    if (decision.warning !== null)
      log.warn("MinIO's files differ from what was converted", { detail: decision.warning });
    const isCurrent = ({ hasNode, state }: DriveFinding): boolean =>
      !hasNode || isDeepStrictEqual(state, decision.state);
    const isUnrecorded = decision.state.fingerprint.identities === '' && !decision.state.hasDiverged;
    this.#state = isUnrecorded || drives.every(isCurrent) ? decision.state : await files.write(decision.state, []);
  }

  /** Scans again whenever MinIO runs, also while `first` is still running. Rejects if dht must stop serving. */
  async watch(first: Promise<void>): Promise<void> {
    const { log } = this.#host;
    let isSuspect = false;
    this.#isThrottled = true;
    this.#scope.every(TRACE_POLL_MS, 'minio-trace', async () => {
      const wasSuspect = isSuspect;
      isSuspect = await this.hasMinioRun();
      this.#isThrottled = !isSuspect;
      if (isSuspect && !wasSuspect) log.warn('MinIO is using this volume; checking whether its data has changed');
    });
    for (let scanning = first; ; scanning = this.run()) {
      // For example, clients may have used up the file descriptors.
      const failure = await scanning.catch((error: unknown) => {
        if (error instanceof DhtError) throw error;
        return String(error);
      });
      if (failure !== undefined) log.warn("Cannot check MinIO's files; retrying", { detail: failure });
      await this.#scope.wait(failure === undefined ? TRACE_POLL_MS : RETRY_MS);
      if (!(await this.#scope.waitUntil(() => isSuspect || failure !== undefined, TRACE_POLL_MS))) return;
    }
  }

  async #observe(state: ConversionState): Promise<Observation> {
    const host = this.#host;
    const traces = await host.readTraces();
    if (traces.length === 0) return { traces, hasMinioRun: false, contents: '' };
    const contents = await this.#readContents(state);
    const after = await host.readTraces();
    // The files may have been deleted during the scan.
    if (after.length === 0) return { traces: after, hasMinioRun: false, contents: '' };
    return { traces, hasMinioRun: hasMinioRun(this.#state, [...traces, ...after]), contents };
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
    const { clock, progress } = this.#host;
    let sliceStartMs = clock.monotonicNow();
    progress.begin('checking');
    const { fingerprint, minioBytes } = await this.#host.scan(
      await this.#host.openVolume(),
      state,
      async ({ versions }) => {
        progress.add(versions.length, 0);
        if (!this.#isThrottled || clock.monotonicNow() - sliceStartMs < WORK_SLICE_MS) return;
        await this.#scope.wait(PAUSE_FACTOR * WORK_SLICE_MS);
        sliceStartMs = clock.monotonicNow();
      },
    );
    return { fingerprint, minioBytes };
  }
}
