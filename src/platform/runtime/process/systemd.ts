/**
 * Reports the state of a `Type=notify` service to systemd.
 *
 * Node.js cannot send Unix datagrams, so `systemd-notify` does. The unit therefore needs `NotifyAccess=all`.
 *
 * @see sd_notify(3); docs/guides/install.md#run-as-a-systemd-service
 */
import { execFile } from 'node:child_process';
import type { Log } from '../../../common/ports/log.ts';

const TIMEOUT_MS = 30_000;
/** A unit may set a PATH without these directories. */
const SYSTEM_PATH = '/usr/bin:/bin';

/** Does nothing outside systemd. Does not wait, and only logs a failure. */
export function notifySystemd(state: 'READY' | 'STOPPING', log: Log): void {
  const { NOTIFY_SOCKET, PATH } = process.env;
  if (!NOTIFY_SOCKET) return;
  // The other variables include secrets.
  const env = { NOTIFY_SOCKET, PATH: PATH ? `${PATH}:${SYSTEM_PATH}` : SYSTEM_PATH };
  execFile('systemd-notify', [`${state}=1`], { env, timeout: TIMEOUT_MS }, (error) => {
    if (error !== null) log.warn('Cannot notify systemd', { state, detail: error.message });
  });
}
