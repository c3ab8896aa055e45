/**
 * Ends the process at once, whatever hangs.
 *
 * process.exit waits for the threads that read files and look up names, and those may wait for ever: for a volume whose
 * server is gone, for a pipe that nobody writes to. Then another program is put into this process, which kills the
 * threads, and it ends with the code.
 */
export function endProcess(code: number): never {
  if (process.getActiveResourcesInfo().some((resource) => /Req/.test(resource))) {
    try {
      process.execve?.(process.execPath, [process.execPath, '--eval', `process.exit(${code})`], {});
    } catch {
      // A system without it.
    }
    process.kill(process.pid, 'SIGKILL');
  }
  process.exit(code);
}
