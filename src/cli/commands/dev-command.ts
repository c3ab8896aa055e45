/**
 * dht dev: a whole ring on this machine, each node a process of its own that speaks TLS with a secret of this ring. All
 * nodes get the same list of names, and found the ring together once each was seen empty; with data from an earlier run
 * they come back as themselves. That ring may have had more nodes than are wanted now; without the others a part of its
 * files can't be used, so those whose data is here too are started as well.
 *
 * It only starts, watches and ends the processes. A node that was killed stays down until someone starts it again, so
 * that the ring's own repair can be watched. Before it starts any it looks whether their ports are free: the nodes of
 * another ring would answer in their place.
 */
import type { BusyPort } from '../../common/ports/local-ports.ts';
import type { CommandContext, CommandFlags } from './command-context.ts';
import { CommandFailure, EXIT, type ExitCode } from './exit-code.ts';
import {
  directoryOf,
  earlierPorts,
  NODES_DEFAULT,
  NODES_MAX,
  othersOf,
  planNodes,
  secretFile,
  type DevNode,
} from './dev-plan.ts';
import { DevProcesses, shellText } from './dev-processes.ts';
import { READY_TIMEOUT_MS, signInLink, whenReady } from './dev-readiness.ts';
import { noteLine } from './progress-bar.ts';

export const DEV_FLAGS: CommandFlags = {
  values: ['nodes', 'port', 'http-port', 'admin-port', 'console-port', 'data-dir'],
};

/** Bytes of the ring's secret. */
const SECRET_BYTES = 32;
/** Busy ports that are named. */
const PORTS_SHOWN = 5;

/** A node as `dht dev --json` names it. */
function jsonOf({ name, gateway, admin, console: page }: DevNode, pid: number | null): object {
  return { name, gateway, admin, console: page, pid };
}

export async function dev(context: CommandContext): Promise<ExitCode> {
  const { deps, args } = context;
  const nodes = [...planNodes(context, args.integer('nodes', NODES_DEFAULT, 1, NODES_MAX))];
  const busy = await deps.ports.busy(nodes.flatMap(({ ports }) => ports));
  if (busy.length > 0) throw new CommandFailure(EXIT.ERROR, busyText(busy));
  const dataDirectory = directoryOf(context);
  await deps.files.makeDirectory(`${dataDirectory}/logs`);
  await deps.files.createSecret(secretFile(dataDirectory), `${deps.random.hex(SECRET_BYTES)}\n`);
  const earlier = await earlierPorts(context);
  if (earlier.length > 0 && !nodes.some(({ ports: [port = 0] }) => earlier.includes(port)))
    noteLine(
      deps.terminal,
      `this ring is new and empty. ${dataDirectory} also has the files of another one, with ${earlier.length} nodes: ` +
        `--port ${earlier[0] ?? 0} is that ring`,
    );

  const processes = new DevProcesses(context);
  deps.terminal.onStop(() => processes.stop());
  processes.start(nodes);
  let absent: readonly string[] = [];
  const startOthers = async (members: readonly string[]): Promise<void> => {
    const missing = await othersOf(context, nodes, members);
    ({ absent } = missing);
    const { others } = missing;
    if (others.length === 0 || processes.isOver) return;
    deps.terminal.note(
      `dht: the ring in ${dataDirectory} has ${members.length} nodes, so ` +
        `${others.map(({ name }) => name).join(', ')} ${others.length === 1 ? 'is' : 'are'} started too. ` +
        'For a new ring choose another --data-dir\n',
    );
    nodes.push(...others);
    processes.start(others);
  };
  const isReady = (await whenReady(context, nodes, startOthers, () => processes.isOver)) === 'ready';
  if (isReady) {
    processes.tellEnds();
    const pidOf = (node: DevNode): number | null => processes.pidOf(node);
    deps.terminal.print(
      args.isJson
        ? `${JSON.stringify({ nodes: nodes.map((node) => jsonOf(node, pidOf(node))), absent })}\n`
        : readyText(context, { nodes, pidOf, absent, entrance: await entranceOf(context, nodes[0]) }),
    );
  }
  const wasAsked = processes.isStopping;
  if (!isReady) processes.stop();
  await processes.ended();
  if (wasAsked || (isReady && processes.isStopping)) return EXIT.OK;
  const { firstEnd } = processes;
  if (isReady) throw new CommandFailure(EXIT.ERROR, `all nodes have ended, first ${firstEnd ?? ''}`);
  throw new CommandFailure(
    EXIT.ERROR,
    'the ring did not start: ' +
      `${firstEnd ?? `not ready within ${READY_TIMEOUT_MS / 1000} s; the logs are in ${dataDirectory}/logs`}` +
      `${absent.length === 0 ? '' : `. ${absentText(absent, dataDirectory)}`}`,
  );
}

