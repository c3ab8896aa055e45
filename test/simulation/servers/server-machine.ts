/**
 * Runs `dht server` on a simulated machine: its plan, its supervisor and enrollment, and a full node per drive. The
 * network has no TLS, so the run compares the cluster secrets instead.
 */
import { parseSettings, getBindInterfaces, LOOPBACK } from '../../../src/config/parse-settings.ts';
import type { NodeSettings } from '../../../src/config/settings.ts';
import type { DrivePlatform } from '../../../src/host/drives/drive-platform.ts';
import type { NodeRun } from '../../../src/host/drives/shared-process.ts';
import { HEARTBEAT_MS, type NodeReport } from '../../../src/host/drives/drive-state.ts';
import { Supervisor, type Enroll } from '../../../src/host/drives/supervisor.ts';
import { Enrollment } from '../../../src/host/enrollment/enrollment.ts';
import { toNodeOptions } from '../../../src/app/program/node-options.ts';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { DhtError } from '../../../src/common/domain/errors/error-catalog.ts';
import { formatAddress } from '../../../src/common/domain/cluster/node-address.ts';
import { generateClusterSecret } from '../../../src/common/domain/identity/new-cluster-secret.ts';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { TaskScope } from '../../../src/common/pacing/task-scope.ts';
import type { ByteNetwork } from '../../../src/common/ports/byte-network.ts';
import type { Clock } from '../../../src/common/ports/clock.ts';
import type { Log } from '../../../src/common/ports/log.ts';
import type { Meter } from '../../../src/common/ports/meter.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import { parseServerArguments } from '../../../src/compat/minio/server/server-arguments.ts';
import type { HostList } from '../../../src/compat/minio/server/server-drives.ts';
import type { ServerOptions } from '../../../src/compat/minio/server/server-options.ts';
import { planServer, type ServerPlan } from '../../../src/compat/minio/server/server-plan.ts';
import { DhtNode } from '../../../src/node/lifecycle/dht-node.ts';
import { getNodeDirectory } from '../../../src/node/lifecycle/node-storage.ts';
import { NODE_TUNING, type NodeTuning } from '../../../src/node/lifecycle/node-tuning.ts';
import { ProcessClock } from '../harness/process-clock.ts';
import { ProcessDisk } from '../harness/process-disk.ts';
import { ProcessGate } from '../harness/process-gate.ts';
import { ProcessNetwork } from '../harness/process-network.ts';
import { createSystemError } from '../harness/sim-error.ts';
import { SimLog } from '../harness/sim-log.ts';
import type { IndexCoverage } from '../harness/checkers/indexes.ts';
import { SIM_METER } from '../harness/sim-meter.ts';
import type { SimNetwork } from '../harness/sim-network.ts';
import { drawTinyIndex } from '../harness/sim-tuning.ts';
import { formatErrorStack, type Simulation } from '../harness/simulation.ts';
import { registerDisk } from '../../support/peek.ts';
import type { ServerDrive } from './server-drive.ts';

const VARIABLES = { MINIO_ROOT_USER: 'admin', MINIO_ROOT_PASSWORD: 'password', DHT_TOKENS: '2', DHT_CANDIDATES: '2' };
const PORTS = { httpPort: 0, adminPort: 0, consolePort: 0 };
const TUNING: NodeTuning = {
  ...NODE_TUNING,
  store: {
    ...NODE_TUNING.store,
    segmentBytes: 2 ** 16,
    space: { ...NODE_TUNING.store.space, ballastBytes: 4096, ballastChunkBytes: 4096 },
  },
};

export type NodePorts = Pick<ServerProcess, 'clock' | 'network'>;

export interface ServerWorld {
  readonly sim: Simulation;
  /** Shared by all nodes. */
  readonly meter?: Meter;
  readonly network: SimNetwork;
  readonly dns: Map<string, ServerMachine>;
  readonly indexes: IndexCoverage;
  /** Called after each change that a supervisor makes to a drive. */
  readonly onDriveWrite: (machine: ServerMachine) => void;
  readonly onHeartbeat: (node: DhtNode, settings: NodeSettings) => void;
  /** Called for each supervised node, with its peer port. */
  wrapNodePorts?(ports: NodePorts, port: number): NodePorts;
}

interface ServerProcess {
  readonly gate: ProcessGate;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly network: ByteNetwork;
  readonly variables: Readonly<Record<string, string>>;
}

export class ServerMachine {
  /** Its address in the simulated network. */
  readonly id: string;
  /** The first is mounted at /data1. */
  drives: ServerDrive[];
  nodes: DhtNode[] = [];
  /** Why the latest start has failed. */
  refusal: string | null = null;
  readonly #world: ServerWorld;
  #gate: ProcessGate | null = null;
  #startCount = 0;

