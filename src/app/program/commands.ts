import { runCommandLine, toCommandFailure } from '../../cli/commands/command-line.ts';
import { EXIT } from '../../common/domain/errors/exit-codes.ts';
import { SETTINGS } from '../../config/settings.ts';
import { readAuthorities } from '../../compat/minio/server/certs-directory.ts';
import { readKmsKey } from '../../compat/minio/server/kms-variables.ts';
import { ServerEnvironment } from '../../compat/minio/server/server-environment.ts';
import {
  decryptSecret,
  isLineEncrypted,
  listSecretLines,
  type StaticKey,
} from '../../iam/identity/secret-encryption.ts';
import { deriveAdminToken, parseClusterSecret } from '../../platform/runtime/secrets/cluster-secret.ts';
import { hideArgument } from '../../platform/runtime/secrets/hidden-argument.ts';
import { createLogger } from '../../platform/runtime/logging/logger.ts';
import { NodeChildProcesses } from '../../platform/runtime/process/node-child-processes.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { NodeHttpClient } from '../../platform/runtime/http/node-http-client.ts';
import { NodeLocalFiles } from '../../platform/runtime/cli-files/node-local-files.ts';
import { NodeLocalPorts } from '../../platform/runtime/network/node-local-ports.ts';
import { NodeRandom } from '../../platform/runtime/secrets/node-random.ts';
import { getRuntimeWarning } from '../../platform/runtime/program/patched-runtime.ts';
import { detectProcessManager } from '../../platform/runtime/process/process-manager.ts';
import { ProcessTerminal } from '../../platform/runtime/process/process-terminal.ts';
import { getProgramCommand } from '../../platform/runtime/program/program-command.ts';
import { readProgramVersion } from '../../platform/runtime/program/program-version.ts';
import { ServerRegistry } from '../../platform/runtime/network/server-registry.ts';
import { trustAuthorities } from '../../platform/runtime/http/trust-store.ts';
import { describeLocalServer } from './local-server.ts';
import { createServerFiles } from './server-files.ts';

/** Large enough for a listing page in which every key has the maximum length. */
const MAX_RESPONSE_BYTES = 64 * 1024 * 1024;

export async function runCommand(): Promise<void> {
  hideArgument('--token');
  const clock = new NodeClock();
  const random = new NodeRandom();
  const terminal = new ProcessTerminal();
  process.on('uncaughtException', (error) => {
    terminal.printToStderr(`dht: ${toCommandFailure(error).message}\n`);
    process.exit(EXIT.INTERNAL);
  });
  const registry = new ServerRegistry();
  const localServer = describeLocalServer(process.env, createServerFiles(), registry);
  await trustContainerAuthorities(registry);
  process.exitCode = await runCommandLine(
    process.argv.slice(2),
    {
      terminal,
      files: new NodeLocalFiles(),
      input: () => process.stdin,
      http: new NodeHttpClient({ bytesMax: MAX_RESPONSE_BYTES, usesGetaddrinfo: true, verifier: localServer }),
      loadOfflineExport: async () => {
        const { createOfflineExport } = await import('./offline-export.ts');
        const log = createLogger((line) => terminal.printToStderr(line), { level: 'info', format: 'text', fields: {} });
        return createOfflineExport({ clock, random, log, loadKmsKey });
      },
      deleteMinioFiles: async (request) =>
        (await import('../../migration/conversion/deletion/delete-command.ts')).deleteMinioFiles(request),
      processes: new NodeChildProcesses(),
      ports: new NodeLocalPorts(),
      clock,
      random,
      adminToken: (text) => deriveAdminToken(parseClusterSecret(text)),
      decryptSecret: async (text) =>
        listSecretLines(text).some(isLineEncrypted) ? decryptSecret(text, await loadKmsKey()) : text,
    },
    {
      environment: process.env,
      program: getProgramCommand(),
      version: readProgramVersion(),
      runtimeWarning: getRuntimeWarning(),
      nodeFlags: SETTINGS.flatMap(({ flag }) => (flag === null ? [] : [flag])),
      localServer,
    },
  );
}

/** In a server's container, a command such as `dht import` trusts the same authorities as the server. */
async function trustContainerAuthorities(registry: ServerRegistry): Promise<void> {
  const kind = detectProcessManager()?.kind;
  const directory = kind === 'container' || kind === 'kubernetes' ? registry.list()[0]?.certsDirectory : undefined;
  // The server has logged any warnings.
  if (directory !== undefined) trustAuthorities(await readAuthorities(createServerFiles(), directory, []));
}

async function loadKmsKey(): Promise<StaticKey | null> {
  const files = createServerFiles();
  return await readKmsKey(await ServerEnvironment.load(process.env, files), files);
}
