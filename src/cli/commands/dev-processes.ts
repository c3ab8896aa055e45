/** The nodes that `dht dev` runs: processes that are started and stopped together, and what is said when one ends. */
import type { ChildProcess } from '../../common/ports/child-processes.ts';
import type { Timer } from '../../common/ports/clock.ts';
import type { CommandContext } from './command-context.ts';
import type { DevNode } from './dev-plan.ts';

/** Milliseconds for a node to end after SIGTERM before it is killed. */
const STOP_TIMEOUT_MS = 10_000;
/** Bytes of a node's log that are looked through for why it ended. */
const LOG_BYTES_MAX = 64 * 1024 * 1024;

/** Settings of the environment that are meant for a ring, whatever its nodes are. */
const OF_A_RING: readonly string[] = [
  'DHT_ROOT_ACCESS_KEY',
  'DHT_ROOT_SECRET_KEY',
  'DHT_ROOT_KEY_FILE',
  'DHT_BUCKETS',
  'DHT_USERS_FILE',
  'DHT_S3_DOMAIN',
  'DHT_S3_REGION',
  'DHT_TRUSTED_PROXIES',
];

export class DevProcesses {
  readonly #context: CommandContext;
  readonly #environment: Readonly<Record<string, string | undefined>>;
  readonly #running = new Map<DevNode, ChildProcess>();
  readonly #ends: Promise<void>[] = [];
  #isStopping = false;
  #hasOneEnded = false;
  #firstEnd: string | null = null;
  #tellsEnds = false;
  #killTimer: Timer | null = null;

  constructor(context: CommandContext) {
    this.#context = context;
    this.#environment = Object.fromEntries(
      Object.entries(context.options.environment).filter(
        ([name]) => !name.startsWith('DHT_') || OF_A_RING.includes(name),
      ),
    );
  }

  get isStopping(): boolean {
    return this.#isStopping;
  }

  /** One has ended, or all were told to. */
  get isOver(): boolean {
    return this.#isStopping || this.#hasOneEnded;
  }

  /** In words, which node ended first without being told to, and why. */
  get firstEnd(): string | null {
    return this.#firstEnd;
  }

  pidOf(node: DevNode): number | null {
    return this.#running.get(node)?.pid ?? null;
  }

  start(nodes: readonly DevNode[]): void {
    this.#ends.push(...nodes.map((node) => this.#run(node)));
  }

  /** From now on each end is told at once. */
  tellEnds(): void {
    this.#tellsEnds = true;
  }

  stop(): void {
    if (this.#isStopping) return;
    this.#isStopping = true;
    for (const child of this.#running.values()) child.signal('SIGTERM');
    this.#killTimer = this.#context.deps.clock.after(STOP_TIMEOUT_MS, () => {
      for (const child of this.#running.values()) child.signal('SIGKILL');
    });
  }

  async ended(): Promise<void> {
    await Promise.all(this.#ends);
    this.#killTimer?.cancel();
  }

  async #run(node: DevNode): Promise<void> {
    const { deps } = this.#context;
    const [command = '', ...args] = node.command;
    const child = deps.processes.start({ command, args, environment: this.#environment, outputFile: node.logFile });
    this.#running.set(node, child);
    const end = await child.ended;
    this.#running.delete(node);
    if (this.#isStopping) return;
    this.#hasOneEnded = true;
    const how = `${end}${await lastWords(this.#context, node)}`;
    this.#firstEnd ??= `${node.name} ended (${how}); its log is ${node.logFile}`;
    if (this.#tellsEnds) deps.terminal.note(endText(node, how, this.#running.size, this.#ends.length));
  }
}

/** What a node that has ended said last, when that is an error. */
async function lastWords({ deps: { files } }: CommandContext, node: DevNode): Promise<string> {
  const text = await files.read(node.logFile, LOG_BYTES_MAX).then(String, () => '');
  const line = text.trimEnd().split('\n').at(-1) ?? '';
  if (line.startsWith('dht node: ')) return `: ${line.slice('dht node: '.length)}`;
  const detail = /"level":"error".*"detail":("(?:[^"\\]|\\.)*")/.exec(line)?.[1];
  return detail === undefined ? '' : `: ${String(JSON.parse(detail))}`;
}

/** A command line that a POSIX shell takes as it is. */
export function shellText(words: readonly string[]): string {
  return words.map((word) => (/^[\w./:=,@%+-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`)).join(' ');
}

function endText(node: DevNode, end: string, upCount: number, count: number): string {
  return (
    `\n${node.name} ended (${end}); ${upCount} of the ${count} nodes started here are running. Start it ` +
    `again with:\n\n  ${shellText(node.command)}\n\n`
  );
}