  constructor(world: ServerWorld, id: string, drives: ServerDrive[]) {
    this.#world = world;
    this.id = id;
    this.drives = drives;
  }

  get isUp(): boolean {
    return this.#gate !== null;
  }

  /** Does nothing if the server is running. */
  start(args: readonly string[], variables: Readonly<Record<string, string>> = {}): void {
    if (this.isUp) return;
    const { sim } = this.#world;
    const gate = (this.#gate = new ProcessGate(sim.clock));
    this.refusal = null;
    sim.note(this.id, `dht server ${args.join(' ')}`);
    const process = {
      gate,
      variables,
      clock: new ProcessClock(sim.clock, gate, { skewMs: 0 }),
      random: sim.random.fork(`${this.id}, life ${this.#startCount++}`),
      log: new SimLog((level, text) => sim.note(this.id, `${level}: ${text}`), {}),
      network: new ProcessNetwork(this.#connect(args.some((it) => it.includes('://'))), gate),
    };
    this.#run(process, args).catch((error: unknown) => {
      if (!(error instanceof DhtError)) return sim.abort(`${this.id} threw ${formatErrorStack(error)}`);
      sim.note(this.id, `refused: ${error.message}`);
      this.refusal = error.message;
      this.crash();
    });
  }

  crash(): void {
    if (this.#gate === null) return;
    this.#world.sim.note(this.id, 'power failure');
    this.#gate.kill();
    this.#gate = null;
    this.nodes = [];
    this.#world.network.crash(this.id);
    for (const { disk } of this.drives) disk.crash();
  }

  /** Without URLs, the nodes listen on an address that only this machine knows. */
  #connect(isPublic: boolean): ByteNetwork {
    const { network, dns } = this.#world;
    const endpoint = network.endpoint(this.id);
    const own = isPublic ? this.id : `${this.id}-loopback`;
    const resolve = (host: string): string => (host === 'localhost' ? own : (dns.get(host)?.id ?? host));
    return {
      lookup: (host) =>
        host === resolve(host) ? Promise.reject(createSystemError('ENOTFOUND', host)) : Promise.resolve(resolve(host)),
      dial: ({ host, port }, timeoutMs) => endpoint.dial({ host: resolve(host), port }, timeoutMs),
      listen: (_, port, onStream) => endpoint.listen(own, port, onStream),
    };
  }

