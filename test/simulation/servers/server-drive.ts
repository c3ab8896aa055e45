/** A drive of `dht server`: the supervisor's files, which are always durable, and the disk of one node directory. */
import type { Disk } from '../../../src/common/ports/disk.ts';
import type { DriveContents } from '../../../src/platform/runtime/disk/drive-files.ts';
import { parseIdentity } from '../../../src/storage/directory/identity-file.ts';
import { SimDisk } from '../harness/sim-disk.ts';
import type { Simulation } from '../harness/simulation.ts';

/** Where the disk keeps the node directory, whatever its name. */
const NODE_PATH = '/node';
const LATENCIES = { syncLatency: { minMs: 0.2, maxMs: 3 }, otherLatency: { minMs: 0, maxMs: 0 } };

export class ServerDrive {
  readonly disk: SimDisk;
  readonly capacityBytes: number;
  nodeDirectory: string | null = null;
  manifestText: string | null = null;
  secret: string | null = null;
  isSetUp = false;
  isConfirmed = false;
  isMounted = true;

  constructor(sim: Simulation, label: string, capacityBytes: number) {
    this.capacityBytes = capacityBytes;
    this.disk = new SimDisk({ clock: sim.clock, random: sim.random.fork(label) }, { capacityBytes, ...LATENCIES });
  }

  read(dataDirectory: string): DriveContents {
    if (!this.isMounted) throw new Error('EIO');
    return {
      realPath: dataDirectory,
      device: Number(/\d+/.exec(dataDirectory)?.[0]),
      directoryId: dataDirectory,
      isOnRootDevice: false,
      isUnmounted: false,
      isWritable: true,
      isConfirmed: this.isConfirmed,
      nodeDirectories: this.nodeDirectory === null ? [] : [this.nodeDirectory],
      hasNodeData: this.disk.files().some(([path]) => path === `${NODE_PATH}/node.json`),
      manifestText: this.manifestText,
      secret: this.secret,
      volume: { directory: dataDirectory, existing: dataDirectory, needsSetUp: !this.isSetUp },
    };
  }

  readMembers(): readonly string[] {
    const outcome = parseIdentity(String(this.disk.snapshot('node.json').get(`${NODE_PATH}/node.json`)));
    return outcome.kind === 'identity' ? (outcome.identity.members ?? []) : [];
  }

  /** Returns the disk of a node that runs in `directory`. */
  boot(directory: string): Disk {
    const name = directory.slice(directory.lastIndexOf('/') + 1);
    if ((this.nodeDirectory ??= name) !== name) throw new Error(`${name} starts empty beside ${this.nodeDirectory}`);
    const translate = (value: unknown): unknown =>
      typeof value === 'string' ? value.replace(directory, NODE_PATH) : value;
    return new Proxy(this.disk.boot(), {
      get:
        (disk, method) =>
        (...args: unknown[]): unknown =>
          Reflect.apply(Reflect.get(disk, method) as () => unknown, disk, args.map(translate)),
    });
  }
}
