import type { RequestListener } from 'node:http';
import { CheckLiveness, GetMetrics, type GetMinioMetrics } from '../../common/operations/process.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { addOperations, implement, type Implementation } from '../http/dispatcher.ts';
import { createListener, createRouter, sendText } from '../http/router.ts';
import { createAnonymousSource } from '../http/gate.ts';
import { coalesce } from './coalesce.ts';

export interface MetricsSource {
  readonly contentType: string;
  text(): Promise<string>;
}

export function implementMetrics(
  clock: Clock,
  metrics: MetricsSource,
  operation: typeof GetMetrics | typeof GetMinioMetrics = GetMetrics,
): Implementation {
  const render = coalesce(clock, async () => Buffer.from(await metrics.text()));
  return implement(operation, async (_input, context) => sendText(context, 200, metrics.contentType, await render()));
}

/** Serves the metrics and the liveness probe of a process other than a node, such as the canary. */
export function createMetricsApp(deps: { readonly clock: Clock; readonly metrics: MetricsSource }): RequestListener {
  const router = createRouter();
  const implementations = [
    implement(CheckLiveness, () => ({ status: 'ok', reason: 'the process is responsive' }) as const),
    implementMetrics(deps.clock, deps.metrics),
  ];
  const access = createAnonymousSource({ configured: [], allowed: ['*'] });
  addOperations(router, implementations, { access });
  return createListener(router);
}
