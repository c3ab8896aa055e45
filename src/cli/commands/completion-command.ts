/** `dht completion`: generates shell completion scripts from the command tree. */
import { Argument, type Command } from 'commander';
import type { CommandContext } from './command-context.ts';

const RENDERERS = { bash: renderBash, zsh: renderZsh, fish: renderFish };

interface CommandSpec {
  readonly name: string;
  /** Long flags, without the leading dashes. */
  readonly flags: readonly string[];
}

export function registerCompletionCommand(program: Command, { deps, options }: CommandContext): void {
  program
    .command('completion')
    .description('print a shell completion script')
    .addArgument(new Argument('<shell>', 'target shell').choices(Object.keys(RENDERERS)))
    .action((shell: keyof typeof RENDERERS) => {
      const help = program.createHelp();
      const commands = help.visibleCommands(program).map((command) => {
        const name = command.name();
        const flags = [program, command, ...command.commands]
          .flatMap((scope) => help.visibleOptions(scope))
          .map((option) => option.name());
        return { name, flags: name === 'node' ? [...options.nodeFlags, 'help'] : [...new Set(flags)] };
      });
      deps.terminal.print(RENDERERS[shell](commands));
    });
}

const formatFlags = (flags: readonly string[]): string => flags.map((flag) => `--${flag}`).join(' ');

function renderBash(commands: readonly CommandSpec[]): string {
  return `# To enable, add "source <(dht completion bash)" to ~/.bashrc
_dht() {
  local word="\${COMP_WORDS[COMP_CWORD]}" flags=""
  COMPREPLY=()
  if [ "$COMP_CWORD" -eq 1 ]; then
    COMPREPLY=($(compgen -W "${commands.map(({ name }) => name).join(' ')}" -- "$word"))
    return
  fi
  case "\${COMP_WORDS[1]}" in
${commands.map(({ name, flags }) => `    ${name}) flags="${formatFlags(flags)}" ;;`).join('\n')}
  esac
  case "$word" in
    -*) COMPREPLY=($(compgen -W "$flags" -- "$word")) ;;
  esac
}
complete -o default -F _dht dht
`;
}

function renderZsh(commands: readonly CommandSpec[]): string {
  return `#compdef dht
# To enable, add "source <(dht completion zsh)" to ~/.zshrc after compinit
_dht() {
  local -a flags
  if (( CURRENT == 2 )); then
    compadd -- ${commands.map(({ name }) => name).join(' ')}
    return
  fi
  case "\${words[2]}" in
${commands.map(({ name, flags }) => `    ${name}) flags=(${formatFlags(flags)}) ;;`).join('\n')}
  esac
  if [[ "\${words[CURRENT]}" == -* ]]; then
    compadd -- "\${flags[@]}"
  else
    _files
  fi
}
# When autoloaded from fpath, this file is the body of the first call.
if [[ "$funcstack[1]" == _dht ]]; then _dht "$@"; else compdef _dht dht; fi
`;
}

function renderFish(commands: readonly CommandSpec[]): string {
  const lines = commands.flatMap(({ name, flags }) => [
    `complete -c dht -n __fish_use_subcommand -f -a ${name}`,
    ...flags.map((flag) => `complete -c dht -n "__fish_seen_subcommand_from ${name}" -l ${flag}`),
  ]);
  return `# To enable: dht completion fish > ~/.config/fish/completions/dht.fish\n${lines.join('\n')}\n`;
}
