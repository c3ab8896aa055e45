/** `dht server`: runs one node with the command line and variables of MinIO, which src/compat/minio translates. */
import { EXIT } from '../../cli/commands/exit-code.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { formatAddress } from '../../common/domain/node-address.ts';
import { parseServerArguments, SERVER_HELP, translatePortFlags } from '../../compat/minio/server/server-arguments.ts';
import { rejectSetting } from '../../compat/minio/server/server-error.ts';
import { planServer, type ServerPlan } from '../../compat/minio/server/server-plan.ts';
import { ProcessTerminal } from '../../platform/runtime/process-terminal.ts';
import { parseSettings } from '../config/parse-settings.ts';
import type { NodeSettings } from '../config/settings.ts';
import { runProcess } from './run-node.ts';
import { serve } from './serve.ts';
import { createServerFiles } from './server-files.ts';

export async function runServer(args: readonly string[]): Promise<void> {
  try {
    const parsed = parseServerArguments(args);
    if (parsed === 'help') return new ProcessTerminal().print(SERVER_HELP);
    const plan = await planServer(parsed, process.env, createServerFiles());
    const settings = toSettings(plan);
    await runProcess(settings, { node: formatAddress(settings) }, (log) => {
      for (const detail of plan.warnings) log.warn('MinIO compatibility', { detail });
      return serve(settings, log, null, plan.options);
    });
  } catch (error) {
    if (!(error instanceof Error && 'code' in error)) throw error;
    process.stderr.write(`dht server: ${error.message}\n`);
    const isUsageError = error instanceof DhtError && error.code === 'DHT_ERR_SETTING_INVALID';
    process.exitCode = isUsageError ? EXIT.USAGE : EXIT.ERROR;
  }
}

function toSettings({ environment, rootKey }: ServerPlan): NodeSettings {
  const outcome = parseSettings([], environment);
  if (outcome.kind !== 'settings') {
    const message = outcome.kind === 'invalid' ? translatePortFlags(outcome.message) : '';
    return rejectSetting(`${message} (after translating MinIO's settings)`);
  }
  return { ...outcome.settings, ...(rootKey && { rootAccessKey: rootKey.id, rootSecretKey: rootKey.secret }) };
}
