/** The process of a node: its log, its signals, and how it ends when it can't start. */
import { EXIT } from '../../cli/commands/exit-code.ts';
import type { NodeSettings } from '../config/node-settings.ts';
import { DhtError, ERRORS } from '../../common/domain/error-catalogue.ts';
import { addressText } from '../../common/domain/node-address.ts';
import { endProcess } from '../../platform/runtime/end-process.ts';
import { JsonLog } from '../../platform/runtime/json-log.ts';
import { logOutput } from '../../platform/runtime/log-output.ts';
import { onHangUp } from '../../platform/runtime/process-signals.ts';
import { serve } from './serve.ts';

export async function runNode(settings: NodeSettings): Promise<void> {
  const isText = settings.logFormat === 'text' || (settings.logFormat === 'auto' && process.stderr.isTTY);
  const write = logOutput((count) => {
    log.warn('Lines of this log were lost: there was no room for them', { count });
  });
  const log: JsonLog = new JsonLog(
    { write },
    { level: settings.logLevel, format: isText ? 'text' : 'json', fields: { node: addressText(settings) } },
  );
  const die = (error: unknown): void => {
    log.error('The program met an error of its own', { error: error instanceof Error ? error.stack : String(error) });
    endProcess(EXIT.INTERNAL);
  };
  // An output that can't be written, because the volume is full or the reader went, is no reason to end.
  process.stderr.on('error', () => undefined);
  process.on('uncaughtException', die);
  process.on('unhandledRejection', die);
  onHangUp(() => {
    log.info('SIGHUP: the node goes on', {
      detail: 'changed token and certificate files are used by themselves; the rest needs a restart',
    });
  });
  try {
    await serve(settings, log);
  } catch (error) {
    // What keeps a node from starting: a port or a directory in use, a foreign directory, an unreadable secret.
    if (!(error instanceof DhtError) && !(error instanceof Error && 'code' in error)) throw error;
    log.error('The node could not start', {
      code: String(error.code),
      detail: error.message,
      // A wrong setting's message says itself what to do.
      ...(error instanceof DhtError &&
        error.code !== 'DHT_ERR_SETTING_INVALID' && { advice: ERRORS[error.code].remedy }),
    });
    endProcess(error.code === 'DHT_ERR_SETTING_INVALID' ? EXIT.USAGE : EXIT.ERROR);
  }
}
