/** Writes volumes in MinIO's format, in memory or on disk. */
import { hash } from 'node:crypto';
import { existsSync, mkdirSync, utimesSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { encode, ExtData } from '@msgpack/msgpack';
import {
  UnreadableFileError,
  type DirectoryEntry,
  type FileKind,
  type FileStatus,
  type ReadOnlyFile,
  type ReadOnlyFiles,
} from '../../src/common/ports/read-only-files.ts';
import { QUIET_MS, SHUTDOWN_FILE } from '../../src/migration/conversion/deletion/deletion-guard.ts';
import { fromByteString, loadCodecs, toByteString } from '../../src/migration/sources/minio-volume/codecs.ts';
import type { MinioVolume } from '../../src/migration/sources/minio-volume/minio-volume.ts';
import { openMinioVolume } from '../../src/migration/sources/minio-volume/open-volume.ts';
import { interpolateCell } from '../../src/migration/sources/minio-volume/version-data.ts';

const codecs = await loadCodecs();
const BLOCK_BYTES = 2 ** 20;
const MAX_INLINE_BYTES = 128 * 1024;
const START_MS = Date.UTC(2025, 0, 1);
const TRASH = '/.minio.sys/tmp/.trash';

/** Leaves the trace of a run of MinIO that shut down so long ago that dht does not wait for it. */
export function markPastRun(drives: readonly string[]): void {
  const time = new Date(Date.now() - 2 * QUIET_MS);
  for (const drive of drives) {
    const stamp = path.join(drive, SHUTDOWN_FILE);
    mkdirSync(path.dirname(stamp), { recursive: true });
    writeFileSync(stamp, '');
    for (const file of [stamp, `${drive}/.minio.sys/tmp`]) utimesSync(file, time, time);
  }
}

/** Directories exist while they hold something, or if they are listed explicitly. */
export class MemoryFiles implements ReadOnlyFiles {
  /** By full path. An error makes the path and all below it unreadable. */
  readonly entries = new Map<string, Buffer | 'directory' | 'other' | Error>();
  openFiles = 0;

  list(root: string, relative: string): Promise<ReadonlyMap<string, FileKind> | null> {
    return Promise.try(() => {
      const directory = this.#resolve(root, relative);
      if (this.#getKind(directory) === 'other') throw new UnreadableFileError('a symbolic link');
      if (this.#getKind(directory) !== 'directory') return null;
      const below = this.entries.keys().filter((file) => file.startsWith(`${directory}/`));
      const names = new Set(below.map((file) => file.slice(directory.length + 1).split('/')[0] ?? ''));
      return new Map([...names].map((name) => [toByteString(name), this.#getKind(`${directory}/${name}`) ?? 'other']));
    });
  }

  async *readDirectory(root: string, directory: string): AsyncGenerator<readonly DirectoryEntry[]> {
    yield [...((await this.list(root, directory)) ?? [])];
  }

  stat(root: string, relative: string): Promise<FileStatus | null> {
    return Promise.try(() => {
      const file = this.#resolve(root, relative);
      const [kind, entry] = [this.#getKind(file), this.entries.get(file)];
      const bytes = Buffer.isBuffer(entry) ? entry : Buffer.alloc(0);
      const sizes = { size: bytes.length, allocatedBytes: bytes.length };
      return kind && { kind, isLink: kind === 'other', modifiedMs: 0, ...sizes, stamp: hash('md5', bytes) };
    });
  }

  async open(root: string, relative: string): Promise<ReadOnlyFile | null> {
    const status = await this.stat(root, relative);
    if (status === null) return null;
    const bytes = this.entries.get(this.#resolve(root, relative));
    if (!Buffer.isBuffer(bytes)) throw new UnreadableFileError('not a regular file');
    this.openFiles++;
    return {
      status,
      read: (offset, length) => Promise.resolve(bytes.subarray(offset, offset + length)),
      close: () => Promise.resolve(void this.openFiles--),
    };
  }

  /** Removes a file, or a directory with its contents. */
  remove(target: string): void {
    for (const file of this.entries.keys()) if (`${file}/`.startsWith(`${target}/`)) this.entries.delete(file);
  }

  /** Inverts one byte. A negative offset counts from the end. */
  corrupt(file: string, offset: number): void {
    const bytes = Buffer.from(this.entries.get(file) as Buffer);
    const at = offset < 0 ? bytes.length + offset : offset;
    bytes.writeUInt8(bytes.readUInt8(at) ^ 0xff, at);
    this.entries.set(file, bytes);
  }

  /** Creates the files and directories on disk, at their paths. A new drive looks as if MinIO had long stopped. */
  writeToDisk(): void {
    const created = [...this.entries.keys()].filter((file) => file.endsWith(TRASH) && !existsSync(file));
    for (const [file, entry] of this.entries) {
      mkdirSync(entry === 'directory' ? file : path.dirname(file), { recursive: true });
      if (Buffer.isBuffer(entry)) writeFileSync(file, entry);
    }
    markPastRun(created.map((file) => file.slice(0, -TRASH.length)));
  }

  #resolve(root: string, relative: string): string {
    const file = relative === '' ? root : `${root}/${fromByteString(relative)}`;
    for (let ancestor = file; ancestor.length >= root.length; ancestor = path.dirname(ancestor)) {
      const entry = this.entries.get(ancestor);
      if (entry instanceof Error) throw entry;
      if (entry === 'other' && ancestor !== file) throw new UnreadableFileError('a symbolic link');
    }
    return file;
  }

  #getKind(file: string): FileKind | null {
    const entry = this.entries.get(file);
    if (typeof entry === 'string') return entry;
    if (Buffer.isBuffer(entry)) return 'file';
    if (this.entries.keys().some((other) => other.startsWith(`${file}/`))) return 'directory';
    return entry === undefined ? null : 'file';
  }
}

export interface VersionOptions {
  /** A UUID, or "new" to generate one. "null" by default. Replaces the version with this ID. */
  readonly versionId?: string;
  /** By default, a second after the previous version. */
  readonly modifiedMs?: number;
  /** As MinIO stores it, for example "X-Amz-Meta-Color", "X-Amz-Tagging" or "x-amz-object-lock-mode". */
  readonly metadata?: Readonly<Record<string, string>>;
  /** For example "X-Minio-Internal-compression". */
  readonly systemMetadata?: Readonly<Record<string, string>>;
  /** By default, data of a single part is inline below 128 KiB. */
  readonly isInline?: boolean;
  /** The drives that receive the write. All by default. */
  readonly drives?: readonly string[];
  /** Overrides raw fields, such as `Size`. */
  readonly fields?: Readonly<Record<string, unknown>>;
}

/** The bytes of a single PUT, or the parts of a multipart upload by number. */
export type ObjectData = string | Buffer | ReadonlyMap<number, Buffer>;

interface Entry {
  readonly modifiedMs: number;
  readonly header: Uint8Array;
  readonly body: Uint8Array;
  readonly inline?: Buffer;
}

export interface BuilderOptions {
  readonly files?: MemoryFiles;
  readonly deploymentId?: string;
  /** The command line's argument for each pool. */
  readonly pools?: readonly string[];
}

/** Builds one pool with one erasure set. For several pools, give several builders the same `files` and `pools`. */
export class MinioVolumeBuilder {
  readonly files: MemoryFiles;
  readonly drives: readonly string[];
  /** By the path of the xl.meta, and then by version ID. */
  readonly #versions = new Map<string, Map<string, Entry>>();
  readonly #parity: number;
  #counter = 0;

  /** @param drives - Absolute paths. The first ones get the data shards, and the others the parity. */
  constructor(drives: readonly string[] = ['/data'], options: BuilderOptions = {}) {
    const { files = new MemoryFiles(), deploymentId = createUuid('deployment'), pools = [drives.join(' ')] } = options;
    this.files = files;
    this.drives = drives;
    this.#parity = Math.min(Math.floor(drives.length / 2), 4);
    for (const drive of drives) {
      const xl = { version: '3', this: createUuid(drive), sets: [drives.map(createUuid)] };
      const format = { version: '1', format: drives.length === 1 ? 'xl-single' : 'xl', id: deploymentId, xl };
      files.entries.set(`${drive}/.minio.sys/format.json`, Buffer.from(JSON.stringify(format)));
      files.entries.set(drive + TRASH, 'directory');
    }
    this.putSystemFile('pool.bin', encodeBinaryFile({ v: 1, pls: pools.map((cl, id) => ({ id, cl, dec: null })) }));
  }

  open(): Promise<MinioVolume> {
    return openMinioVolume(this.files, this.drives);
  }

  /** @param documents - By MinIO's field, such as `VersioningConfigXML` or `PolicyConfigJSON`. */
  putBucket(name: string, documents: Readonly<Record<string, string>> = {}): void {
    for (const drive of this.drives) this.files.entries.set(`${drive}/${name}`, 'directory');
    const created = Buffer.alloc(12);
    created.writeBigInt64BE(BigInt(START_MS / 1000));
    const metadata = { Name: name, Created: new ExtData(5, created), LockEnabled: false, ...toBuffers(documents) };
    this.putSystemFile(`buckets/${name}/.metadata.bin`, encodeBinaryFile(metadata));
  }

  /** Returns the version ID. */
  putObject(bucket: string, key: string, data: ObjectData, options: VersionOptions = {}): string {
    const isSingle = typeof data === 'string' || Buffer.isBuffer(data);
    const parts = isSingle ? [[1, Buffer.from(data)] as const] : [...data];
    const md5s = Buffer.concat(parts.map(([, bytes]) => hash('md5', bytes, 'buffer')));
    const etag = isSingle ? md5s.toString('hex') : `${hash('md5', md5s)}-${parts.length}`;
    const sizes = parts.map(([, bytes]) => bytes.length);
    const size = sizes.reduce((sum, bytes) => sum + bytes, 0);
    const { isInline = isSingle && size < MAX_INLINE_BYTES } = options;
    const dataDirectory = this.#generateUuid();
    const dataShards = this.drives.length - this.#parity;
    return this.#put(bucket, key, options, (position, directory, identity) => {
      const shards = parts.map(([number, bytes]) => [number, encodeShard(bytes, position, dataShards)] as const);
      if (!isInline)
        for (const [number, shard] of shards)
          this.files.entries.set(`${directory}/${dataDirectory}/part.${number}`, shard);
      const V2Obj = {
        ...identity,
        DDir: toUuidBytes(dataDirectory),
        ...{ EcAlgo: 1, EcM: dataShards, EcN: this.#parity, EcBSize: BLOCK_BYTES, EcIndex: position + 1, CSumAlgo: 1 },
        EcDist: this.drives.map((_, i) => i + 1),
        ...{ PartNums: parts.map(([number]) => number), PartSizes: sizes, PartASizes: sizes, Size: size },
        MetaSys: toBuffers({ ...(isInline && { 'x-minio-internal-inline-data': 'true' }), ...options.systemMetadata }),
        MetaUsr: { etag, 'content-type': 'application/octet-stream', ...options.metadata },
        ...options.fields,
      };
      return [{ Type: 1, V2Obj }, isInline ? shards[0]?.[1] : undefined];
    });
  }

  /** Returns the version ID, which is new by default. */
  putDeleteMarker(bucket: string, key: string, options: VersionOptions = {}): string {
    return this.#put(bucket, key, { versionId: 'new', ...options }, (_position, _directory, identity) => [
      { Type: 2, DelObj: { ...identity, MetaSys: toBuffers(options.systemMetadata ?? {}) } },
    ]);
  }

  /** @param name - Below .minio.sys, for example "config/config.json". */
  putSystemFile(name: string, content: object): void {
    this.putObject('.minio.sys', name, Buffer.isBuffer(content) ? content : JSON.stringify(content));
  }

  putUser(name: string, secretKey: string, policies: readonly string[] = []): void {
    const credentials = { accessKey: name, secretKey, status: 'on' };
    this.putSystemFile(`config/iam/users/${name}/identity.json`, { version: 1, credentials });
    if (policies.length > 0) this.putSystemFile(`config/iam/policydb/users/${name}.json`, { policy: policies.join() });
  }

  putPolicy(name: string, statements: readonly object[]): void {
    const Policy = { Version: '2012-10-17', Statement: statements };
    this.putSystemFile(`config/iam/policies/${name}/policy.json`, { Version: 1, Policy });
  }

  #put(
    bucket: string,
    key: string,
    { versionId = 'null', modifiedMs = START_MS + 1000 * ++this.#counter, drives = this.drives }: VersionOptions,
    build: (position: number, directory: string, identity: object) => readonly [object, (Buffer | undefined)?],
  ): string {
    const id = versionId === 'new' ? this.#generateUuid() : versionId;
    const identity = { ID: toUuidBytes(id), MTime: BigInt(modifiedMs) * 1_000_000n };
    for (const drive of drives) {
      const directory = `${drive}/${bucket}/${key.replace(/\/$/, '__XLDIR__')}`;
      const [body, inline] = build(this.drives.indexOf(drive), directory, identity);
      const header = pack([identity.ID, identity.MTime, Buffer.alloc(4), 'V2Obj' in body ? 1 : 2, 0]);
      const file = `${directory}/xl.meta`;
      const versions = (this.files.entries.has(file) && this.#versions.get(file)) || new Map<string, Entry>();
      this.#versions.set(file, versions.set(id, { modifiedMs, header, body: pack(body), ...(inline && { inline }) }));
      this.files.entries.set(file, encodeVersions([...versions].sort(([, a], [, b]) => b.modifiedMs - a.modifiedMs)));
    }
    return id;
  }

  #generateUuid(): string {
    return createUuid(`${this.drives.join()} ${++this.#counter}`);
  }
}

/** Returns an xl.meta with a valid checksum, whatever the metadata. */
export function encodeXlMeta(metadata: Buffer, inline: Uint8Array = Buffer.alloc(0)): Buffer {
  const head = Buffer.from('584c322001000300c600000000', 'hex');
  head.writeUInt32BE(metadata.length, head.length - 4);
  const checksum = Buffer.of(0xce, 0, 0, 0, 0);
  checksum.writeUInt32BE(codecs.hashMetadata(metadata), 1);
  return Buffer.concat([head, metadata, checksum, inline]);
}

function encodeVersions(versions: readonly (readonly [string, Entry])[]): Buffer {
  const values = [2, 2, versions.length, ...versions.flatMap(([, { header, body }]) => [header, body])];
  const inline = versions.flatMap(([id, entry]) => (entry.inline === undefined ? [] : [[id, entry.inline] as const]));
  const section = inline.length === 0 ? [] : [Buffer.of(1), pack(Object.fromEntries(inline))];
  return encodeXlMeta(Buffer.concat(values.map(pack)), Buffer.concat(section));
}

function encodeShard(data: Buffer, position: number, dataShards: number): Buffer {
  const frames: Uint8Array[] = [];
  for (let offset = 0; offset < data.length; offset += BLOCK_BYTES) {
    const block = data.subarray(offset, offset + BLOCK_BYTES);
    const size = Math.ceil(block.length / dataShards);
    const cells = Array.from({ length: dataShards }, (_, index) => {
      return { index, bytes: Buffer.concat([block.subarray(index * size)], size) };
    });
    const chunk = cells[position]?.bytes ?? interpolateCell(cells, position);
    frames.push(codecs.hashShard(chunk), chunk);
  }
  return Buffer.concat(frames);
}

function encodeBinaryFile(value: object): Buffer {
  return Buffer.concat([Buffer.of(1, 0, 1, 0), pack(value)]);
}

function pack(value: unknown): Uint8Array {
  return encode(value, { useBigInt64: true });
}

function toBuffers(record: Readonly<Record<string, string>>): Record<string, Buffer> {
  return Object.fromEntries(Object.entries(record).map(([name, value]) => [name, Buffer.from(value)]));
}

function createUuid(seed: string): string {
  return hash('md5', seed).replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
}

function toUuidBytes(uuid: string): Buffer {
  return uuid === 'null' ? Buffer.alloc(16) : Buffer.from(uuid.replaceAll('-', ''), 'hex');
}
