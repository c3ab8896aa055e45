/**
 * A fake cluster for testing that the chaos checks (oracle.ts) detect bugs. It runs the real HTTP gateway on an
 * in-memory store, with at most one injected bug.
 */
import { getTablePrefix } from '../../../src/model/records/row-names.ts';
import type { ExplainView, NodeView, RingView } from '../../../src/node/status/node-service.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';
import type { ChaosNode, ChaosCluster } from './chaos-cluster.ts';

export const INJECTED_BUGS = [
  'lost-write',
  'lost-noncurrent-version',
  'stale-read',
  'resurrected-delete',
  'corrupt-byte',
  'split-brain',
  'missing-replica',
  'unavailable',
  'crashed-node',
  'unhandled-rejection',
  'leaked-files',
] as const;
export type InjectedBug = (typeof INJECTED_BUGS)[number];

const VERSION_PREFIX = getTablePrefix('version');
const NODE_COUNT = 3;
/** The bug triggers on every nth eligible call. */
const BUG_PERIOD = 3;
const LEAKED_FILE_COUNT = 1_000;

export class BuggyCluster implements ChaosCluster {
  readonly capabilities = new Set<never>();
  readonly replicas = NODE_COUNT;
  readonly unexpectedExits: readonly string[];
  readonly nodes: readonly ChaosNode[];
  readonly #bug: InjectedBug | null;
  readonly token = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
  readonly #gateway: S3Gateway;
  #eligibleCallCount = 0;
  #openFiles = 10;

