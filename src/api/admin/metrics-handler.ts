import { GetMetrics, type GetMinioMetrics } from '../../common/operations/process.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { implement, type Implementation } from '../http/routing/dispatcher.ts';
import { sendText } from '../http/routing/router.ts';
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
