/** Sets up logging and process-level error handling, then runs the node. */
import { EXIT } from '../../common/domain/errors/exit-codes.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { DhtError, ERRORS } from '../../common/domain/errors/error-catalog.ts';
import { formatAddress } from '../../common/domain/cluster/node-address.ts';
import { checkCodec } from '../../common/encoding/reed-solomon.ts';
import type { Log, LogFields } from '../../common/ports/log.ts';
import { exitProcess } from '../../platform/runtime/process/exit-process.ts';
import { createLogger } from '../../platform/runtime/logging/logger.ts';
import { createLogSink } from '../../platform/runtime/logging/log-output.ts';
import { getRuntimeWarning } from '../../platform/runtime/program/patched-runtime.ts';
import { onHangUp } from '../../platform/runtime/process/process-signals.ts';
import { needsSupervisor, supervise } from './supervise.ts';
import { rejectForeignVolumes } from './foreign-volume.ts';
import { serve } from './serve.ts';

/** Runs a node or, for several drives, their supervisor. */
export async function runNode(settings: NodeSettings): Promise<void> {
  const isSupervisor = await needsSupervisor(settings);
  const fields = isSupervisor ? { supervisor: settings.host } : { node: formatAddress(settings) };
  await runProcess(settings, fields, async (log) => {
    warnIfRuntimeUnpatched(log);
    await rejectForeignVolumes(settings, isSupervisor);
    await (isSupervisor ? supervise(settings, log) : serve(settings, log, null));
  });
}

/** Not part of `setUpProcess`, where each node process would repeat it. */
export function warnIfRuntimeUnpatched(log: Log): void {
  const detail = getRuntimeWarning();
  if (detail !== null) log.warn('Unpatched Node.js runtime', { detail });
}

export async function runProcess(
  settings: NodeSettings,
  fields: LogFields,
  run: (log: Log) => Promise<void>,
): Promise<void> {
  const log = setUpProcess(settings, fields);
  await run(log).catch((error: unknown) => exitProcess(logStartupFailure(error, log)));
}

/**
 * Returns the log.
 *
 * @param ownFields - Added to the messages about the whole process, if `fields` do not identify it.
 */
export function setUpProcess(settings: NodeSettings, fields: LogFields, ownFields: LogFields = {}): Log {
  const isText = settings.logFormat === 'text' || (settings.logFormat === 'auto' && process.stderr.isTTY);
  const write = createLogSink((count) => {
    log.warn('Log lines were dropped because the output was full or too slow', { count });
  });
  const log: Log = createLogger(write, { level: settings.logLevel, format: isText ? 'text' : 'json', fields });
  const exitOnError = (error: unknown): void => {
    log.error('Internal error', { ...ownFields, error: error instanceof Error ? error.stack : String(error) });
    exitProcess(EXIT.INTERNAL);
  };
  // A failed log write (full disk or closed pipe) must not terminate the node.
  process.stderr.on('error', () => undefined);
  process.on('uncaughtException', exitOnError);
  process.on('unhandledRejection', exitOnError);
  onHangUp(() => {
    log.info('SIGHUP ignored', {
      detail: 'certificate and provider files are reloaded automatically; other changes require a restart',
    });
  });
  if (checkCodec() === 'scalar') log.warn('WebAssembly SIMD is unavailable or faulty; erasure coding will be slow');
  return log;
}

/** Returns the exit code. @throws The error, if it is a bug. */
export function logStartupFailure(error: unknown, log: Log): number {
  // Expected startup failures: a port or directory in use, another node's data directory, an unreadable secret.
  if (!(error instanceof DhtError) && !(error instanceof Error && 'code' in error)) throw error;
  log.error('Node failed to start', {
    code: String(error.code),
    detail: error.message,
    ...(error instanceof DhtError && getStartupAdvice(error)),
  });
  return error.code === 'DHT_ERR_SETTING_INVALID' ? EXIT.USAGE : EXIT.ERROR;
}

function getStartupAdvice({ code }: DhtError): LogFields {
  // The message already includes the fix.
  if (code === 'DHT_ERR_SETTING_INVALID') return {};
  // The usual remedies, deleting objects and adding nodes, need a running node.
  if (code === 'DHT_ERR_DISK_FULL') return { advice: 'Expand the volume, or delete unrelated files from it.' };
  return { advice: ERRORS[code].remedy };
}
