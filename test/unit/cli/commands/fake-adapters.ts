/** In-memory CommandDeps that record all calls. */
import { hash } from 'node:crypto';
import { join } from 'node:path';
import type { CommandDeps, CommandOptions } from '../../../../src/cli/commands/command-context.ts';
import type { MonotonicMs, WallMs } from '../../../../src/common/domain/instant.ts';
import type { ChildExitStatus, ChildProcessOptions } from '../../../../src/common/ports/child-processes.ts';
import type { HttpClient, HttpClientRequest, HttpClientResponse } from '../../../../src/common/ports/http-client.ts';
import type {
  FileTarget,
  FoundFile,
  OpenFile,
  OutputStream,
  PartialFile,
  SkippedFile,
} from '../../../../src/common/ports/local-files.ts';
import type { BusyPort } from '../../../../src/common/ports/local-ports.ts';
import { NodeRandom } from '../../../../src/platform/runtime/secrets/node-random.ts';

export interface FakeChild {
  readonly options: ChildProcessOptions;
  readonly signals: string[];
  exit(status: ChildExitStatus): void;
}

/** If `failAfterBytes` is set, the download fails after that many bytes of the body. */
export type FakeResponse = HttpClientResponse & { readonly failAfterBytes?: number };

const CHUNK_BYTES = 256 * 1024;

export class FakeAdapters {
  stdout = '';
  stderr = '';
  readonly inputFiles = new Map<string, Buffer>();
  readonly outputFiles = new Map<string, Buffer>();
  /** Partial downloads, keyed by "PATH VERSION". */
  readonly partialFiles = new Map<string, Buffer>();
  /** Data written to pipes, by path. */
  readonly streams = new Map<string, Buffer>();
  readonly requests: HttpClientRequest[] = [];
  readonly children: FakeChild[] = [];
  input: AsyncIterable<Uint8Array> = (async function* () {})();
  busyPorts: readonly BusyPort[] = [];
  isInteractive = false;
  stop: () => void = () => undefined;
  /** Queued responses. The last one repeats. An Error entry makes the request fail. */
  responses: (FakeResponse | Error)[] = [];
  /** Overrides `responses`. */
  handler: ((request: HttpClientRequest) => FakeResponse | Error) | null = null;

  readonly http: HttpClient = {
    send: async (request) => await this.#respond(request),
    upload: async ({ source, size, ...request }) => {
      const chunks: Buffer[] = [];
      for (let chunk = await source.next(); chunk !== null; chunk = await source.next()) chunks.push(chunk);
      const body = Buffer.concat(chunks);
      return size === null || body.length === size
        ? await this.#respond({ ...request, body })
        : await Promise.reject(new Error(`${body.length} of ${size} bytes`));
    },
    download: async (request) => {
      const { status, headers, body, failAfterBytes } = await this.#respond(request);
      const end = failAfterBytes ?? body.length;
      let offset = 0;
      return {
        status,
        headers: new Map([['content-length', String(body.length)], ...headers]),
        body: {
          next: () => {
            const chunk = body.subarray(offset, Math.min(offset + CHUNK_BYTES, end));
            offset += chunk.length;
            if (chunk.length > 0) return Promise.resolve(chunk);
            return failAfterBytes === undefined
              ? Promise.resolve(null)
              : Promise.reject(new Error('no response from http://x (aborted)'));
          },
          cancel: () => undefined,
        },
      };
    },
  };

