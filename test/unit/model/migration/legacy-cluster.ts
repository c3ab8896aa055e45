/** Writes registers as release 0.2 did, and migrates them. */
import { hash } from 'node:crypto';
import { Documents } from '../../../../src/model/documents/documents.ts';
import { createEncryptionServices } from '../../../../src/model/encryption/encryption-services.ts';
import { Migration } from '../../../../src/model/migration/migration.ts';
import type { Registers } from '../../../../src/common/domain/register-update.ts';
import type { LiveRecord } from '../../../../src/common/domain/stored-object.ts';
import { EventQueue } from '../../../simulation/harness/event-queue.ts';
import { SimClock } from '../../../simulation/harness/sim-clock.ts';
import { SimRandom } from '../../../simulation/harness/sim-random.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { RecordingLog } from '../../../support/recording-log.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';

export type Attributes = Readonly<Record<string, string>>;

export function formatId(clock: number): string {
  return clock.toString(16).padStart(14, '0');
}

/** The attributes of a version that was created at `clock`. */
export function versioned(clock: number): Attributes {
  return { version: formatId(clock), modified: String(clock) };
}

export function nullVersion(clock: number): Attributes {
  return { version: 'null', clock: String(clock), modified: String(clock) };
}

export function createMigration(
  registers: Registers,
  wrappingKeys?: () => readonly Buffer[],
  log = new RecordingLog(),
): Migration {
  const clock = new SimClock(new EventQueue());
  const { kmsKeys } =
    wrappingKeys === undefined
      ? createTestEncryption(registers, { clock })
      : createEncryptionServices({
          documents: new Documents(registers),
          clock,
          random: new SimRandom('kms'),
          wrappingKeys,
        });
  return new Migration({
    registers,
    registerKmsKey: (id) => kmsKeys.registerLegacyKey(id),
    isResponsible: () => true,
    onProgress: () => undefined,
    clock,
    log,
  });
}

export class LegacyCluster {
  readonly registers = new MemoryObjects();
  readonly log = new RecordingLog();

  async put(name: string, body: string | Buffer, attributes: Attributes = {}): Promise<void> {
    const meta = Object.entries(attributes).map(([field, value]) => [`!${field}`, value] as const);
    const request = { name, body: Buffer.from(body), contentType: 'text/plain', meta, opId: null };
    await this.registers.put({ ...request, condition: { kind: 'none' } });
  }

  async putDocument(name: string, value: object): Promise<void> {
    await this.put(`\0${name}`, JSON.stringify(value));
  }

  async putBucket(name: string, versioning: string, settings: object = {}): Promise<void> {
    await this.putDocument(`bucket/${name}`, { state: 'open', owner: 'root', versioning, ...settings });
  }

  async putNoncurrent(name: string, body: string | Buffer, attributes: Attributes): Promise<void> {
    const clock = Number(attributes['modified']);
    await this.put(`\0version/${name}\0${formatId(Number.MAX_SAFE_INTEGER - clock)}`, body, {
      filed: String(clock),
      ...attributes,
    });
  }

  async putPart(id: string, number: number, body: string): Promise<object> {
    const part = {
      number,
      unique: hash('md5', body).slice(0, 16),
      size: body.length,
      etag: hash('md5', body),
      checksum: null,
    };
    await this.put(`\0part/${id}/${String(number).padStart(5, '0')}/${part.unique}`, body, { etag: part.etag });
    return part;
  }

  /** Writes parts and their manifest. Returns the attributes of an object that consists of them. */
  async putManifest(name: string, id: string, bodies: readonly string[], state = 'complete'): Promise<Attributes> {
    const [bucket, key] = name.split('/');
    const parts = [];
    for (const [i, body] of bodies.entries()) parts.push(await this.putPart(id, i + 1, body));
    await this.putDocument(`parts/${id}`, { state, bucket, key, parts });
    return { parts: id, size: String(bodies.join('').length), etag: `${id}-${parts.length}` };
  }

  async putUpload(name: string, id: string, fields: object = {}): Promise<void> {
    const [bucket, key] = name.split('/');
    const upload = { id, bucket, key, owner: 'root', begunMs: 1, contentType: '', meta: [], checksum: null };
    await this.putDocument(`upload/${name}\0${id}`, { ...upload, ...fields });
  }

  async migrate(): Promise<void> {
    await createMigration(this.registers.connect(), undefined, this.log).advance();
  }

  /** Returns the names of the records that are still in the old format. */
  listLegacyNames(): readonly string[] {
    const isLegacy = (name: string): boolean =>
      /^\0[a-z]/.test(name) ||
      (!name.startsWith('\0') && (this.registers.entries.get(name)?.record as LiveRecord).value === undefined);
    return this.registers.listLiveKeys().filter(isLegacy);
  }
}
