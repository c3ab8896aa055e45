/**
 * Completes a conversion to a narrower code: once no member reports a body that needs the surplus replicas, the first
 * reachable voter lowers the replication factor. Reports can be stale, so safety rests on catch-up, which refuses a
 * body that the remaining replicas could not hold. Source: docs/internals/erasure-coding/slots.md#recoding.
 */
import { EMPTY_UPDATE } from '../../../cluster/layout/layout-update.ts';
import type { MembershipDriver } from '../../../cluster/membership/driver/membership-driver.ts';
import { getCodeWidth } from '../../../common/domain/bodies/erasure-code.ts';
import { indexReports, type ReportCollector } from '../../status/report-collector.ts';

/** Call about once per second. Sends nothing unless the code is narrower than the replication factor. */
export async function narrowIfRecoded(
  driver: Pick<MembershipDriver, 'current' | 'dispatch'>,
  collector: Pick<ReportCollector, 'refresh' | 'reports'>,
): Promise<void> {
  const view = driver.current();
  const code = view?.layout.code;
  if (view === null || code === undefined) return;
  const { epoch, phase, replicas, voters, members } = view.layout;
  if (phase !== 'stable' || replicas <= getCodeWidth(code)) return;
  if (voters.find((nodeId) => !view.unreachable.has(nodeId)) !== view.self) return;
  await collector.refresh();
  const reports = indexReports(collector.reports);
  const isRecoded = members.every(({ nodeId }) =>
    reports.get(nodeId)?.bodies.byCode.every(({ dataShards }) => dataShards <= code.dataShards),
  );
  if (isRecoded) driver.dispatch({ kind: 'update', epoch, update: { ...EMPTY_UPDATE, replicas: getCodeWidth(code) } });
}
