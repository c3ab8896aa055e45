/** Parses the arguments of a developer tool. Exits with 0 after `--help`, and with 2 on an invalid argument. */
import { parseArgs, type ParseArgsConfig } from 'node:util';

export function parseToolArguments<T extends ParseArgsConfig>(
  usage: string,
  config: T,
): ReturnType<typeof parseArgs<T>> {
  const args = process.argv.slice(2);
  if (args.includes('--help') || args.includes('-h')) {
    console.log(usage);
    process.exit(0);
  }
  let parsed: ReturnType<typeof parseArgs<T>>;
  try {
    parsed = parseArgs(config);
  } catch (error) {
    return exitWithUsage(usage, error instanceof Error ? error.message : String(error));
  }
  const values: Readonly<Record<string, unknown>> = parsed.values;
  for (const [name, option] of Object.entries(config.options ?? {})) {
    // An option with a numeric default accepts only numbers.
    const isNumber = typeof option.default === 'string' && /^\d+$/.test(option.default);
    const value = values[name];
    if (isNumber && !(typeof value === 'string' && value !== '' && Number(value) >= 0))
      return exitWithUsage(usage, `--${name} must be a number, got "${String(value)}"`);
  }
  return parsed;
}

export function exitWithUsage(usage: string, message: string): never {
  console.error(`${message}\n\n${usage}`);
  process.exit(2);
}
