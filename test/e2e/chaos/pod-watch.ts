/**
 * Watches the pods of a Helm release during a chaos scenario. Saves their logs, which Kubernetes deletes with the pod,
 * and records unexpected container exits.
 */
import { createWriteStream } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { PassThrough, type Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { Log, type V1Pod } from '@kubernetes/client-node';
import type { KubeClient } from '../../deploy/kube/kube-client.ts';

const POLL_INTERVAL_MS = 1_000;
/** A clean exit, SIGKILL and SIGTERM. */
const EXPECTED_CODES: readonly number[] = [0, 137, 143];
/** Log lines that indicate a bug. */
const FATAL_LOG_PATTERN = /unhandled|uncaughtException|assertion|internal error/i;
const DIRECTORY_IN_USE_CODE = 'DHT_ERR_DATA_DIR_IN_USE';

export class PodWatch {
  readonly #fatalLogLines = new Set<string>();
  /** Number of container exits, by exit code. */
  readonly exitCounts = new Map<number, number>();
  readonly #client: KubeClient;
  readonly #releaseName: string;
  readonly #directory: string;
  readonly #unexpectedExits: { readonly uid: string; readonly code: number; readonly text: string }[] = [];
  /**
   * Pods that found their data directory locked. After a forced deletion the old process may still be running, so the
   * new one is expected to exit with code 1 and restart.
   */
  readonly #lockedOutPods = new Set<string>();
  readonly #streamedContainers = new Set<string>();
  readonly #exitedContainerIds = new Set<string>();
  #isRunning = true;
  readonly #loop: Promise<void>;

  private constructor(client: KubeClient, releaseName: string, directory: string) {
    this.#client = client;
    this.#releaseName = releaseName;
    this.#directory = directory;
    this.#loop = this.#run();
  }

  /** @param directory - Where the logs are saved. */
  static async start(client: KubeClient, releaseName: string, directory: string): Promise<PodWatch> {
    await mkdir(directory, { recursive: true });
    return new PodWatch(client, releaseName, directory);
  }

  get fatalLogLines(): readonly string[] {
    return [...this.#fatalLogLines];
  }

  get unexpectedExits(): readonly string[] {
    return this.#unexpectedExits
      .filter(({ uid, code }) => code !== 1 || !this.#lockedOutPods.has(uid))
      .map(({ text }) => text);
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await this.#loop;
  }

  async #run(): Promise<void> {
    while (this.#isRunning) {
      await this.#poll().catch(() => undefined);
      await sleep(POLL_INTERVAL_MS);
    }
  }

  async #poll(): Promise<void> {
    const { items } = await this.#client.core.listNamespacedPod({
      namespace: this.#client.namespace,
      labelSelector: `app.kubernetes.io/instance=${this.#releaseName},app.kubernetes.io/component=node`,
    });
    for (const pod of items) {
      this.#recordExit(pod);
      this.#streamLog(pod);
    }
  }

  #recordExit(pod: V1Pod): void {
    for (const { name, state, lastState, containerID } of pod.status?.containerStatuses ?? []) {
      if (name !== 'dht') continue;
      const terminated = lastState?.terminated ?? state?.terminated;
      const id = terminated?.containerID ?? containerID ?? '';
      if (terminated === undefined || this.#exitedContainerIds.has(id)) continue;
      this.#exitedContainerIds.add(id);
      this.exitCounts.set(terminated.exitCode, (this.exitCounts.get(terminated.exitCode) ?? 0) + 1);
      if (!EXPECTED_CODES.includes(terminated.exitCode) || terminated.reason === 'OOMKilled') {
        this.#unexpectedExits.push({
          uid: pod.metadata?.uid ?? '',
          code: terminated.exitCode,
          text:
            `${pod.metadata?.name ?? ''} exited unexpectedly: code ${terminated.exitCode}, ` +
            `${terminated.reason ?? ''}`,
        });
      }
    }
  }

  /**
   * Streams the log of each container instance. Starts over if the stream breaks, which happens after five idle
   * minutes.
   */
  #streamLog(pod: V1Pod): void {
    const { name = '', namespace = '', uid = '' } = pod.metadata ?? {};
    const status = pod.status?.containerStatuses?.find((container) => container.name === 'dht');
    if (status?.state?.running === undefined) return;
    const id = `${uid} ${status.restartCount}`;
    if (this.#streamedContainers.has(id)) return;
    this.#streamedContainers.add(id);
    const file = createWriteStream(path.join(this.#directory, `${name}-${uid.slice(0, 8)}-${status.restartCount}.log`));
    file.on('error', () => undefined);
    const logStream = new PassThrough();
    const lines = createInterface(logStream);
    lines.on('line', (line) => {
      if (line.includes(DIRECTORY_IN_USE_CODE)) this.#lockedOutPods.add(uid);
      if (FATAL_LOG_PATTERN.test(line)) this.#fatalLogLines.add(`${name} logged: ${line.slice(0, 300)}`);
      file.write(`${line}\n`);
    });
    lines.on('close', () => {
      file.end();
    });
    // The Kubernetes client pipes the response without an error listener, so a stream error would crash this process.
    logStream.once('pipe', (source: Readable) => {
      source.once('error', () => {
        logStream.end();
        this.#streamedContainers.delete(id);
      });
    });
    new Log(this.#client.config).log(namespace, name, 'dht', logStream, { follow: true }).catch(() => {
      this.#streamedContainers.delete(id);
    });
  }
}
