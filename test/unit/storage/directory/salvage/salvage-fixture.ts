/** Writes a small store, damages its files, salvages it, and reads it back. */
import { hash } from 'node:crypto';
import { objectKey } from '../../../../../src/common/domain/cluster/hasher.ts';
import type { ClusterId } from '../../../../../src/common/domain/ids.ts';
import type { SalvageFinding, SalvageResult } from '../../../../../src/common/ports/offline-salvage.ts';
import { salvageNode, type SalvageDeps } from '../../../../../src/kv/offline/salvage.ts';
import type { LocalStore, LocalStoreOptions } from '../../../../../src/storage/local-store.ts';
import type { SimDisk } from '../../../../simulation/harness/sim-disk.ts';
import { buildLayout, buildMember } from '../../../../support/builders.ts';
import { silentLog } from '../../../../support/silent-log.ts';
import { ballot, bodyId, buildLiveRecord, DIRECTORY, node, openStoreOrThrow } from '../../store-fixture.ts';
import { createTestClock, createTestDisk, createTestRandom, tick } from '../../test-disk.ts';
import { peek } from '../../../../support/peek.ts';

export type Files = ReadonlyMap<string, Buffer>;

export const LARGE = Buffer.alloc(3000, 'large');

export const toKey = (name: string) => objectKey(name, 48);

export async function put(
  store: LocalStore,
  hlc: number,
  name: string,
  value: string | Buffer,
  beforeAccept?: () => Promise<void>,
): Promise<void> {
  const [key, bytes, version] = [toKey(name), Buffer.from(value), { ...ballot(hlc), nodeId: store.node.nodeId }];
  const record = buildLiveRecord(version, bodyId(hlc), bytes.length);
  const where = Buffer.isBuffer(value) && value.length === LARGE.length ? 'file' : 'inline';
  const body = { ...record.body, digest: hash('sha256', bytes, 'hex'), where } as const;
  const writer = where === 'file' ? await store.bodies.openBody(key, body.bodyId, 'size') : 'busy';
  if (writer !== 'busy') await writer.append(bytes).then(() => writer.finish(body));
  const promised = store.registers.promise(
    key,
    name,
    version,
    where === 'file' ? null : { bodyId: body.bodyId, bytes },
  );
  if (beforeAccept !== undefined) await promised.then(beforeAccept);
  await Promise.all([
    promised,
    store.registers.accept(key, name, version, { ...record, body, meta: [['note', `record ${hlc}`]] }),
  ]);
}

/** Returns the files after a power failure, or after a clean shutdown if `write` closes the store. */
export async function createFiles(
  write: (store: LocalStore, disk: SimDisk) => Promise<void>,
  hasPeer = false,
  options: Partial<LocalStoreOptions> = {},
): Promise<Files> {
  const disk = createTestDisk('salvage');
  const store = await openStoreOrThrow(disk.boot(), { segmentBytes: 4096, ...options });
  const members = [
    buildMember(store.node.nodeId, '127.0.0.1:7001', [1]),
    ...(hasPeer ? [buildMember(node(2), 'b:1', [2])] : []),
  ];
  members.sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1));
  const ids = members.map(({ nodeId }) => nodeId);
  const range = { end: members[0]?.tokens[0] as never, old: ids, new: ids, replicaStartEpochs: new Map() };
  await store.node.adoptLayout(
    buildLayout(members, ids, [range], { clusterId: node(1) as string as ClusterId, epoch: 1 }),
    [],
  );
  await write(store, disk);
  return disk.snapshot();
}

/** Loads the files onto a new disk. `damage` may modify or delete them. */
export function mount(
  files: Files,
  damage: (copies: Map<string, Buffer>) => unknown,
  onOperation?: () => void,
): SimDisk {
  const copies = new Map([...files].map(([path, bytes]) => [path, Buffer.from(bytes)]));
  damage(copies);
  const directories = [...files.keys()].flatMap((path) =>
    [...path.matchAll(/(?<=.)\//g)].map(({ index }) => path.slice(0, index)),
  );
  const disk = createTestDisk('damaged', onOperation);
  disk.restore({ directories: ['/', ...new Set(directories)], files: [...copies] });
  return disk;
}

/** Like `mount`, but the file `origin` gets another ID than on a new disk, as in a file copy. */
export function mountCopy(files: Files, damage: (copies: Map<string, Buffer>) => unknown = () => undefined): SimDisk {
  const disk = mount(files, damage);
  for (const [path] of disk.files()) if (!path.endsWith('/origin')) disk.getFileId(path);
  return disk;
}

let runs = 0;

export async function salvage(disk: SimDisk, isDryRun = false, extraDeps: Partial<SalvageDeps> = {}) {
  const findings: SalvageFinding[] = [];
  const clock = createTestClock();
  // A failed read is retried after a delay.
  const after: typeof clock.after = (delayMs, callback) => {
    void tick().then(() => clock.advance(delayMs));
    return clock.after(delayMs, callback);
  };
  const eagerClock = { wallNow: () => clock.wallNow(), monotonicNow: () => clock.monotonicNow(), after };
  const deps = { disk: disk.boot(), clock: eagerClock, log: silentLog, random: createTestRandom(`${runs++}`) };
  const result: SalvageResult = await salvageNode({ ...deps, ...extraDeps }, DIRECTORY, {
    isDryRun,
    onFinding: (f) => findings.push(f),
  });
  const list = (status: string): string[] =>
    findings.flatMap((f) => (f.status === status && 'name' in f ? f.name : []));
  return { ...result, findings, list };
}

/** Returns the value of each name: null if it is absent, and "lost" if reading it fails. */
export async function readValues(disk: SimDisk, names: readonly string[]): Promise<Record<string, string | null>> {
  const store = await openStoreOrThrow(disk.boot());
  const values: Record<string, string | null> = {};
  for (const name of names) {
    const summary = peek(store).getSummary(toKey(name));
    if (summary?.kind !== 'object' || summary.bodyId === null) values[name] = null;
    else if ((await store.registers.load(toKey(name), summary).catch(() => null)) === null) values[name] = 'lost';
    else values[name] = (await store.bodies.readBody(toKey(name), summary.bodyId, 0, 1e6))?.bytes.toString() ?? 'lost';
  }
  await store.close();
  return values;
}