  private constructor(bug: InjectedBug | null, gateway: S3Gateway) {
    this.#gateway = gateway;
    this.#bug = bug;
    this.unexpectedExits = bug === 'crashed-node' ? ['node 1 exited with code 70'] : [];
    this.#injectBug();
    this.nodes = Array.from({ length: NODE_COUNT }, (_, ordinal) => this.#createNode(ordinal));
  }

  static async start(bug: InjectedBug | null): Promise<BuggyCluster> {
    return new BuggyCluster(bug, await S3Gateway.start());
  }

  get serviceUrl(): string {
    return `http://${this.#gateway.host}`;
  }

  explainUnsupported = (): string => 'not supported by the fake cluster';
  kill = rejectUnsupported;
  restart = rejectUnsupported;
  rollingRestart = rejectUnsupported;
  evict = rejectUnsupported;
  scale = rejectUnsupported;
  wipeVolumes = rejectUnsupported;
  pause = rejectUnsupported;
  resume = rejectUnsupported;
  setLinkFault = rejectUnsupported;
  swapAddresses = rejectUnsupported;
  replaceWithForeignNode = rejectUnsupported;
  fillDisk = rejectUnsupported;
  freeDisk = rejectUnsupported;
  corruptFiles = rejectUnsupported;
  setApiFault = rejectUnsupported;
  shiftClock = rejectUnsupported;
  slowDown = rejectUnsupported;
  replaceCertificate = rejectUnsupported;
  rotateSecret = rejectUnsupported;
  bootstrapNewCluster = rejectUnsupported;
  heal = (): Promise<void> => Promise.resolve();
  findHealthProblem = (): Promise<string | null> => Promise.resolve(null);
  waitUntilHealthy = (): Promise<number> => Promise.resolve(0);
  waitUntilReady = (): Promise<number> => Promise.resolve(0);
  findFatalLogLines = (): Promise<readonly string[]> =>
    Promise.resolve(this.#bug === 'unhandled-rejection' ? ['node 0 logged: unhandledRejection'] : []);

  countOpenFiles(): Promise<ReadonlyMap<string, number>> {
    const count = this.#openFiles;
    if (this.#bug === 'leaked-files') this.#openFiles += LEAKED_FILE_COUNT;
    return Promise.resolve(new Map([['node 0', count]]));
  }

  async stop(): Promise<string> {
    await this.#gateway.stop();
    return '';
  }

  #createNode(ordinal: number): ChaosNode {
    const cluster: BuggyCluster = this;
    return {
      ordinal,
      isReady: true,
      name: `node ${ordinal}`,
      get url() {
        return cluster.serviceUrl;
      },
      objectUrl: (key) => `${cluster.serviceUrl}/v1/objects/${key}`,
      getAdminJson: rejectUnsupported,
      metric: () => Promise.resolve(0),
      view: () =>
        Promise.resolve({
          clusterId: cluster.#bug === 'split-brain' && ordinal === 2 ? 'second' : 'first',
        } as NodeView),
      ring: () => Promise.resolve({ members: [] as RingView['members'] } as RingView),
      explain: (key) => Promise.resolve(cluster.#explain(key)),
    };
  }

  #explain(key: string): ExplainView {
    const record = this.#gateway.registers.entries.get(key)?.record;
    const body = record?.kind === 'object' ? record.body : null;
    const preferenceList = Array.from({ length: NODE_COUNT }, (_, ordinal) => {
      const isMissing = body === null || (this.#bug === 'missing-replica' && ordinal === 2);
      return {
        node: `node ${ordinal}`,
        nodeId: '',
        reason: '',
        liveness: 'alive' as const,
        // `holds` is the admin API's field name for the record that a replica stores.
        holds: isMissing
          ? { version: null, kind: 'none' as const, size: 0, sha256: null, durable: true }
          : {
              version: '1',
              kind: 'object' as const,
              size: body.size,
              sha256: body.digest,
              durable: true,
            },
      };
    });
    return {
      name: key,
      hash: '',
      key: 0,
      range: { from: 0, to: 0 },
      epoch: 1,
      owner: null,
      preferenceList,
      nextOwner: null,
      repairsPending: 0,
    };
  }

  #shouldTrigger(bug: InjectedBug): boolean {
    return this.#bug === bug && ++this.#eligibleCallCount % BUG_PERIOD === 0;
  }

  #injectBug(): void {
    const service = this.#gateway.registers;
    const stored = service.entries;
    const get = service.get.bind(service);
    const previousEntries: typeof stored = new Map();
    const isWorkloadKey = (name: string): boolean => /^(\w+\/)?(k|set)-/.test(name);
    const isWriteLost = (name: string): boolean => {
      const isVersionRow = name.startsWith(VERSION_PREFIX);
      if (stored.get(name)?.record.kind === 'tombstone')
        return this.#bug === 'resurrected-delete' && (isWorkloadKey(name) || isVersionRow);
      if (isVersionRow) return this.#shouldTrigger('lost-noncurrent-version');
      return isWorkloadKey(name) && this.#shouldTrigger('lost-write');
    };
    service.interceptUpdate = ({ name }, apply) => {
      const previousEntry = stored.get(name);
      const outcome = apply();
      if (outcome.kind !== 'written') return outcome;
      if (previousEntry !== undefined) previousEntries.set(name, previousEntry);
      if (!isWriteLost(name)) return outcome;
      if (previousEntry === undefined) stored.delete(name);
      else stored.set(name, previousEntry);
      return outcome;
    };
    service.get = async (request) => {
      const { name } = request;
      if (name.includes('probe') && stored.has(name) && this.#shouldTrigger('unavailable'))
        return { kind: 'unavailable', code: 'DHT_ERR_NO_QUORUM', detail: 'injected' };
      const outcome = await get(request);
      if (outcome.kind !== 'found' || outcome.body === null || !isWorkloadKey(name)) return outcome;
      const previousEntry = previousEntries.get(name);
      if (previousEntry?.record.kind === 'object' && this.#shouldTrigger('stale-read'))
        return { ...outcome, record: previousEntry.record, body: previousEntry.body };
      if (!this.#shouldTrigger('corrupt-byte')) return outcome;
      return { ...outcome, body: Buffer.from(outcome.body.map((byte, i) => (i === 0 ? byte ^ 1 : byte))) };
    };
  }
}

function rejectUnsupported(): Promise<never> {
  return Promise.reject(new Error('The fake cluster does not support fault injection.'));
}
