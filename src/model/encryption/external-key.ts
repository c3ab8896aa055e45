/**
 * The KMS key that the operator gives to every node at each start, and that is never stored, not even wrapped. It takes
 * the place of the master key for SSE-S3, and is the default key of SSE-KMS.
 *
 * Only its fingerprint is stored: in each object, so that a wrong key is not mistaken for damage, and in a system
 * record, so that a node with another key, or with none, cannot write objects that are unreadable or less protected.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { ModelError } from '../../common/domain/errors/model-error.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { DocumentCache, SETTINGS_CACHE } from '../../documents/document-cache.ts';
import { ifUnchanged, type Document, type Documents } from '../../documents/documents.ts';
import { EXTERNAL_KMS_KEY_NAME } from '../../documents/reserved-names.ts';
import { deriveKey } from '../../iam/identity/key-wrapping.ts';
import type { ExternalKeyId } from './object-cipher.ts';

export interface ExternalKeySetting {
  readonly name: string;
  /** 32 bytes in base64. */
  readonly key: string;
}

/** All property names are part of the stored format. */
export interface ExternalKeyRecord extends ExternalKeyId {
  readonly isEnabled: boolean;
  /** Unix milliseconds. */
  readonly createdMs: number;
}

export interface ExternalKeyDeps {
  readonly documents: Documents;
  readonly clock: Clock;
}

const FINGERPRINT_BYTES = 16;

/** The fingerprint is an HMAC under the key, and reveals nothing about it. */
export function identifyKey({ name, key }: ExternalKeySetting): ExternalKeyId {
  const digest = deriveKey(Buffer.from(key, 'base64'), 'fingerprint', name);
  return { name, fingerprint: digest.toString('hex', 0, FINGERPRINT_BYTES) };
}

/** Every method that returns a promise throws DhtError if no quorum is available. */
export class ExternalKey {
  /** Null if this node has no key. */
  readonly id: ExternalKeyId | null;
  readonly #deps: ExternalKeyDeps;
  readonly #key: Buffer;
  readonly #cache: DocumentCache<ExternalKeyRecord | 'absent'>;

  constructor(deps: ExternalKeyDeps, setting: ExternalKeySetting | null) {
    this.#deps = deps;
    this.#key = Buffer.from(setting?.key ?? '', 'base64');
    this.id = setting && identifyKey(setting);
    this.#cache = new DocumentCache<ExternalKeyRecord | 'absent'>(deps.documents, deps.clock, parseRecord, {
      ...SETTINGS_CACHE,
      absentValue: 'absent',
    });
  }

  /** Returns the cluster's key as of at most five seconds ago, or null if it has none. */
  async findRecord(): Promise<ExternalKeyRecord | null> {
    const record = await this.#cache.get(EXTERNAL_KMS_KEY_NAME);
    return record === 'absent' ? null : record;
  }

  /** Makes this node's key the cluster's, unless the cluster has another that is enabled. Returns the cluster's key. */
  async register(): Promise<ExternalKeyRecord | null> {
    const { documents, clock } = this.#deps;
    const { id } = this;
    const isSettled = (record: ExternalKeyRecord | null): boolean =>
      record !== null && (record.isEnabled || this.#has(record));
    const cached = await this.findRecord();
    if (id === null || isSettled(cached)) return cached;
    const document = await documents.read(EXTERNAL_KMS_KEY_NAME);
    if (!isSettled(document && parseRecord(document))) {
      const record: ExternalKeyRecord = { ...id, isEnabled: true, createdMs: clock.wallNow() };
      const condition = document === null ? ({ kind: 'absent' } as const) : ifUnchanged(document);
      // A full node must still be able to start.
      await documents.write(EXTERNAL_KMS_KEY_NAME, record, condition, { freesSpace: true });
    }
    this.#cache.invalidate(EXTERNAL_KMS_KEY_NAME);
    return await this.findRecord();
  }

  /** @throws DhtError DHT_ERR_CONFLICT if the cluster's key has been replaced. */
  async setEnabled(record: ExternalKeyRecord, isEnabled: boolean): Promise<ExternalKeyRecord> {
    const change = (document: Document): ExternalKeyRecord => {
      if (parseRecord(document).fingerprint === record.fingerprint) return { ...record, isEnabled };
      throw new DhtError('DHT_ERR_CONFLICT', `KMS key ${record.name} has been replaced.`);
    };
    await this.#deps.documents.update(EXTERNAL_KMS_KEY_NAME, change);
    return { ...record, isEnabled };
  }

  /** Derives a 32-byte key. Returns null if this node does not have the key with the fingerprint. */
  derive(fingerprint: string, ...labels: readonly string[]): Buffer | null {
    return this.#has({ fingerprint }) ? deriveKey(this.#key, ...labels) : null;
  }

  /**
   * Like `derive`, for reading or writing data.
   *
   * @throws ModelError KmsKeyDisabled if the key is disabled, or if this node does not have it. Nothing is lost then.
   */
  async deriveIfEnabled(id: ExternalKeyId, ...labels: readonly string[]): Promise<Buffer> {
    const key = this.derive(id.fingerprint, ...labels);
    if (key === null) throw new ModelError('KmsKeyDisabled', this.describeMismatch(id));
    const record = await this.findRecord();
    if (record?.fingerprint === id.fingerprint && !record.isEnabled)
      throw new ModelError('KmsKeyDisabled', `KMS key "${id.name}" is disabled.`);
    return key;
  }

  /** Returns why this node cannot use the cluster's key, or null. Disabling the key is deliberate, so no outage. */
  async findOutage(): Promise<string | null> {
    const record = await this.findRecord();
    return record?.isEnabled === true && !this.#has(record) ? this.describeMismatch(record) : null;
  }

  describeMismatch({ name }: ExternalKeyId): string {
    const cause = this.id === null ? 'is not set' : 'is a different key';
    return `KMS key "${name}" is unavailable, because MINIO_KMS_SECRET_KEY ${cause}.`;
  }

  #has({ fingerprint }: Pick<ExternalKeyId, 'fingerprint'>): boolean {
    return fingerprint === this.id?.fingerprint;
  }
}

function parseRecord({ value }: Document): ExternalKeyRecord {
  return value as ExternalKeyRecord;
}
