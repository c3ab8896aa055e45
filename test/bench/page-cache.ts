/** Makes the next reads of a data directory go to the disk. */
import { execFileSync, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';

/**
 * Evicts the log and the index with GNU dd. Directories and inodes stay cached, because only unmounting evicts them
 * without affecting the rest of the machine. The node may be running, and deleting files.
 */
export function evictFromPageCache(directory: string): void {
  const evict = ['dd', 'if={}', 'iflag=nocache', 'count=0', 'status=none'];
  const { error } = spawnSync('find', [path.join(directory, 'log'), '-type', 'f', '-exec', ...evict, ';']);
  if (error !== undefined) throw error;
}

/**
 * Drops the cached pages, directories and inodes of the whole machine, except for pages that a process has mapped.
 *
 * @throws Without root, and in an unprivileged container.
 */
export function dropPageCache(): void {
  // The kernel keeps dirty pages.
  execFileSync('sync');
  writeFileSync('/proc/sys/vm/drop_caches', '3');
}
