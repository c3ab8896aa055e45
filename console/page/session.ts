/**
 * A document serves one user. A sign-out, or a sign-in by another user, reloads it, so that no result, toast or later
 * step of a change can reach the next user. An expiry does not, so that the same user can continue.
 */
import { render } from 'preact';
import { identifySession } from '../../src/common/domain/http/console-session.ts';
import type { SessionJson } from '../../src/common/domain/http/identity-types.ts';
import { ConsoleSignOut, GetConsoleSession } from '../../src/common/operations/console.ts';
import { api, ApiError, formatError, session } from './api.ts';

type Announcement = 'signed-in' | 'signed-out';

const otherTabs = new BroadcastChannel('session');
otherTabs.onmessage = ({ data }: MessageEvent<Announcement>) => (data === 'signed-out' ? restart() : session.recheck());

/** Null until the first sign-in. What was done without one, such as creating the first access key, has no owner. */
let owner: string | null = null;

/** Reads the browser's session, and binds later requests to it unless it is another user's. */
export async function loadSession(signal: AbortSignal): Promise<SessionJson> {
  const current = await api.until(signal).call(GetConsoleSession);
  const { user, isOpen } = current;
  if (user === null && !isOpen) return current;
  const name = user === null ? null : (user.id ?? user.name);
  if (owner !== null && owner !== name) restart();
  else [owner, session.id] = [name, identifySession(user)];
  return current;
}

export function announce(announcement: Announcement): void {
  otherTabs.postMessage(announcement);
}

export async function endSession(): Promise<void> {
  let notice = '';
  try {
    await api.call(ConsoleSignOut);
  } catch (error) {
    // The browser keeps its cookie only if the node did not respond, or if the cookie is another session's.
    if (!(error instanceof ApiError) || error.code === undefined || error.status === 401) {
      session.recheck();
      throw error;
    }
    notice = formatError(error);
  }
  announce('signed-out');
  restart(notice);
}

/** Returns, once, the error of the sign-out that reloaded the document, or "" if there was none. */
export function takeNotice(): string {
  const notice: unknown = history.state;
  history.replaceState(null, '');
  return typeof notice === 'string' ? notice : '';
}

function restart(notice = ''): void {
  // Unmounting hides the data at once, and removes the listeners that would ask before the reload.
  const root = document.getElementById('app');
  if (root !== null) render(null, root);
  history.replaceState(notice, '', '#/');
  location.reload();
}
