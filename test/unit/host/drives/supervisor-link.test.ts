import { expect, test } from '@jest/globals';
import type { NodeReport } from '../../../../src/host/drives/drive-state.ts';
import type { RunReport } from '../../../../src/host/drives/process-messages.ts';
import { SupervisorLink, type SupervisedNode } from '../../../../src/host/drives/supervisor-link.ts';
import { TaskScope } from '../../../../src/common/pacing/task-scope.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { createTestClock } from '../../storage/test-disk.ts';

test('a provisioned node reports that it is ready without waiting for the next heartbeat', () => {
  const reports: NodeReport[] = [];
  const send = (message: RunReport): void => void (message.kind === 'report' && reports.push(message.report));
  const link = Reflect.construct(SupervisorLink, [{ minio: {}, settings: {} }, {}, send]) as SupervisorLink;
  const node = { readiness: () => ({ isOk: true, reason: '' }) };
  const state = { node, blockedReason: null, drainReason: null, maintenanceReason: null, isProvisioned: false };
  const servers = { gateway: { drain: () => undefined }, ports: {} };
  link.attach({ scope: new TaskScope(createTestClock(), silentLog), state, servers } as unknown as SupervisedNode);
  state.isProvisioned = true;
  link.reportProvisioned();
  expect(reports.at(-1)).toMatchObject({ state: 'ready', isProvisioned: true });
});
