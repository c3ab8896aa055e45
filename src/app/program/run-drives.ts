/** A process that the supervisor has started for one or more drives. Runs their nodes, and owns what they share. */
import { getErrorMessage } from '../../common/domain/errors/caught-errors.ts';
import { EXIT } from '../../common/domain/errors/exit-codes.ts';
import { formatAddress } from '../../common/domain/cluster/node-address.ts';
import type { Log } from '../../common/ports/log.ts';
import { Pipes } from '../../common/ports/pipes.ts';
import type { NodeSettings } from '../../config/settings.ts';
import { getDriveThreads, type ProcessCommand, type ProcessReport } from '../../host/drives/process-messages.ts';
import { SupervisorLink, type ProcessServices } from '../../host/drives/supervisor-link.ts';
import { RefusalError } from '../../host/refusal.ts';
import { createProcessMetrics } from '../../platform/metrics/prom-meter.ts';
import { POOL_THREADS } from '../../platform/runtime/disk/drive-io.ts';
import { exitProcess } from '../../platform/runtime/process/exit-process.ts';
import { shrinkHeapAfterStartup } from '../../platform/runtime/process/node-heap.ts';
import { onStopSignal } from '../../platform/runtime/process/process-signals.ts';
import { connectToParent, type Connection } from '../../platform/runtime/process/supervised-process.ts';
import { createByteThreads } from './process-threads.ts';
import { logStartupFailure, setUpProcess } from './run-node.ts';
import { serve } from './serve.ts';

export function runDrives(directories: readonly string[]): void {
  let nodes: DriveNodes | undefined;
  const send = connectToParent((message, connection) => {
    const command = message as ProcessCommand;
    if (command.kind === 'exit') return exitProcess(EXIT.OK);
    if (command.kind === 'start') nodes ??= new DriveNodes(directories, command.settings, (report) => send?.(report));
    nodes?.handle(command, connection);
  });
}

class DriveNodes {
  readonly #send: (report: ProcessReport) => void;
  readonly #log: Log;
  readonly #services: Omit<ProcessServices, 'readProcessMetrics'>;
  readonly #readMetrics = createProcessMetrics();
  /** By run, oldest first. */
  readonly #links = new Map<number, SupervisorLink>();

  /** @param settings - Those of any node. */
  constructor(directories: readonly string[], settings: NodeSettings, send: (report: ProcessReport) => void) {
    this.#send = send;
    this.#log = setUpProcess(settings, {}, { drives: directories.join(', ') });
    this.#services = {
      driveThreads: getDriveThreads(POOL_THREADS, directories.length),
      pipes: new Pipes(),
      threads: createByteThreads(settings, directories.length, () => settings.processCount ?? 1),
    };
    shrinkHeapAfterStartup();
    onStopSignal(() => this.#links.forEach((link) => link.handle({ kind: 'stop' })));
  }

  handle(command: Exclude<ProcessCommand, { kind: 'exit' }>, connection: Connection | undefined): void {
    const link = this.#links.get(command.run);
    if (command.kind === 'start') void this.#run(command);
    else if (link === undefined) connection?.destroy();
    else link.handle(command, connection);
  }

  async #run(command: Extract<ProcessCommand, { kind: 'start' }>): Promise<void> {
    const { run, settings, minio } = command;
    // A sum over the drives must count the process once.
    const readProcessMetrics = (): Promise<string> =>
      this.#links.values().find(({ isServing }) => isServing) === link ? this.#readMetrics() : Promise.resolve('');
    const link = new SupervisorLink(command, { ...this.#services, readProcessMetrics }, (report) => {
      if (report.kind === 'exit') this.#links.delete(run);
      this.#send({ ...report, run });
    });
    this.#links.set(run, link);
    const log = this.#log.child({ node: formatAddress(settings), drive: settings.dataDir });
    try {
      await serve(settings, log, link, minio ?? undefined);
    } catch (error) {
      link.reportStartupFailure(getErrorMessage(error), error instanceof RefusalError);
      link.exit(logStartupFailure(error, log));
    }
  }
}
