import { hasPendingIo } from '../disk/drive-io.ts';

/**
 * Exits immediately, even if I/O is stuck.
 *
 * `process.exit` waits for thread pool work, which can block forever on an unreachable network volume or a pipe without
 * a writer. If such work is pending, execve replaces the process image, killing the threads, and the new image exits
 * with `code`.
 */
export function exitProcess(code: number): never {
  // Node does not list a pending `readFile`.
  if (hasPendingIo() || process.getActiveResourcesInfo().some((resource) => /Req/.test(resource))) {
    try {
      process.execve?.(process.execPath, [process.execPath, '--eval', `process.exit(${code})`], {});
    } catch {
      // execve is unavailable on this platform.
    }
    process.kill(process.pid, 'SIGKILL');
  }
  process.exit(code);
}
