/** Reads package-lock.json. */
import { readFileSync } from 'node:fs';
import path from 'node:path';
import * as z from 'zod';

export interface LockedRuntime {
  /** The npm package that contains the Node.js binary. */
  readonly name: string;
  /** Such as `linux-x64`. */
  readonly platform: string;
  readonly version: string;
}

const LOCKED_PACKAGE = z.object({ version: z.string(), dev: z.boolean().default(false) });
const RUNTIME_LOCATION = /^node_modules\/(node-(?:bin-)?((?:darwin|linux|win)-\w+))$/;

/** Returns the packages by location, such as `node_modules/zod`. */
export function readLockedPackages(root: string): Readonly<Record<string, z.infer<typeof LOCKED_PACKAGE>>> {
  const text = readFileSync(path.join(root, 'package-lock.json'), 'utf8');
  return z.object({ packages: z.record(z.string(), LOCKED_PACKAGE) }).parse(JSON.parse(text)).packages;
}

export function listLockedRuntimes(root: string): readonly LockedRuntime[] {
  return Object.entries(readLockedPackages(root)).flatMap(([location, { version }]) => {
    const [, name, platform] = RUNTIME_LOCATION.exec(location) ?? [];
    return name === undefined || platform === undefined ? [] : [{ name, platform, version }];
  });
}
