/** Runs the commands of the Kubernetes guides on the test cluster. Needs Bash, Helm and kubectl. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import path from 'node:path';
import { HELM, readText, ROOT } from '../chart/chart-files.ts';
import { runInKubeContext } from './kube-context.ts';

/** Sections are found by heading, so a heading with commands must be unique across these pages. */
const GUIDE_PAGES = ['kubernetes.md', 'kubernetes-testing.md', 'kubernetes-scaling.md', 'kubernetes-maintenance.md'];
const NAMESPACE_LABEL = 'dht-test-namespace';
const TIMEOUT_MS = 600_000;

export interface CodeBlock {
  /** The nearest heading above the block, of any level. */
  readonly heading: string;
  readonly language: string;
  readonly text: string;
}

export interface RunOptions {
  /** Shell variables. Each also replaces the guide's own line `NAME=example`. */
  readonly variables?: Readonly<Record<string, string>>;
  /** Appended to `helm install`, `helm upgrade` and `helm template`. */
  readonly helmArguments?: readonly string[];
  /** Working directory, which must contain `charts/dht`. Defaults to the repository. */
  readonly directory?: string;
  readonly timeoutMs?: number;
}

export function listCodeBlocks(file: string): CodeBlock[] {
  const blocks: CodeBlock[] = [];
  let heading = '';
  for (const [, title, language = '', text = ''] of readText(file).matchAll(/^#+ (.+)|^ *```(.*)\n([^]*?)^ *```/gm)) {
    if (title === undefined) blocks.push({ heading, language, text });
    else heading = title;
  }
  return blocks;
}

/** Returns the code blocks of all Kubernetes guides, except those that show output. */
export function listGuideBlocks(): CodeBlock[] {
  const blocks = GUIDE_PAGES.flatMap((page) => listCodeBlocks(path.join(ROOT, 'docs/operations', page)));
  return blocks.filter(({ language }) => language !== 'text');
}

/** Returns the shell blocks of a section, without those of its subsections. */
export function readCommands(heading: string): string[] {
  const blocks = listGuideBlocks().filter((block) => block.heading === heading && block.language === 'sh');
  if (blocks.length === 0) throw new Error(`The guide has no commands under "${heading}"`);
  return blocks.map(({ text }) => text);
}

const quote = (word: string): string => `'${word.replaceAll("'", `'\\''`)}'`;

/**
 * Confines the guide to one namespace. Install the release through this class too: it labels the pods, and drains evict
 * only pods with that label.
 */
export class Guide {
  readonly #namespace: string;
  readonly #defaults: RunOptions;

  constructor(namespace: string, defaults: RunOptions = {}) {
    this.#namespace = namespace;
    this.#defaults = defaults;
  }

  /** Runs all shell blocks of a section. See {@link runBlocks}. */
  run(heading: string, options: RunOptions = {}): Promise<string> {
    return this.runBlocks(readCommands(heading), options);
  }

  /**
   * Runs the blocks in one shell, kills its background jobs, and returns the output.
   *
   * @throws Error with the output if a command fails or the time limit expires.
   */
  runBlocks(blocks: readonly string[], options: RunOptions = {}): Promise<string> {
    return runInKubeContext((env) => this.#runShell(blocks, options, env));
  }

  async #runShell(blocks: readonly string[], options: RunOptions, env: NodeJS.ProcessEnv): Promise<string> {
    const { directory = ROOT, timeoutMs = TIMEOUT_MS } = { ...this.#defaults, ...options };
    const variables = { ...this.#defaults.variables, ...options.variables };
    const commands = blocks
      // `set -e` ignores a failure inside an && list.
      .map((block) => `${block}\n(exit $?)\n`)
      .join('')
      .replace(/^(\w+)=.*/gm, (line, name: string) => (name in variables ? '' : line));
    // The CLI rejects unknown DHT_* variables.
    const inherited = Object.entries(env).filter(([name]) => !name.startsWith('DHT_TEST_'));
    const shell = spawn('bash', ['-euo', 'pipefail', '-c', this.#buildWrappers(options) + commands], {
      cwd: directory,
      env: { ...Object.fromEntries(inherited), ...variables },
      stdio: ['ignore', 'pipe', 'pipe'],
      detached: true,
      timeout: timeoutMs,
    });
    let output = '';
    for (const stream of [shell.stdout, shell.stderr]) stream.on('data', (bytes) => (output += String(bytes)));
    shell.on('exit', () => killProcessGroup(shell.pid));
    await once(shell, 'close');
    if (shell.exitCode === 0) return output;
    const reason = shell.killed ? `Timed out after ${timeoutMs} ms` : `Exit code ${String(shell.exitCode)}`;
    throw new Error(`${reason}:\n${blocks.join('\n')}\n${output}`);
  }

  #buildWrappers({ helmArguments = [] }: RunOptions): string {
    const label = `${NAMESPACE_LABEL}=${this.#namespace}`;
    const values = ['--set', `podLabels.${label}`, ...(this.#defaults.helmArguments ?? []), ...helmArguments];
    return `
      helm() {
        case $1 in install | upgrade | template) set -- "$@" ${values.map(quote).join(' ')} ;; esac
        command ${quote(HELM ?? 'helm')} --namespace ${this.#namespace} "$@"
      }
      kubectl() {
        if [ "$1" = drain ]; then set -- --pod-selector=${label} "\${@/#--pod-selector=/--pod-selector=${label},}"; fi
        command kubectl --namespace ${this.#namespace} "$@"
      }
    `;
  }
}

function killProcessGroup(pid: number | undefined): void {
  try {
    if (pid !== undefined) process.kill(-pid, 'SIGKILL');
  } catch {
    // The shell left no process behind.
  }
}