  #getDrive(path: string): ServerDrive {
    return assertDefined(this.drives[Number(/^\/data(\d+)/.exec(path)?.[1]) - 1], `a drive at ${path}`);
  }

  async #run(process: ServerProcess, args: readonly string[]): Promise<void> {
    const { environment, options, drives } = await this.#plan(args, process);
    const outcome = parseSettings([], environment, Boolean(drives?.hostList));
    if (outcome.kind !== 'settings') throw new Error(JSON.stringify(outcome));
    const settings = { ...outcome.settings, ...drives?.defaults };
    if (drives === null) {
      const drive = this.#getDrive(settings.dataDir);
      drive.isSetUp = true;
      drive.secret ??= generateClusterSecret(process.random);
      return await this.#runNode(process, settings, options, () => undefined).then(() => undefined);
    }
    const { hostList } = drives;
    await new Supervisor(settings, {
      ...process,
      hostList,
      minio: options,
      platform: this.#createPlatform(process),
      enroll: hostList === null ? undefined : createEnroll(process, hostList),
      exit: (code) => this.#world.sim.abort(`the supervisor of ${this.id} exited with ${code}`),
    }).start(PORTS);
  }

  #plan(args: readonly string[], { variables }: ServerProcess): Promise<ServerPlan> {
    const parsed = parseServerArguments(args);
    if (parsed === 'help') throw new Error('help');
    const files = {
      list: (path: string) =>
        Promise.resolve(path.endsWith('/.dht') ? [this.#getDrive(path).nodeDirectory ?? []].flat() : []),
      isDirectory: () => Promise.resolve(false),
      read: () => Promise.reject(new Error('ENOENT')),
    };
    return planServer(parsed, { ...VARIABLES, ...variables }, files, (candidates) => {
      const self = candidates.find(({ host }) => this.#world.dns.get(host) === this);
      return Promise.resolve(assertDefined(self, `a URL of ${this.id}`));
    });
  }

  #createPlatform(process: ServerProcess): DrivePlatform {
    const { clock, random } = process;
    const access = async <T>(path: string, operation: (drive: ServerDrive) => T): Promise<T> => {
      await new Promise<void>((resolve) => clock.after(random.float() * 20, resolve));
      return operation(this.#getDrive(path));
    };
    const change = async (path: string, changes: Partial<ServerDrive>): Promise<void> => {
      await access(path, (drive) => {
        Object.assign(drive, changes);
        this.#world.onDriveWrite(this);
      });
      // Never completes if the machine has just crashed.
      await access(path, () => undefined);
    };
    const read = (path: string) => access(path, (drive) => drive.read(path));
    return {
      readDrive: read,
      readVolumeDrive: read,
      checkConversionSpace: () => Promise.resolve(),
      readMembers: (path) => access(path, (drive) => drive.readMembers()),
      isDirectoryLocked: () => Promise.resolve(false),
      lockStartupDirectory: () => Promise.resolve({ release: () => Promise.resolve() }),
      revalidateDirectory: () => Promise.resolve(),
      setUpDrive: (path) => change(path, { isSetUp: true, isConfirmed: true }),
      renameNodeDirectory: (path, _id, _from, nodeDirectory) => change(path, { nodeDirectory }),
      writeDrive: async (path, _id, manifestText, secret) => {
        if (secret !== null) await change(path, { secret });
        await change(path, { manifestText, isConfirmed: false });
      },
      getProcessLimits: () => ({ coreCount: 2, openFilesMax: Infinity }),
      openProcess: () => ({ start: (onReport) => this.#spawn(process, onReport) }),
    };
  }

  #spawn(process: ServerProcess, onReport: (report: NodeReport) => void): NodeRun {
    let node: DhtNode | null = null;
    let child = process;
    const send: NodeRun['send'] = (command) => {
      if (command.kind === 'start')
        this.#runNode(
          (child = { ...process, ...this.#world.wrapNodePorts?.(process, command.settings.port) }),
          command.settings,
          assertDefined(command.minio, 'options'),
          onReport,
        ).then(
          (started) => (node = started),
          (error: unknown) => this.#world.sim.abort(`a node of ${this.id} threw ${formatErrorStack(error)}`),
        );
      if (command.kind === 'siblings') child.clock.after(0, () => node?.recordHeartbeats(command.heartbeats));
      if (command.kind !== 'check-root-key' || node === null) return;
      const checked = node;
      void node.objects.get({ name: 'root key', wantBody: false }).then(({ kind }) => {
        const verdict = kind === 'found' ? 'current' : 'unknown';
        onReport({ ...toReport(checked), rootKeyCheck: { id: command.id, verdict }, isSecretEncrypted: false });
      });
    };
    const ignore = (): void => undefined;
    return {
      pid: 0,
      exited: new Promise(ignore),
      send,
      kill: ignore,
      checkIfKilled: ignore,
      dropQueuedConnections: ignore,
    };
  }

  async #runNode(
    process: ServerProcess,
    settings: NodeSettings,
    options: ServerOptions,
    onReport: (report: NodeReport) => void,
  ): Promise<DhtNode> {
    const { gate, clock, random, log } = process;
    const drive = this.#getDrive(settings.dataDir);
    const disk = drive.boot(getNodeDirectory(settings.dataDir, settings));
    const node = await DhtNode.start(
      {
        ...process,
        log: log.child({ node: formatAddress(settings) }),
        random: random.fork(settings.dataDir),
        disk: new ProcessDisk(disk, gate),
        meter: this.#world.meter ?? SIM_METER,
        authorizeBootstrap: null,
        rules: ALL_RULES,
      },
      {
        ...toNodeOptions(settings, options, getBindInterfaces(settings).listen, 'tls-psk', 1000),
        deployment: { command: 'server', isSupervised: true, manager: null },
        tuning: { ...TUNING, store: { ...TUNING.store, ...drawTinyIndex(this.#world.sim.seed, 0.5) } },
      },
    );
    void node.whenTerminated.then((it) => this.#world.sim.fail(`${this.id} terminated: ${JSON.stringify(it)}`));
    registerDisk(node.store, disk);
    this.#world.indexes.track(this.id + settings.dataDir, node.store);
    this.nodes.push(node);
    const sendHeartbeat = (): void => {
      this.#world.onHeartbeat(node, { ...settings, clusterSecret: settings.storedSecret ?? drive.secret });
      onReport(toReport(node));
    };
    new TaskScope(clock, log).every(HEARTBEAT_MS, 'heartbeat', sendHeartbeat, { startsNow: true });
    return node;
  }
}

function toReport(node: DhtNode): NodeReport {
  const { isOk, reason } = node.readiness();
  return { state: isOk ? 'ready' : 'waiting', reason, isMember: isOk, clusterId: node.clusterId, adminPort: 0 };
}

function createEnroll({ log, random, network }: ServerProcess, hostList: HostList): Enroll {
  const deps = { log, random, audit: null, createNetwork: () => network };
  const options = { ...hostList, rootKey: { id: '', secret: '' }, listenHost: LOOPBACK };
  const deriveArgon2Key = (): Promise<Buffer> => Promise.resolve(Buffer.alloc(32));
  return (scope, drives, found) =>
    new Enrollment({ ...deps, scope, drives, deriveArgon2Key }, { ...options, ...found }).start();
}