/** What is wrong without them, and what to do. */
function absentText(absent: readonly string[], dataDirectory: string): string {
  return (
    `The ring of the data in ${dataDirectory} has more nodes, which are not running: ${absent.join(', ')}. ` +
    'Start them too, with the --port, --http-port, --admin-port and --console-port that the ring had; ' +
    'or choose another --data-dir for a new ring'
  );
}

/** Who has the ports, and what to do. */
function busyText(busy: readonly BusyPort[]): string {
  const shown = busy.slice(0, PORTS_SHOWN).map(({ port, code, holder }) => {
    if (code === 'EACCES') return `${port} (only root may use it)`;
    return holder === null ? `${port}` : `${port} (${holder.program}, process ${holder.pid})`;
  });
  const more = busy.length > shown.length ? ` and ${busy.length - shown.length} more` : '';
  const pids = [...new Set(busy.flatMap(({ holder }) => (holder === null ? [] : [holder.pid])))];
  const kill = pids.length === 0 ? '' : `, or with: kill ${pids.join(' ')}`;
  return (
    `nothing was started, because ports are in use: ${shown.join(', ')}${more}. If a ring runs already, use it, or ` +
    `end it with Ctrl-C where it was started${kill}. For a second ring choose others with --port, --http-port, ` +
    '--admin-port and --console-port'
  );
}

/** The one address to open, and how to get in. */
interface Entrance {
  readonly address: string;
  /** "": nobody is asked for anything. */
  readonly hint: string;
}

async function entranceOf(context: CommandContext, node: DevNode | undefined): Promise<Entrance> {
  if (node === undefined) return { address: '', hint: '' };
  const link = await signInLink(context, node);
  if (link === null) return { address: node.console, hint: 'Sign in there with your access key.' };
  if (link === node.console) return { address: link, hint: '' };
  return { address: link, hint: 'It signs you in once, within 10 minutes. Later use your access key.' };
}

interface ReadyRing {
  readonly nodes: readonly DevNode[];
  readonly pidOf: (node: DevNode) => number | null;
  readonly absent: readonly string[];
  readonly entrance: Entrance;
}

function readyText(context: CommandContext, { nodes, pidOf, absent, entrance }: ReadyRing): string {
  const dataDirectory = directoryOf(context);
  const dht = shellText(context.options.program);
  const { address, hint } = entrance;
  const [first, last] = [nodes[0], nodes.at(-1)];
  const rows = nodes.map(
    (node) => `  ${node.name.padEnd(16)}  ${node.gateway.padEnd(22)}  ${node.admin.padEnd(22)}  ${pidOf(node) ?? ''}`,
  );
  const count = nodes.length + absent.length;
  const head =
    absent.length === 0
      ? `A ring of ${count} nodes is ready.`
      : `${nodes.length} of the ring's ${count} nodes are ready. Files that belong to the others may be out of ` +
        `reach.\n${absentText(absent, dataDirectory)}.`;
  return `${head} Open it in your browser:

  ${address}
${hint === '' ? '' : `\n${hint}\n`}
Or put a file through one node, and get it through another:
${hint === '' ? '' : '\n  export DHT_TOKEN=ACCESS_KEY:SECRET_KEY'}
  echo 'hello, ring' > hello.txt
  ${dht} put hello.txt --url ${first?.gateway ?? ''}
  ${dht} get hello.txt -o - --url ${last?.gateway ?? ''}

  ${'node'.padEnd(16)}  ${'gateway'.padEnd(22)}  ${'admin'.padEnd(22)}  process
${rows.join('\n')}

Kill any node (kill -9 PROCESS) to see the ring close; Ctrl-C ends all. Data, secret and logs are in ${dataDirectory}.
`;
}
