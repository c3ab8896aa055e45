import { tmpdir } from 'node:os';
import { resolve } from 'node:path';
import * as fs from 'node:fs/promises';
import { NodeDisk } from './node-disk.ts';

/** For temporary files in a shared directory. Its directories are private, and their creation is not durable. */
export class ScratchDisk extends NodeDisk {
  override async makeDirectory(directory: string): Promise<void> {
    await fs.mkdir(directory, { recursive: true, mode: 0o700 });
  }
}

/** Returns the absolute path of the system's directory for temporary files. */
export function getTempDirectory(): string {
  return resolve(tmpdir());
}
