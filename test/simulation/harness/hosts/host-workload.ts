/** Clients that write, link, delete and read a few keys. Each key has one writer, so its history is a sequence. */
import type { Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import { PARTITION_KEY_END, ROW_PREFIX } from '../../../../src/common/domain/registers/partition.ts';
import type {
  RegisterChange,
  Registers,
  StageOutcome,
  UpdateOutcome,
} from '../../../../src/common/domain/registers/register-update.ts';
import { decidePut } from '../../../support/conditional-writes.ts';
import { generateBody } from '../client-body.ts';
import type { SimNode } from '../sim-node.ts';
import { between, chance, pick, type SimRandom } from '../sim-random.ts';
import { codesSmallBodies } from '../sim-tuning.ts';
import type { Simulation } from '../simulation.ts';
import { BODIES, type HostCluster } from './host-cluster.ts';

export interface KeyState {
  readonly name: string;
  /** The value of every write that was started. Null is a deletion. */
  readonly values: (Buffer | null)[];
  /** The last acknowledged write. `index` refers to `values`. */
  acknowledged: { readonly index: number; readonly version: Ballot } | null;
  isWriting: boolean;
  lastWriteAtMs: number;
  /** Faults beyond the promised tolerance may have destroyed the acknowledged value. */
  mayBeLost: boolean;
}

export interface HostWorkloadDeps {
  readonly sim: Simulation;
  readonly hosts: HostCluster;
  readonly count: (event: string) => void;
  /** Called when a write starts. Returns the callback for its acknowledgment. */
  readonly onWrite: (key: KeyState) => () => void;
}

const CLIENT_COUNT = 3;
const LARGE_BYTES_MAX = 10 * BODIES.chunkBytes;
const THINK_MS_MAX = 1_200;

export class HostWorkload {
  readonly #deps: HostWorkloadDeps;
  readonly #random: SimRandom;
  readonly #keys = new Map<string, KeyState>();
  #clients: Promise<void>[] = [];
  #isRunning = false;
  #bodyCount = 0;

  constructor(deps: HostWorkloadDeps) {
    this.#deps = deps;
    this.#random = deps.sim.random.fork('workload');
  }

  get keys(): readonly KeyState[] {
    return [...this.#keys.values()];
  }

  /** Writes the clients' keys, and some that stay unchanged. */
  async populate(largeBytes?: number): Promise<void> {
    for (let i = 0; i < CLIENT_COUNT; i++) {
      await this.put(`key ${i}`, largeBytes ?? this.drawLargeSize());
      await this.put(`cold ${i}`, i === 0 ? BODIES.inlineBytesMax : (largeBytes ?? this.drawLargeSize()));
    }
    await this.#link('cold 1');
  }

  start(): void {
    this.#isRunning = true;
    this.#clients = Array.from({ length: CLIENT_COUNT }, (_, i) => this.#runClient(`key ${i}`));
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#clients);
  }

  drawLargeSize(): number {
    return Math.floor(between(this.#random, BODIES.chunkBytes, LARGE_BYTES_MAX));
  }

  /** Resolves to the failure, or to null once the write is acknowledged. */
  put(name: string, size: number, gateway?: SimNode): Promise<string | null> {
    const value = generateBody(`body ${this.#bodyCount++};`, size);
    return this.#write(name, value, (registers) => registers.stage(name, Buffer.from(value)), gateway);
  }

  delete(name: string): Promise<string | null> {
    return this.#write(name, null, () => Promise.resolve(null));
  }

  /** Fails the run if the value is wrong or outdated. Resolves to the failure, or to null. */
  read(key: KeyState, gateway?: SimNode): Promise<string | null> {
    const [oldestIndex, mayBeLost] = [key.acknowledged?.index ?? 0, key.mayBeLost];
    const request = async (registers: Registers): Promise<string | null> => {
      const actual = await readValue(registers, key.name);
      if (typeof actual === 'string') return actual;
      const allowed = key.values.slice(mayBeLost || key.mayBeLost ? 0 : oldestIndex);
      if (!allowed.some((value) => (value === null ? actual === null : actual?.equals(value))))
        this.#deps.sim.fail(`I35: reading "${key.name}" does not give its acknowledged value, or a later one`);
      return null;
    };
    return this.#request('read', key, request, gateway);
  }

  async #runClient(name: string): Promise<void> {
    const { sim } = this.#deps;
    const size = codesSmallBodies(sim.seed) ? 'small' : 'large';
    while (this.#isRunning) {
      const operation = pick(this.#random, ['large', size, size, 'small', 'link', 'delete', 'read', 'read']);
      if (operation === 'large') await this.put(name, this.drawLargeSize());
      if (operation === 'small') await this.put(name, 16 + this.#random.intBelow(BODIES.inlineBytesMax - 16));
      if (operation === 'link') await this.#link(name);
      if (operation === 'delete') await this.delete(chance(this.#random, 0.5) ? name : toRowName(name));
      if (operation === 'read') await this.read(pick(this.#random, this.keys));
      await sim.clock.sleep(between(this.#random, 0, THINK_MS_MAX));
    }
  }

  /** Copies the key to a version row, as a versioned overwrite does. */
  async #link(sourceName: string): Promise<void> {
    const { acknowledged, values, mayBeLost } = this.#getKey(sourceName);
    const value = values.at(-1) ?? null;
    if (value === null || mayBeLost || acknowledged?.index !== values.length - 1) return;
    const name = toRowName(sourceName);
    await this.#write(name, value, async (registers) => {
      const found = await registers.get({ name: sourceName, wantBody: false });
      if (found.kind !== 'found' || found.record.body.size !== value.length)
        return { kind: 'not-applied', code: 'DHT_ERR_CONFLICT', detail: `the source is ${found.kind}` };
      return await registers.copyBody({ sourceName, source: found.record, bytes: null, freesSpace: false, name });
    });
  }

  async #write(
    name: string,
    value: Buffer | null,
    stage: (registers: Registers) => Promise<StageOutcome | null>,
    gateway?: SimNode,
  ): Promise<string | null> {
    const { sim, onWrite } = this.#deps;
    const key = this.#getKey(name);
    const index = key.values.push(value) - 1;
    key.isWriting = true;
    const onAcknowledged = onWrite(key);
    const request = async (registers: Registers): Promise<string | null> => {
      const outcome = await update(registers, name, await stage(registers));
      if (outcome.kind !== 'written') return outcome.kind === 'kept' ? 'kept' : `${outcome.code}: ${outcome.detail}`;
      key.acknowledged = { index, version: outcome.version };
      key.mayBeLost = false;
      onAcknowledged();
      return null;
    };
    const failure = await this.#request(value === null ? 'delete' : 'write', key, request, gateway);
    key.isWriting = false;
    key.lastWriteAtMs = sim.clock.nowMs();
    return failure;
  }

  async #request(
    kind: string,
    { name, mayBeLost }: KeyState,
    send: (registers: Registers) => Promise<string | null>,
    gateway = this.#deps.hosts.pickGateway(),
  ): Promise<string | null> {
    const { sim, hosts, count } = this.#deps;
    const isTolerated = (): boolean => hosts.impairment !== 'more';
    const mustSucceed = isTolerated() && !mayBeLost;
    const result = await hosts.call(gateway, async ({ objects }) => ({ failure: await send(objects) }));
    if (result === null) return 'the gateway is down';
    const { failure } = result;
    sim.note('client', `${kind} of "${name}" through ${gateway?.name ?? ''}: ${failure ?? 'ok'}`);
    count(failure === null ? `${kind}s` : 'failed requests');
    if (failure !== null && mustSucceed && isTolerated())
      sim.fail(`I36: the ${kind} of "${name}" fails although at most one drive is dead or slow: ${failure}`);
    return failure;
  }

  #getKey(name: string): KeyState {
    const initial = { name, values: [null], acknowledged: null, isWriting: false, lastWriteAtMs: 0, mayBeLost: false };
    const key = this.#keys.get(name) ?? initial;
    this.#keys.set(name, key);
    return key;
  }
}

function toRowName(name: string): string {
  return `${ROW_PREFIX}v${name}${PARTITION_KEY_END}0`;
}

/** Deletes the key if `staged` is null. */
async function update(registers: Registers, name: string, staged: StageOutcome | null): Promise<UpdateOutcome> {
  if (staged?.kind === 'not-applied') return staged;
  const body = staged?.body ?? null;
  const change = (): RegisterChange =>
    body === null ? { kind: 'delete' } : decidePut({ condition: { kind: 'none' }, contentType: '', meta: [] }, null);
  return await registers.update({ name, opId: null, replacesLost: true, freesSpace: body === null, body, change });
}

/** Resolves to null if the key is absent, and to a string if the read fails. */
async function readValue(registers: Registers, name: string): Promise<Buffer | string | null> {
  const found = await registers.get({ name, wantBody: true });
  if (found.kind !== 'found') return found.kind === 'absent' ? null : `${found.code}: ${found.detail}`;
  if (found.body !== null) return found.body;
  const reader = found.open({ offset: 0, length: found.record.body.size });
  const chunks: Buffer[] = [];
  try {
    for (let chunk = await reader.next(); chunk !== null; chunk = await reader.next()) chunks.push(Buffer.from(chunk));
  } catch (error) {
    if (!(error instanceof DhtError)) throw error;
    // A download may fail if its object is overwritten meanwhile.
    const current = await registers.get({ name, wantBody: false });
    const isReplaced = current.kind === 'found' && current.record.body.digest !== found.record.body.digest;
    return isReplaced || current.kind === 'absent'
      ? await readValue(registers, name)
      : `${error.code}: ${error.message}`;
  }
  return Buffer.concat(chunks);
}
