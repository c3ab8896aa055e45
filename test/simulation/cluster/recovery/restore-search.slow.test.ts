/**
 * Searches for a history of one object key that a restore gets wrong (erasure-coding/recovery.md#snapshot-restore).
 * Many keys share each cluster and its snapshots. Each has its own bucket, random requests and a replica that misses
 * some.
 */
import { expect, test } from '@jest/globals';
import type { Authorization } from '../../../../src/iam/access/decision.ts';
import { isReservedName } from '../../../../src/common/domain/registers/reserved-name.ts';
import type { ObjectModel } from '../../../../src/model/object-model.ts';
import type { Version } from '../../../../src/model/records/object-version.ts';
import { readAllBytes } from '../../../../src/model/uploads/upload-data.ts';
import { runWithBackup, toLabel, type Backup } from '../../../support/coded-backup.ts';
import { generateText } from '../../../support/coded-scenario.ts';
import { scaled } from '../../../support/long-run.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { buildPut, PLAIN_OBJECT } from '../../../support/store-fixture.ts';
import { chance, pick, SimRandom } from '../../harness/sim-random.ts';
import { FAST_SWEEPERS } from '../../harness/sim-tuning.ts';

const KEY_COUNT = 30;
const ACTIONS = [
  ...['small', 'small', 'coded', 'coded', 'coded', 'multipart', 'multipart'],
  ...['toggle', 'toggle', 'toggle', 'delete', 'delete-version', 'delete-version', 'tag'],
];
const READ = { wantBody: false, customerKey: null } as const;

class Key {
  readonly bucket: string;
  /** The model of the node that coordinates the key's requests. */
  readonly #model: ObjectModel;
  /** The node that misses the accepts of the head, of the rows, or of both. */
  lag = { node: '', misses: '' };
  readonly #random: SimRandom;
  readonly #trace: string[] = [];
  #authz: Authorization;
  #versioning: 'off' | 'enabled' | 'suspended' = 'off';
  /** The versions at the first snapshot, and the IDs that were deleted and tagged since. */
  #expected: readonly Version[] = [];
  readonly #deletedIds = new Set<string>();
  readonly #taggedIds = new Set<string>();
  #cutMs = Infinity;

  constructor(bucket: string, model: ObjectModel, random: SimRandom) {
    this.bucket = bucket;
    this.#model = model;
    this.#random = random;
    this.#authz = authorizeOwner(bucket, 'x');
  }

  async create(): Promise<void> {
    const { buckets } = this.#model;
    await buckets.create(this.bucket, { owner: 'anna' }, false);
    this.#authz = Object.assign(this.#authz, { bucketId: (await buckets.get(this.bucket)).id });
  }

