import type { ChildProcesses } from '../../common/ports/child-processes.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { HttpClient } from '../../common/ports/http-client.ts';
import type { LocalFiles } from '../../common/ports/local-files.ts';
import type { LocalPorts } from '../../common/ports/local-ports.ts';
import type { OfflineExport } from '../../common/ports/offline-export.ts';
import type { Random } from '../../common/ports/random.ts';
import type { Terminal } from '../../common/ports/terminal.ts';
import type { MinioFilesReport, MinioFilesRequest } from '../../migration/minio-files.ts';

export interface CommandDeps {
  readonly terminal: Terminal;
  readonly files: LocalFiles;
  /** Opens stdin. */
  readonly input: () => AsyncIterable<Uint8Array>;
  readonly http: HttpClient;
  /** Loads the storage engine and the object model, which only `dht export` and `dht salvage` need. */
  readonly loadOfflineExport: () => Promise<OfflineExport>;
  /** @throws DhtError if it is not safe. */
  readonly deleteMinioFiles: (request: MinioFilesRequest) => Promise<MinioFilesReport>;
  readonly processes: ChildProcesses;
  readonly ports: LocalPorts;
  readonly clock: Clock;
  readonly random: Random;
  /** Derives the operator token from the cluster secret. */
  readonly adminToken: (clusterSecret: string) => string;
  /** Decrypts the text of a cluster secret file, if necessary. @throws DhtError without its KMS key. */
  readonly decryptSecret: (text: string) => Promise<string>;
}

export interface CommandOptions {
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** The executable and arguments that invoke `dht`. `dht dev` uses them to spawn nodes and to print examples. */
  readonly program: readonly string[];
  readonly version: string;
  /** Set if Node.js is unpatched. `dht dev` prints it. */
  readonly runtimeWarning?: string | null;
  /** The flags of `dht node` without the leading dashes, for shell completion. */
  readonly nodeFlags: readonly string[];
  readonly localServer: LocalServer;
}

export interface ServerUrls {
  readonly gatewayUrl: string;
  readonly adminUrl: string;
}

/** The server on this machine, or in this container. */
export interface LocalServer {
  /**
   * Returns the URLs of the server, or of each running node of `dht dev`. From now on, connections to them fail unless
   * they reach a local server. Later calls return the same result.
   *
   * @param given - The URL that the user has set for the server's other port, if any.
   * @throws NoServerFailure, or another CommandFailure if no server matches the user's choice, or several do.
   */
  readonly find: (given: Partial<ServerUrls>) => readonly [ServerUrls, ...ServerUrls[]];
  /** Reads MinIO's variables as `dht server` does. @throws DhtError if they are invalid. */
  readonly readRootKey: () => Promise<{ readonly id: string; readonly secret: string } | null>;
  /**
   * From now on, connections to these URLs fail unless they reach a local server that runs one of these commands.
   * Returns false instead if a URL names another machine, or another program has its port.
   */
  readonly restrictToServer: (urls: readonly string[], commands: readonly ('node' | 'server')[]) => boolean;
}

/** Flags that all commands accept. */
export type GlobalFlags = Readonly<{
  json?: boolean;
  url?: readonly string[];
  adminUrl?: string;
  token?: string;
  tokenFile?: string;
  clusterSecretFile?: string;
}>;

export interface CommandContext {
  readonly deps: CommandDeps;
  readonly options: CommandOptions;
  readonly flags: GlobalFlags;
}