  #respond(request: HttpClientRequest): Promise<FakeResponse> {
    this.requests.push(request);
    const response =
      this.handler !== null
        ? this.handler(request)
        : this.responses.length > 1
          ? this.responses.shift()
          : this.responses[0];
    return response === undefined || response instanceof Error
      ? Promise.reject(response ?? new Error('No response configured'))
      : Promise.resolve(response);
  }

  #createFileTarget(path: string): FileTarget {
    const parseVersion = (key: string): string | null =>
      key.startsWith(`${path} `) ? key.slice(path.length + 1) : null;
    return {
      path,
      findPartialVersion: () =>
        Promise.resolve([...this.partialFiles.keys()].map(parseVersion).find((version) => version !== null) ?? null),
      openPartial: (version): Promise<PartialFile> => {
        for (const key of this.partialFiles.keys())
          if (parseVersion(key) !== null && parseVersion(key) !== version) this.partialFiles.delete(key);
        const key = `${path} ${version}`;
        let bytes = this.partialFiles.get(key) ?? Buffer.alloc(0);
        const size = bytes.length;
        return Promise.resolve({
          size,
          openExisting: () => Promise.resolve(openFile(bytes)),
          append: (chunk) => {
            bytes = Buffer.concat([bytes, chunk]);
            this.partialFiles.set(key, bytes);
            return Promise.resolve();
          },
          finish: () => {
            this.partialFiles.delete(key);
            this.outputFiles.set(path, bytes);
            return Promise.resolve();
          },
          abandon: (mode) => Promise.resolve(mode === 'drop' ? void this.partialFiles.delete(key) : undefined),
        });
      },
    };
  }

  #createStream(path: string): OutputStream {
    return {
      append: (bytes) =>
        Promise.resolve(void this.streams.set(path, Buffer.concat([this.streams.get(path) ?? Buffer.alloc(0), bytes]))),
      close: () => Promise.resolve(),
    };
  }

  async *#walk(directory: string): AsyncGenerator<FoundFile | SkippedFile> {
    for (const [path, bytes] of this.inputFiles) {
      if (!path.startsWith(`${directory}/`)) continue;
      if (bytes.toString() === 'pipe') yield { path, skipReason: 'not a regular file', isError: true };
      else if (bytes.toString() === 'node data') yield { path, skipReason: 'node data', isError: false };
      else yield { path, segments: path.slice(directory.length + 1).split('/'), size: bytes.length };
    }
  }

  #open(path: string, shouldHash = false): Promise<OpenFile> {
    const bytes = this.inputFiles.get(path);
    return bytes === undefined
      ? Promise.reject(new Error(`ENOENT: no such file or directory, open '${path}'`))
      : Promise.resolve({ ...openFile(bytes), ...(shouldHash && { sha256: hash('sha256', bytes) }) });
  }

  createDeps(http: HttpClient = this.http): CommandDeps {
    let nowMs = 0;
    return {
      http,
      terminal: {
        print: (content) => void (this.stdout += content),
        writeChunk: (bytes) => Promise.resolve(void (this.stdout += Buffer.from(bytes).toString())),
        printToStderr: (text) => void (this.stderr += text),
        isInteractive: this.isInteractive,
        columns: 100,
        onStop: (fn) => void (this.stop = fn),
      },
      input: () => this.input,
      deleteMinioFiles: () => Promise.reject(new Error('There are no drives.')),
      loadOfflineExport: () => Promise.reject(new Error('There are no data directories.')),
      files: {
        read: (path, bytesMax) => {
          const bytes = this.inputFiles.get(path);
          if (bytes === undefined)
            return Promise.reject(new Error(`ENOENT: no such file or directory, open '${path}'`));
          return bytes.length > bytesMax
            ? Promise.reject(new Error(`${path} has ${bytes.length} bytes`))
            : Promise.resolve(bytes);
        },
        open: (path, shouldHash) => this.#open(path, shouldHash),
        isDirectory: (path) => Promise.resolve([...this.inputFiles.keys()].some((file) => file.startsWith(`${path}/`))),
        walk: (directory) => this.#walk(directory),
        resolveDestination: (path) =>
          Promise.resolve(
            this.streams.has(path)
              ? { kind: 'stream', open: () => Promise.resolve(this.#createStream(path)) }
              : { kind: 'file', target: this.#createFileTarget(path) },
          ),
        resolveTarget: (segments, directory = '.') =>
          segments.some((segment) => ['', '.', '..'].includes(segment))
            ? Promise.reject(new Error(`"${segments.join('/')}" is not a valid path`))
            : Promise.resolve(this.#createFileTarget(join(directory, ...segments))),
        makeDirectory: () => Promise.resolve(),
        createSecret: (path, text) => Promise.resolve(void this.outputFiles.set(path, Buffer.from(text))),
      },
      ports: { findBusyPorts: () => Promise.resolve(this.busyPorts) },
      processes: {
        start: (options) => {
          let end: (status: ChildExitStatus) => void = () => undefined;
          const exited = new Promise<ChildExitStatus>((resolve) => (end = resolve));
          const child: FakeChild = { options, signals: [], exit: end };
          this.children.push(child);
          return { pid: 100 + this.children.length, exited, signal: (name) => void child.signals.push(name) };
        },
      },
      // Timers fire on the next event-loop tick and advance the fake time.
      clock: {
        monotonicNow: () => nowMs as MonotonicMs,
        wallNow: () => nowMs as WallMs,
        after: (delayMs, fn) => {
          let isCanceled = false;
          setImmediate(() => {
            if (isCanceled) return;
            nowMs += delayMs;
            fn();
          });
          return { cancel: () => void (isCanceled = true) };
        },
      },
      random: new NodeRandom(),
      decryptSecret: (text) => Promise.resolve(text),
      adminToken: (secret) => `token-of-${secret}`,
    };
  }
}

function openFile(bytes: Buffer): OpenFile {
  let offset = 0;
  return {
    size: bytes.length,
    next: () => {
      const chunk = bytes.subarray(offset, offset + CHUNK_BYTES);
      offset += chunk.length;
      return Promise.resolve(chunk.length === 0 ? null : chunk);
    },
    close: () => Promise.resolve(),
  };
}

export function jsonResponse(status: number, value: unknown, headers: Record<string, string> = {}): HttpClientResponse {
  return { status, headers: new Map(Object.entries(headers)), body: Buffer.from(JSON.stringify(value)) };
}

export const PROGRAM_OPTIONS: CommandOptions = {
  environment: {},
  program: ['dht'],
  version: '1',
  nodeFlags: [],
  localServer: {
    find: () => [{ gatewayUrl: 'http://localhost:8080', adminUrl: 'http://localhost:9464' }],
    readRootKey: () => Promise.resolve(null),
    restrictToServer: () => false,
  },
};
