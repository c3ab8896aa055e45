/** `dht server`: runs one node per drive with the arguments and variables of MinIO; see src/compat/minio/server. */
import { EXIT } from '../../cli/commands/exit-code.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { formatAddress } from '../../common/domain/node-address.ts';
import { translateNodeFlags } from '../../common/domain/setting-names.ts';
import type { Log } from '../../common/ports/log.ts';
import { parseServerArguments, SERVER_HELP, translatePortFlags } from '../../compat/minio/server/server-arguments.ts';
import { rejectSetting } from '../../compat/minio/server/server-error.ts';
import type { ServerFiles } from '../../compat/minio/server/server-files.ts';
import { planServer, type ServerPlan } from '../../compat/minio/server/server-plan.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { ProcessTerminal } from '../../platform/runtime/process-terminal.ts';
import { withFileTimeout } from '../../platform/runtime/read-timeout.ts';
import { parseSettings } from '../config/parse-settings.ts';
import type { NodeSettings } from '../config/settings.ts';
import { supervise } from './drives/supervise.ts';
import { locateHost, prepareEnrollment } from './enrollment/enrolling-server.ts';
import { runProcess } from './run-node.ts';
import { serve } from './serve.ts';
import { createServerFiles } from './server-files.ts';

const LIST_TIMEOUT_MS = 15_000;

export async function runServer(args: readonly string[]): Promise<void> {
  try {
    const parsed = parseServerArguments(args);
    if (parsed === 'help') return new ProcessTerminal().print(SERVER_HELP);
    const plan = await planServer(parsed, process.env, withListTimeout(createServerFiles()), locateHost);
    const settings = toSettings(plan);
    const fields = plan.drives === null ? { node: formatAddress(settings) } : { supervisor: settings.host };
    const run = (log: Log): Promise<void> => {
      for (const detail of plan.warnings) log.warn('MinIO compatibility', { detail });
      return plan.drives === null ? serve(settings, log, null, plan.options) : superviseDrives(settings, plan, log);
    };
    await runProcess(settings, fields, run, 'server');
  } catch (error) {
    if (!(error instanceof Error && 'code' in error)) throw error;
    process.stderr.write(`dht server: ${error.message}\n`);
    const isUsageError = error instanceof DhtError && error.code === 'DHT_ERR_SETTING_INVALID';
    process.exitCode = isUsageError ? EXIT.USAGE : EXIT.ERROR;
  }
}

async function superviseDrives(settings: NodeSettings, { options, drives }: ServerPlan, log: Log): Promise<void> {
  const hostList = (settings.clusterSecret ?? settings.clusterSecretFile) === null ? drives?.hostList : null;
  await supervise(settings, log, {
    minio: options,
    hostList: drives?.hostList,
    ...(hostList && (await prepareEnrollment(settings, hostList, options.defaultCors ?? [], log))),
  });
}

/** A hung drive must not keep the others from starting. */
function withListTimeout(files: ServerFiles): ServerFiles {
  const list: ServerFiles['list'] = (directory) =>
    withFileTimeout(files.list(directory), new NodeClock(), LIST_TIMEOUT_MS, `Cannot access ${directory}`);
  return { ...files, list };
}

function toSettings({ environment, rootKey, certificates, drives }: ServerPlan): NodeSettings {
  const outcome = parseSettings([], environment, Boolean(drives?.hostList));
  if (outcome.kind !== 'settings') {
    const message = outcome.kind === 'invalid' ? translateNodeFlags(translatePortFlags(outcome.message)) : '';
    return rejectSetting(`${message} (after translating MinIO's settings)`);
  }
  const { port, adminPort, consolePort, probePort, dataDir } = outcome.settings;
  // The other hosts count on these ports, so the supervisor cannot choose others.
  const [first, last] = [port - 1, port + dataDir.split(',').length - 1];
  if (drives?.hostList && [adminPort, consolePort, probePort ?? 0].some((each) => each >= first && each <= last))
    rejectSetting(`the ports ${first} to ${last} are needed for other hosts; choose another console or admin port`);
  const root = rootKey && { rootAccessKey: rootKey.id, rootSecretKey: rootKey.secret };
  return { ...outcome.settings, ...drives?.defaults, ...root, certificates };
}
