/** Every command but `dht node`, with the adapters it works through. */
import { relative } from 'node:path';
import { failureOf, runCommandLine } from '../../cli/commands/command-line.ts';
import { EXIT } from '../../cli/commands/exit-code.ts';
import { SETTINGS } from '../config/settings-catalogue.ts';
import { INLINE_BODY_BYTES_MAX } from '../../common/domain/limits.ts';
import { createMetricsApp } from '../../api/admin/metrics-app.ts';
import { rawProblem } from '../../api/http/problem.ts';
import { RequestIds } from '../../api/http/request-ids.ts';
import { PromMeter } from '../../platform/metrics/prom-meter.ts';
import type { MetricsServer } from '../../common/ports/metrics-server.ts';
import { adminToken, parseClusterSecret } from '../../platform/runtime/cluster-secret.ts';
import { hideArgument } from '../../platform/runtime/hidden-argument.ts';
import { HttpServer } from '../../platform/runtime/http-server.ts';
import { JsonLog } from '../../platform/runtime/json-log.ts';
import { NodeChildProcesses } from '../../platform/runtime/node-child-processes.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { NodeHttpClient } from '../../platform/runtime/node-http-client.ts';
import { NodeLocalFiles } from '../../platform/runtime/node-local-files.ts';
import { NodeLocalPorts } from '../../platform/runtime/node-local-ports.ts';
import { NodeRandom } from '../../platform/runtime/node-random.ts';
import { ProcessTerminal } from '../../platform/runtime/process-terminal.ts';
import { programBuild, programVersion } from '../../platform/runtime/program-version.ts';
import { ADMIN_CONNECTIONS_MAX, ADMIN_DRAIN_MS, HTTP_PROGRESS } from './limits.ts';

/** Bytes of an answer that a command takes: the names of a page, at their longest. */
const COMMAND_ANSWER_BYTES_MAX = 64 * 1024 * 1024;

/** Milliseconds until a body is sent to a server that doesn't answer Expect: a round trip and some patience. */
const EXPECT_TIMEOUT_MS = 1000;

export async function runCommand(): Promise<void> {
  hideArgument('--token');
  const clock = new NodeClock();
  const random = new NodeRandom();
  const terminal = new ProcessTerminal();
  process.on('uncaughtException', (error) => {
    terminal.note(`dht: ${failureOf(error).message}\n`);
    process.exit(EXIT.INTERNAL);
  });
  process.exitCode = await runCommandLine(
    process.argv.slice(2),
    {
      terminal,
      files: new NodeLocalFiles(),
      input: () => process.stdin,
      http: new NodeHttpClient({
        bytesMax: COMMAND_ANSWER_BYTES_MAX,
        expectBytesMin: INLINE_BODY_BYTES_MAX,
        expectTimeoutMs: EXPECT_TIMEOUT_MS,
      }),
      processes: new NodeChildProcesses(),
      ports: new NodeLocalPorts(),
      clock,
      random,
      metricsServer: () => metricsServer(clock, random),
      adminToken: (text) => adminToken(parseClusterSecret(text)),
    },
    {
      environment: process.env,
      program: program(),
      version: programVersion(),
      nodeFlags: Object.values(SETTINGS).flatMap(({ flag }) => (flag === null ? [] : [flag])),
    },
  );
}

function metricsServer(clock: NodeClock, random: NodeRandom): MetricsServer {
  const meter = new PromMeter(programBuild());
  const requestIds = new RequestIds(random);
  const log = new JsonLog(
    { write: (line) => process.stderr.write(line) },
    { level: 'warn', format: 'json', fields: {} },
  );
  return {
    meter,
    listen: async ({ host, port }) => {
      const app = createMetricsApp({ clock, log, metrics: meter, requestIds });
      const server = await HttpServer.start(app, {
        host,
        port,
        connectionsMax: ADMIN_CONNECTIONS_MAX,
        progress: HTTP_PROGRESS,
        tls: null,
        errorAnswer: (parserCode) => rawProblem(parserCode, requestIds.next()),
      });
      return { port: server.port, close: () => server.close(ADMIN_DRAIN_MS) };
    },
  };
}

/** How this program is called: `dht` when that is how it was, else the runtime and the script, short where possible. */
export function program(): readonly string[] {
  const script = process.argv[1] ?? '';
  const short = (path: string): string => {
    const below = relative(process.cwd(), path);
    return below.startsWith('..') ? path : `./${below}`;
  };
  return [short(process.execPath), short(script)];
}
