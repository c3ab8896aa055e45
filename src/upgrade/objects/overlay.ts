/** Takes the writes of a migration in memory, on top of read-only registers. For one writer and small bodies. */
import { assert } from '../../common/domain/errors/assert.ts';
import { ZERO_BALLOT } from '../../common/domain/registers/ballot.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import type { ByteRange, GetOutcome, GetRequest } from '../../common/domain/registers/object-operation.ts';
import type { BodyReader, ListOutcome, ListRequest } from '../../common/domain/registers/object-operation.ts';
import type { Registers, StagedBody } from '../../common/domain/registers/register-update.ts';
import { describeEmptyBody } from '../../common/domain/registers/stored-object.ts';
import type { FoundRegister } from '../../model/transaction/key-registers.ts';
import type { MigrationRegisters } from './migration-store.ts';

interface OverlayBody extends StagedBody {
  readonly bytes: Buffer;
}

const EMPTY_BODY = describeEmptyBody(ZERO_BALLOT);
const NEW_RECORD = { version: ZERO_BALLOT, ops: [], historyWatermark: ZERO_BALLOT, createdMs: 0 } as const;

export class Overlay implements MigrationRegisters {
  readonly #base: Pick<Registers, 'get' | 'list'>;
  /** Null for a deleted register. */
  readonly #written = new Map<string, FoundRegister | null>();

  constructor(base: Pick<Registers, 'get' | 'list'>) {
    this.#base = base;
  }

  async get(request: GetRequest): Promise<GetOutcome> {
    const found = this.#written.get(request.name);
    return found === undefined ? await this.#base.get(request) : (found ?? { kind: 'absent' });
  }

  /** Returns all records in one page if the overlay has any with the prefix. Lists the deleted ones too. */
  async list(request: ListRequest): Promise<ListOutcome> {
    const { prefix, from } = request;
    const objects = [...this.#written]
      .flatMap(([name, found]) => (found !== null && name.startsWith(prefix) ? [{ name, record: found.record }] : []))
      .filter(({ name }) => !from || compareNames(name, from.name) >= (from.isInclusive ? 0 : 1))
      .map(({ name, record }) => ({ name, size: record.body.size, version: record.version, record }));
    if (objects.length === 0) return await this.#base.list(request);
    const page = await this.#base.list({ ...request, limit: Infinity });
    if (page.kind === 'failed') return page;
    return { ...page, objects: [...page.objects, ...objects].sort((a, b) => compareNames(a.name, b.name)) };
  }

  readonly stage: MigrationRegisters['stage'] = (name, data) => {
    assert(Buffer.isBuffer(data), 'an overlay copies no bodies');
    const body: OverlayBody = { name, descriptor: { ...EMPTY_BODY, size: data.length }, bytes: data };
    return Promise.resolve({ kind: 'staged', body });
  };

  readonly update: MigrationRegisters['update'] = async ({ name, change, body }) => {
    const found = await this.get({ name, wantBody: false });
    if (found.kind === 'unavailable') return { kind: 'not-applied', code: found.code, detail: found.detail };
    const current = found.kind === 'found' ? found : null;
    const result = change({ record: current?.record ?? null, watermark: ZERO_BALLOT }, ZERO_BALLOT);
    if (result.kind === 'keep') return { kind: 'kept' };
    if (result.kind === 'delete') this.#written.set(name, null);
    else {
      const bytes = (body as OverlayBody | null | undefined)?.bytes ?? Buffer.alloc(0);
      const source = result.body === 'current' && current !== null ? current : toRegister(bytes);
      this.#written.set(name, {
        ...source,
        record: { ...source.record, ...result, kind: 'object', body: source.record.body },
      });
    }
    return { kind: 'written' };
  };

  discardBody(): void {
    // A staged body is garbage collected.
  }
}

function toRegister(bytes: Buffer): FoundRegister {
  const open = ({ offset, length }: ByteRange): BodyReader => {
    const chunks = [Buffer.from(bytes.subarray(offset, offset + length))];
    return { next: () => Promise.resolve(chunks.pop() ?? null), cancel: () => undefined };
  };
  const body = { ...EMPTY_BODY, size: bytes.length };
  return {
    kind: 'found',
    record: { kind: 'object', ...NEW_RECORD, body, contentType: '', meta: [] },
    body: bytes,
    open,
  };
}
