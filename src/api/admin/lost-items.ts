/** Lists, adopts and discards lost items. Source: docs/operations/lost-data.md. */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_OBJECT_BYTES } from '../../common/domain/limits.ts';
import { formatLostItem } from '../../common/domain/formatting/lost-item-text.ts';
import {
  AdoptLostObject,
  DiscardLostObject,
  DiscardLostRecord,
  ListLostItems,
} from '../../common/operations/cluster.ts';
import type { ValidInput } from '../../common/operations/operation.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { adoptCopy, createCheckedCopies } from '../../maintenance/fsck/adopt.ts';
import { discardSystemRecord } from '../../maintenance/fsck/discard-system-record.ts';
import { discardLost } from '../../maintenance/fsck/discard.ts';
import { describeLostItems } from '../../maintenance/fsck/lost-names.ts';
import type { LostVersionRequest } from '../../maintenance/fsck/lost-version.ts';
import { splitName } from '../../model/buckets/bucket.ts';
import type { ObjectModel } from '../../model/object-model.ts';
import type { NodeService } from '../../node/status/node-service.ts';
import { getContentLength } from '../http/bodies/body-collector.ts';
import { implement, type Implementation } from '../http/routing/dispatcher.ts';
import { RequestBody } from '../http/bodies/request-body.ts';
import type { RequestContext } from '../http/request/request-context.ts';

export interface LostItemServices {
  readonly node: () => NodeService;
  readonly store: ObjectModel;
  readonly clock: Clock;
  readonly maintenanceReason: () => string | null;
}

/** The status must also be available without a quorum. */
const MAX_STATUS_WAIT_MS = 1_000;
const MAX_STATUS_ITEMS = 5;

export function implementLostItems(services: LostItemServices): Implementation[] {
  const { node, store, clock } = services;
  const { buckets, ciphers, quotas, transactions, uploadData } = store;
  const checkedCopies = createCheckedCopies();
  return [
    implement(ListLostItems, async ({ cursor = '', limit }) => {
      const page = await node().fetchLostItems(cursor, limit);
      return { ...page, items: await describeLostItems(node().objects, page.items) };
    }),
    implement(AdoptLostObject, async (input, context) => {
      const request = await beginRequest(services, input, context);
      const size = getContentLength(context.req);
      if (size === null) throw new DhtError('DHT_ERR_LENGTH_REQUIRED', 'Content-Length is required.');
      // The stored checksums authenticate the copy, so the signature's payload hash adds nothing.
      const body = new RequestBody(context.req, context.res, { maxBytes: MAX_OBJECT_BYTES, onBytes: () => undefined });
      const deps = { registers: node().objects, buckets, ciphers, uploadData, checkedCopies };
      const result = await adoptCopy(deps, request, { size, next: () => body.next() }).finally(() => body.detach());
      context.audit?.set({ versionId: result.versionId });
      return result;
    }),
    implement(DiscardLostObject, async (input, context) => {
      const request = await beginRequest(services, input, context);
      const deps = { registers: node().objects, buckets, quotas, transactions, uploadData, clock };
      const { items } = await node().fetchLostItems('', Infinity);
      const lostNames = new Set(items.map(({ name }) => name));
      const result = await discardLost({ ...deps, lostNames }, request);
      context.audit?.set({ versionId: result.versionId });
      return result;
    }),
    implement(DiscardLostRecord, async ({ record, dryRun }, { audit }) => {
      audit?.set({ key: record });
      rejectInMaintenance(services);
      const result = await discardSystemRecord({ registers: node().objects, clock }, record, dryRun);
      audit?.set({ change: result.action });
      return result;
    }),
  ];
}

/** Records that await reconciliation after a restore would count as lost. */
function rejectInMaintenance({ maintenanceReason }: LostItemServices): void {
  const reason = maintenanceReason();
  if (reason !== null) throw new DhtError('DHT_ERR_NOT_READY', reason);
}

/** Audits and validates what the request addresses. */
async function beginRequest(
  services: LostItemServices,
  { name, versionId, assumeLost, dryRun }: ValidInput<typeof DiscardLostObject>,
  { audit }: RequestContext,
): Promise<LostVersionRequest> {
  audit?.set({ ...(splitName(name) ?? { key: name }), versionId, ...(assumeLost && { change: 'assume-lost' }) });
  // The dispatcher rejects NUL, with which all reserved names start.
  if (name === '') throw new DhtError('DHT_ERR_REQUEST_INVALID', 'name: Expected BUCKET/KEY.');
  rejectInMaintenance(services);
  const storedName = await services.store.keyNames.normalizeName(name);
  audit?.set({ ...splitName(storedName) });
  return { name: storedName, versionId: versionId ?? null, assumesLost: assumeLost, isDryRun: dryRun };
}

/** Returns the register names in the first page of lost items. */
export async function fetchLostNames(node: NodeService): Promise<ReadonlySet<string>> {
  return new Set((await node.fetchLostItems('', Infinity)).items.map(({ name }) => name));
}

/** Returns a function that lists the warning that names the first lost items, unless they cannot be read in time. */
export function createLossWarning(node: () => NodeService, clock: Clock): () => Promise<readonly string[]> {
  const sleeper = new Sleeper(clock);
  let warnings: readonly string[] = [];
  let pending: Promise<unknown> | null = null;
  const describe = async (): Promise<readonly string[]> => {
    const { items } = await node().fetchLostItems('', MAX_STATUS_ITEMS + 1);
    const names = (await describeLostItems(node().objects, items.slice(0, MAX_STATUS_ITEMS))).map(formatLostItem);
    return names.length === 0 ? [] : [`Lost: ${names.join(', ')}${items.length > names.length ? ', and more' : ''}.`];
  };
  const refresh = async (): Promise<void> => {
    warnings = [];
    warnings = await describe().catch(() => []);
    pending = null;
  };
  return async () => {
    await (pending ??= sleeper.withTimeout(refresh(), MAX_STATUS_WAIT_MS));
    return warnings;
  };
}
