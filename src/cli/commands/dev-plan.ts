/** Which nodes `dht dev` starts, with which ports, and which others belong to the ring whose data is there. */
import type { CommandContext } from './command-context.ts';
import { CommandFailure, usageFailure } from './exit-code.ts';

export const NODES_DEFAULT = 5;
export const NODES_MAX = 50;
const PORT_DEFAULT = 7400;
const PORT_MAX = 65_535;

export interface DevNode {
  /** `localhost:PORT`, as the ring has it. */
  readonly name: string;
  readonly gateway: string;
  readonly admin: string;
  /** The page for people. */
  readonly console: string;
  readonly ports: readonly number[];
  readonly command: readonly string[];
  readonly logFile: string;
}

export function directoryOf({ args }: CommandContext): string {
  return args.value('data-dir') ?? './data';
}

export function secretFile(dataDirectory: string): string {
  return `${dataDirectory}/cluster-secret`;
}

/** What is started: addresses, commands, logs. Arguments after `--` go to each node. */
export function planNodes(context: CommandContext, count: number): readonly DevNode[] {
  const { options, args } = context;
  const [extra] = args.positionals;
  if (extra !== undefined && !extra.startsWith('--'))
    throw usageFailure(`dht dev takes no "${extra}"; settings for every node stand behind --`);
  const first = {
    ring: args.integer('port', PORT_DEFAULT, 1, PORT_MAX),
    http: args.integer('http-port', 8080, 1, PORT_MAX),
    admin: args.integer('admin-port', 9464, 1, PORT_MAX),
    console: args.integer('console-port', 9080, 1, PORT_MAX),
  };
  const ranges = Object.entries(first).sort(([, a], [, b]) => a - b);
  for (const [index, [kind, port]] of ranges.entries()) {
    if (port + count - 1 > PORT_MAX) throw usageFailure(`${count} ${kind} ports from ${port} go beyond ${PORT_MAX}`);
    const next = ranges[index + 1];
    if (next !== undefined && port + count > next[1])
      throw usageFailure(`${count} ${kind} ports from ${port} run into the ${next[0]} ports from ${next[1]}`);
  }
  const dataDirectory = directoryOf(context);
  const names = Array.from({ length: count }, (_, index) => `localhost:${first.ring + index}`);
  return names.map((name, index) => {
    const ports = {
      port: first.ring + index,
      http: first.http + index,
      admin: first.admin + index,
      console: first.console + index,
    };
    const flags = [
      ['--host', 'localhost'],
      ['--port', String(ports.port)],
      ['--http-port', String(ports.http)],
      ['--admin-port', String(ports.admin)],
      ['--console-port', String(ports.console)],
      ['--data-dir', dataDirectory],
      ['--cluster-secret-file', secretFile(dataDirectory)],
      ['--join', names.join(',')],
      ['--bootstrap-expect', String(count)],
    ];
    return {
      name,
      gateway: `http://localhost:${ports.http}`,
      admin: `http://localhost:${ports.admin}`,
      console: `http://localhost:${ports.console}`,
      ports: Object.values(ports),
      command: [...options.program, 'node', ...flags.flat(), ...args.positionals],
      logFile: `${dataDirectory}/logs/localhost_${ports.port}.log`,
    };
  });
}

/** The ring ports of the nodes that `dht dev` ran in this directory before, as far as their data is still there. */
export async function earlierPorts(context: CommandContext): Promise<readonly number[]> {
  const { files } = context.deps;
  const directory = directoryOf(context);
  const ports: number[] = [];
  for await (const { path } of files.walk(`${directory}/logs`)) {
    const port = /localhost_(\d+)\.log$/.exec(path)?.[1];
    if (port !== undefined && (await files.isDirectory(`${directory}/localhost_${port}`).catch(() => false)))
      ports.push(Number(port));
  }
  return ports.sort((a, b) => a - b);
}

/**
 * The members of the ring that were not planned: those that can be started here, because their data is here and their
 * ports follow those of the plan and are free, and the names of the rest.
 */
export async function othersOf(
  context: CommandContext,
  nodes: readonly DevNode[],
  members: readonly string[],
): Promise<{ readonly others: readonly DevNode[]; readonly absent: readonly string[] }> {
  const missing = new Set(members.filter((name) => !nodes.some((node) => node.name === name)));
  const others: DevNode[] = [];
  const { files, ports } = context.deps;
  for (const node of missing.size === 0 ? [] : widerPlan(context, [...missing])) {
    if (!missing.has(node.name)) continue;
    const hasData = await files
      .isDirectory(`${directoryOf(context)}/${node.name.replace(':', '_')}`)
      .catch(() => false);
    const busy = await ports.busy(node.ports);
    // Somebody has started it already.
    const isRunning = busy.some(({ port }) => port === node.ports[0]);
    if (hasData && busy.length === 0) others.push(node);
    if (isRunning || others.includes(node)) missing.delete(node.name);
  }
  return { others, absent: [...missing] };
}

/** As many nodes as it takes for the plan to have all of these names, where it can. */
function widerPlan(context: CommandContext, names: readonly string[]): readonly DevNode[] {
  const first = context.args.integer('port', PORT_DEFAULT, 1, PORT_MAX);
  const counts = names.map((name) => Number(/^localhost:(\d+)$/.exec(name)?.[1] ?? 0) - first + 1);
  const count = Math.max(0, ...counts.filter((one) => one <= NODES_MAX));
  try {
    return planNodes(context, count);
  } catch (error) {
    // The ports of one kind would run into those of another.
    if (error instanceof CommandFailure) return [];
    throw error;
  }
}
