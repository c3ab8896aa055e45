/** dht rm: removes objects, or with -r all below a prefix; it is no error when one isn't there. */
import type { CommandContext, CommandFlags } from './command-context.ts';
import { EXIT, usageFailure, type ExitCode } from './exit-code.ts';
import { NodeClient } from './node-client.ts';
import { printable } from './progress-bar.ts';
import { sideBySide } from './side-by-side.ts';

export const RM_FLAGS: CommandFlags = { values: [], switches: ['all'], canRecurse: true };

export async function remove(context: CommandContext): Promise<ExitCode> {
  const { args, deps } = context;
  const isAll = args.has('all');
  if (isAll && !args.isRecursive) throw usageFailure('--all is for dht rm -r');
  if (args.isRecursive) return await removeAll(context, prefixOf(args.positionals, isAll));
  if (args.positionals.length === 0) throw usageFailure('dht rm needs a NAME');
  const client = new NodeClient(context);
  const names = { items: args.positionals, nameOf: (name: string) => name, atOnceMax: 1 };
  await sideBySide(deps.terminal, names, async (name) => {
    tell(context, name, await client.remove(name));
  });
  return EXIT.OK;
}

/** What can't be taken back needs a prefix that means what it says: "photos" would take photos-of-anna/ too. */
function prefixOf(positionals: readonly string[], isAll: boolean): string {
  const [prefix = '', more] = positionals;
  if (more !== undefined) throw usageFailure('dht rm -r needs one PREFIX');
  if (isAll || prefix.endsWith('/')) return prefix;
  if (prefix === '') throw usageFailure('dht rm -r needs a PREFIX; dht rm -r --all removes every object');
  throw usageFailure(
    `"${prefix}" has no slash at its end: say "${prefix}/" for the objects below it, or add --all for every name ` +
      'that begins so',
  );
}

async function removeAll(context: CommandContext, prefix: string): Promise<ExitCode> {
  const { args, deps } = context;
  const client = new NodeClient(context);
  let count = 0;
  async function* names(): AsyncGenerator<string> {
    for await (const { objects } of client.list(prefix, null)) yield* objects.map(({ name }) => name);
  }
  try {
    await sideBySide(deps.terminal, { items: names(), nameOf: (name) => name }, async (name) => {
      const wasThere = await client.remove(name);
      if (wasThere) count += 1;
      tell(context, name, wasThere);
    });
  } finally {
    deps.terminal.print(
      args.isJson
        ? `${JSON.stringify({ prefix, removedCount: count })}\n`
        : `${count} ${count === 1 ? 'object' : 'objects'} removed\n`,
    );
  }
  return EXIT.OK;
}

function tell({ args, deps }: CommandContext, name: string, removed: boolean): void {
  deps.terminal.print(
    args.isJson
      ? `${JSON.stringify({ name, removed })}\n`
      : `${printable(name)}  ${removed ? 'removed' : 'was not there'}\n`,
  );
}
