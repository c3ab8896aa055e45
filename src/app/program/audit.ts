/** Connects the audit log to its output. */
import type { NodeSettings } from '../../config/settings.ts';
import { AuditLog } from '../../api/http/telemetry/audit-log.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import { openAuditOutput, type AuditOutput } from '../../platform/runtime/logging/audit-output.ts';

export interface Audit {
  readonly log: AuditLog;
  /** Waits briefly for buffered entries to be written, in case the output is a slow pipe. */
  readonly flush: () => Promise<void>;
}

/** The nodes of a process share it, because it stays open when one of them exits. */
let output: AuditOutput | undefined;

/**
 * Returns null if auditing is off.
 *
 * @param node - The name to add to every entry, if several nodes share the output.
 * @throws Error if the file cannot be opened.
 */
export function openAudit(
  { auditLog: file, auditReads }: NodeSettings,
  clock: Clock,
  log: Log,
  node?: string,
): Audit | null {
  if (file === null) return null;
  output ??= openAuditOutput(file, {
    onFailure: (detail) =>
      log.error('Cannot write the audit log; entries will be lost if this continues', { file, detail }),
    onLost: (count) => log.error('Audit log entries were lost', { file, count }),
  });
  const { write, flush } = output;
  return { log: new AuditLog({ write, node, wallNow: () => clock.wallNow() }, { includesReads: auditReads }), flush };
}