  async act(counts: readonly number[], nodes: readonly string[]): Promise<void> {
    for (let left = pick(this.#random, counts); left > 0; left--) {
      if (chance(this.#random, 0.3)) {
        this.lag = { node: pick(this.#random, nodes), misses: pick(this.#random, ['head', 'rows', 'all', 'none']) };
        this.note(`(${this.lag.node} misses ${this.lag.misses})`);
      }
      const action = pick(this.#random, ACTIONS);
      this.note(`${action} ${await this.#send(this.#model, action)}`);
    }
  }

  note(text: string): void {
    this.#trace.push(text);
  }

  async recordExpected(nowMs: number): Promise<void> {
    this.#expected = await this.#list(this.#model);
    this.#deletedIds.clear();
    this.#taggedIds.clear();
    this.#cutMs = nowMs;
  }

  /**
   * Returns the violations of the guarantee.
   *
   * @param mayLose - A snapshot is missing, and the restore has named the key.
   */
  async check(model: ObjectModel, mayLose: boolean): Promise<string[]> {
    const restored = await this.#list(model);
    const problems: string[] = [];
    for (const version of restored) {
      if (version.modifiedMs < this.#cutMs && !this.#expected.some(({ seq }) => seq === version.seq))
        problems.push(`${version.seq} is back`);
      if (version.kind === 'object' && !(await this.#isReadable(model, version)))
        problems.push(`${version.seq} is unreadable`);
    }
    for (const version of mayLose ? [] : this.#expected) {
      const found = restored.find(({ id }) => id === version.id);
      if (found === undefined && !this.#deletedIds.has(version.id)) problems.push(`${version.seq} is lost`);
      const isChanged = found?.seq === version.seq && getTag(found) !== getTag(version);
      if (isChanged && (!this.#taggedIds.has(version.id) || getTag(found) < getTag(version)))
        problems.push(`${version.seq} has lost its tags`);
    }
    return problems.map((problem) => `${this.bucket}: ${problem} after ${this.#trace.join(', ')}`);
  }

  /** Returns the version that the request has created or addressed. */
  async #send(model: ObjectModel, action: string): Promise<string> {
    const { objects, buckets } = model;
    const authz = this.#authz;
    if (action === 'multipart') return await this.#upload(model);
    if (action === 'small' || action === 'coded') {
      const { version } = await objects.put(authz, buildPut(this.#createText(action === 'small' ? 30 : undefined)));
      return version.seq;
    }
    if (action === 'toggle') {
      const versioning = (this.#versioning = this.#versioning === 'enabled' ? 'suspended' : 'enabled');
      await buckets.update(this.bucket, () => ({ versioning }));
      return versioning;
    }
    if (action === 'delete') {
      if (this.#versioning === 'off') this.#deletedIds.add('null');
      return (await objects.delete(authz, {})).marker?.id ?? '';
    }
    const versions = (await this.#list(model)).filter(({ kind }) => kind === 'object' || action !== 'tag');
    if (versions.length === 0) return '';
    const { id, seq } = pick(this.#random, versions);
    (action === 'tag' ? this.#taggedIds : this.#deletedIds).add(id);
    const change = () => ({ tags: [['step', String(this.#trace.length)]] }) as const;
    if (action === 'tag') await objects.updateProtection(authz, id, { event: 'ObjectTagging:Put', change });
    else await objects.deleteVersion(authz, id, { bypassesGovernance: false });
    return seq;
  }

  async #upload({ uploads }: ObjectModel): Promise<string> {
    const upload = await uploads.create(this.#authz, { ...PLAIN_OBJECT, owner: 'anna', checksum: null });
    // Parts above 16 lie outside the key's partition.
    const number = pick(this.#random, [1, 17]);
    const body = { data: Buffer.from(this.#createText()), checksumAlgorithm: null };
    await uploads.putPart(upload, number, { body, customerKey: null });
    return (await uploads.complete(this.#authz, upload.id, { parts: [{ number, etag: null, checksum: null }] })).seq;
  }

  #createText(size?: number): string {
    return generateText(`w${this.#trace.length}`, size);
  }

  async #list({ listings }: ObjectModel): Promise<Version[]> {
    const request = { prefix: '', delimiter: null, limit: 100, after: null };
    return (await listings.listVersions(this.#authz, request)).versions.map(({ version }) => version);
  }

  async #isReadable({ reader }: ObjectModel, { id, seq }: Version): Promise<boolean> {
    try {
      const found = await reader.get(this.#authz, { ...READ, versionId: id });
      if (found.kind === 'absent' || found.version.seq !== seq) return false;
      const bytes = await readAllBytes(found.open({ offset: 0, length: found.version.content.size }));
      return toLabel(bytes) !== 'wrong bytes';
    } catch {
      return false;
    }
  }
}

function getTag(version: Version): number {
  return version.kind === 'object' ? Number(version.protection.tags[0]?.[1] ?? -1) : -1;
}

async function search(backup: Backup, random: SimRandom): Promise<string[]> {
  const { scenario, nodes } = backup;
  const names = nodes.map(({ name }) => name);
  const models = nodes.map((_, i) => backup.createModel(i));
  const keys = Array.from(
    { length: KEY_COUNT },
    (_, i) => new Key(`bucket-${i}`, pick(random, models), random.fork(`key ${i}`)),
  );
  await Promise.all(keys.map((key) => key.create()));
  const hold = scenario.hold((message, _from, to) => {
    if (message.kind !== 'accept') return message.kind === 'records-reply';
    const lag = keys.find(({ bucket }) => message.name.includes(`${bucket}/`))?.lag;
    return lag?.node === to && ['all', isReservedName(message.name) ? 'rows' : 'head'].includes(lag.misses);
  });
  await Promise.all(keys.map((key) => key.act([1, 2, 3, 4, 6], names)));
  await scenario.sleep(100);
  await Promise.all(keys.map((key) => key.recordExpected(scenario.sim.clock.wallNow())));
  await scenario.sleep(100);

  // One snapshot may be missing, except that of the node that reconciles.
  const order = [...nodes.keys()].filter((i) => i > 0 || chance(random, 0.7));
  const isMissing = order.length < nodes.length;
  while (order.length > 0) {
    const [index = 0] = order.splice(pick(random, [...order.keys()]), 1);
    backup.takeSnapshots(index);
    for (const key of keys) key.note(`SNAPSHOT ${names[index] ?? ''}`);
    if (order.length === 0 || (order.length > 1 && chance(random, 0.5))) continue;
    await Promise.all(keys.map((key) => key.act([1, 2, 3, 4], names)));
    await backup.collectUploads(backup.createModel());
    await scenario.sleep(100);
  }
  hold.drop();
  await backup.restore();
  const errors: string[] = [];
  await backup.reconcile({ ...silentLog, error: (_message, fields) => void errors.push(JSON.stringify(fields)) });
  const restored = backup.createModel();
  const mayLose = ({ bucket }: Key): boolean => isMissing && errors.some((fields) => fields.includes(`${bucket}/`));
  return (await Promise.all(keys.map((key) => key.check(restored, mayLose(key))))).flat();
}

const SEEDS = Array.from({ length: scaled(1, 100) }, (_, i) => i + 1);

test.each(SEEDS.flatMap((seed) => [['coded', seed] as const, ['replicated', seed] as const]))(
  'a %s restore keeps the versions of the first snapshot (seed %i)',
  async (storage, seed) => {
    const random = new SimRandom(`restore ${seed}`);
    const [code, nodeCount] = pick(random, [
      ['2+1', 3],
      ['2+1', 3],
      ['2+1', 4],
      ['3+2', 5],
    ] as const);
    const tuning = { shardSweeper: { ...FAST_SWEEPERS.shardSweeper, retentionMs: 480_000 } };
    const options = { nodeCount, tuning, isReplicated: storage === 'replicated' };
    let problems: string[] = [];
    await runWithBackup(code, async (backup) => void (problems = await search(backup, random)), options);
    expect(problems).toEqual([]);
  },
);
