/** All tabs of a browser share one cookie, so each request of the console names the session that its tab shows. */
import type { SessionJson } from './identity-types.ts';

export const SESSION_HEADER = 'x-console-session';

export type SessionUser = Pick<NonNullable<SessionJson['user']>, 'name' | 'id' | 'accessKey'>;

/** Returns the header's value, which is no secret. Sessions of the same credential are equivalent. */
export function identifySession(user: SessionUser | null): string {
  return user === null ? 'anonymous' : encodeURIComponent(JSON.stringify([user.id ?? user.name, user.accessKey]));
}
