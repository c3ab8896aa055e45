/** Generates `dht node --help` and docs/reference/settings.md from the settings schema. */
import { COMMAND_LINE_ENVIRONMENT, SETTINGS, type Setting } from './settings.ts';

function formatFlag({ flag, placeholder }: Setting): string {
  return flag === null ? '' : `--${flag} ${placeholder}`.trimEnd();
}

export function formatSettingsHelp(): string {
  return `Usage: dht node [SETTING...]

Starts a node. Settings are read from flags and environment variables; flags take precedence.

${formatSettingsList(SETTINGS)}`;
}

export function formatSettingsList(settings: readonly Setting[]): string {
  const entries = settings.map((setting) => {
    const { flag, environment, help, allowedValues, defaultText } = setting;
    const heading = flag === null ? environment : `${formatFlag(setting)}  (${environment})`;
    return `  ${heading}\n      ${help}\n      Allowed: ${allowedValues}. Default: ${defaultText}.\n`;
  });
  return entries.join('');
}

/** Appends the allowed values if they are an enumeration, a range or a length. The placeholder implies the others. */
function formatDescription({ help, allowedValues }: Setting): string {
  if (!/^(?:one of|an integer|a number|up to|K\+M|\d+ to)/.test(allowedValues)) return help;
  return `${help} Allowed: ${allowedValues.replace(/^(?:one of|an integer from) |, in MiB$| \(repeat.*/g, '')}.`;
}

export function formatSettingsDocument(): string {
  const rows = SETTINGS.map((setting) => {
    const { flag, environment, defaultText, isList } = setting;
    const names = flag === null ? [environment] : [formatFlag(setting) + (isList === true ? ',...' : ''), environment];
    const cells = [
      names.map((name) => `\`${name}\``).join(', '),
      defaultText === 'none' ? '' : defaultText,
      formatDescription(setting),
    ];
    return `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`;
  });
  return `# Node settings

This page is generated from the settings schema in \`src/config\` by \`npm run generate\`.

Flags take precedence over environment variables, and an empty variable is treated as unset. An invalid or unknown
setting, including any unknown \`DHT_*\` variable, makes the node exit with code 2 and a one-line error. In Kubernetes,
set \`enableServiceLinks: false\`; otherwise a Service named \`dht\` injects variables such as \`DHT_PORT=tcp://...\`.

The variable of a flag without a value is \`true\` or \`false\`. Port 0 selects an ephemeral port.
For a list (\`,...\`), repeat the flag or separate the values with commas.

\`dht server\` takes the same flags and variables, which take precedence over MinIO's variables. The exceptions are:

- Its arguments replace \`--data-dir\`, and \`--anonymous\` has no effect.
- It ignores \`DHT_HTTP_PORT\` and \`DHT_CONSOLE_PORT\`, and a host in \`MINIO_ADDRESS\` overrides \`DHT_HTTP_LISTEN\`.
  Their flags override MinIO's addresses.
- With drive URLs, it rejects \`--host\`, \`--port\`, \`--advertise\`, \`--join\`, \`--bootstrap-expect\` and
  \`--insecure-transport\`.
- It rejects a root key, a code, OpenID providers or notification targets that are set in both ways.

| Flag and variable | Default | Description |
|---|---|---|
${rows.join('\n')}

The variables ${COMMAND_LINE_ENVIRONMENT.map((name) => `\`${name}\``).join(', ')} configure the [CLI](cli.md) and are
ignored by a node.
`;
}
