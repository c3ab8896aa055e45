/** Which Node.js versions are patched. The startup warning, `npm run package` and `npm run audit` all rely on this. */

/** The latest security release of each supported release line. `npm run audit` fails once there is a later one. */
export const MIN_PATCHED_VERSIONS: readonly string[] = ['26.15.0'];

/** Whether `version` is `minimum` or a later release of the same major version. False for prereleases. */
export function includesRelease(version: string, minimum: string): boolean {
  const [major, minor = NaN, patch = NaN] = parseVersion(version);
  const [minMajor, minMinor = NaN, minPatch = NaN] = parseVersion(minimum);
  return major === minMajor && (minor > minMinor || (minor === minMinor && patch >= minPatch));
}

/** False for other release lines too: older ones get no fixes, and nothing is known about newer ones. */
export function isPatchedRuntime(version: string): boolean {
  return MIN_PATCHED_VERSIONS.some((minimum) => includesRelease(version, minimum));
}

/** Returns the startup warning, or null if this process runs on a patched runtime. */
export function getRuntimeWarning(): string | null {
  if (isPatchedRuntime(process.versions.node)) return null;
  return (
    `Node.js ${process.versions.node} (${process.execPath}) may lack security fixes. Run bin/dht.js with Node.js ` +
    `${MIN_PATCHED_VERSIONS.join(' or ')}, or a later release of the same major version; ` +
    'see docs/guides/install.md#the-nodejs-runtime'
  );
}

function parseVersion(version: string): readonly number[] {
  return /^\d+\.\d+\.\d+$/.test(version) ? version.split('.').map(Number) : [];
}
