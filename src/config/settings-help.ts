/** Generates `dht node --help` from the settings schema. */
import { SETTINGS, type Setting } from './settings.ts';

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
