import * as fs from 'node:fs/promises';
import { NodeDisk } from './node-disk.ts';

/** For temporary files in a shared directory. Its directories are private, and their creation is not durable. */
export class ScratchDisk extends NodeDisk {
  override async makeDirectory(directory: string): Promise<void> {
    await fs.mkdir(directory, { recursive: true, mode: 0o700 });
  }
}
